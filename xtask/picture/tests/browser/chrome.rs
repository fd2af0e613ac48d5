//! Controls Chromium through chromedriver. If the browser fails, the test panics. If a page fails, that is an error,
//! which tests with planted faults expect.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;

use fantoccini::wd::{Capabilities, PrintConfiguration, WebDriverCompatibleCommand};
use fantoccini::{Client, ClientBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

pub(crate) struct Browser {
    runtime: Runtime,
    client: Client,
    driver: Mutex<Child>,
    /// Contains the pages and the browser profile.
    pub(crate) folder: TempDir,
    artefacts: PathBuf,
}

impl Browser {
    pub(crate) fn start() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mut driver =
            Command::new(std::env::var_os("CHROMEDRIVER").unwrap_or_else(|| "chromedriver".into()))
                .arg("--port=0")
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .stderr(Stdio::null())
                .spawn()
                .expect("cannot start chromedriver; install chromium-driver");
        // It chooses a free port and prints it.
        let lines = BufReader::new(driver.stdout.take().expect("a pipe")).lines();
        let port = lines.map_while(Result::ok).find_map(|line| {
            line.contains("started successfully")
                .then(|| line.trim_end_matches('.').rsplit(' ').next()?.parse::<u16>().ok())?
        });
        let port = port.expect("chromedriver did not print its port");
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let connect = async {
            ClientBuilder::new(HttpConnector::new())
                .capabilities(capabilities(folder.path()))
                .connect(&format!("http://127.0.0.1:{port}"))
                .await
        };
        let client = runtime.block_on(connect).expect("cannot start chromium; install chromium");
        let artefacts = std::env::var_os("SYNOD_ARTEFACTS")
            .map_or_else(|| folder.path().join("artefacts"), PathBuf::from);
        std::fs::create_dir_all(&artefacts).expect("a folder for artefacts");
        Self { runtime, client, driver: Mutex::new(driver), folder, artefacts }
    }

    pub(crate) fn end(&self) {
        self.runtime.block_on(self.client.clone().close()).expect("the browser does not stop");
        let mut driver = self.driver.lock().expect("a thread panicked while it held the lock");
        driver.kill().expect("the driver is not running");
        driver.wait().expect("the driver does not stop");
    }

    pub(crate) fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    pub(crate) fn artefacts(&self) -> &Path {
        &self.artefacts
    }

    pub(crate) fn keep(&self, name: &str, bytes: &[u8]) {
        std::fs::write(self.artefacts.join(name), bytes).expect("cannot write an artefact");
    }

    pub(crate) async fn go_to(&self, address: &str) {
        self.client.goto(address).await.expect("the page does not open");
    }

    /// Runs the body of an async function in the page, and returns its result.
    pub(crate) async fn eval(&self, body: &str) -> Value {
        let script = format!(
            "const end = arguments[arguments.length - 1]; (async () => {{ {body} }})().then(it => end({{ it }}), error => end({{ error: String(error) }}));"
        );
        let answer = self.client.execute_async(&script, Vec::new()).await.expect("the script does not run");
        assert!(answer.get("error").is_none(), "{answer}: {body}");
        answer.get("it").cloned().unwrap_or(Value::Null)
    }

    /// Sends a command of the DevTools protocol.
    pub(crate) async fn tell(&self, command: &str, parameters: Value) -> Value {
        self.post("goog/cdp/execute", json!({ "cmd": command, "params": parameters })).await
    }

    /// New entries of a log since the last call.
    pub(crate) async fn log(&self, kind: &str) -> Vec<Value> {
        self.post("se/log", json!({ "type": kind })).await.as_array().cloned().unwrap_or_default()
    }

    pub(crate) async fn screenshot(&self, name: &str) {
        let bytes = self.client.screenshot().await.expect("a screenshot");
        self.keep(name, &bytes);
    }

    /// Prints the page as PDF.
    pub(crate) async fn print(&self) -> Vec<u8> {
        self.client.print(PrintConfiguration::default()).await.expect("cannot print the page")
    }

    async fn post(&self, path: &'static str, body: Value) -> Value {
        self.client.issue_cmd(Post { path, body }).await.expect("chromedriver rejected a command")
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // This fails if the driver has already stopped.
        if let Ok(driver) = self.driver.get_mut() {
            let _ = driver.kill();
        }
    }
}

fn capabilities(folder: &Path) -> Capabilities {
    let arguments = [
        "--headless=new",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--disable-dev-shm-usage",
        "--hide-scrollbars",
    ];
    let mut arguments: Vec<String> = arguments.map(str::to_owned).into();
    arguments.push(format!("--user-data-dir={}", folder.join("profile").display()));
    let capabilities = json!({
        "goog:chromeOptions": { "args": arguments },
        "goog:loggingPrefs": { "browser": "ALL", "performance": "ALL" },
    });
    let Value::Object(capabilities) = capabilities else { unreachable!("an object") };
    capabilities
}

/// A command that only chromedriver supports.
#[derive(Debug)]
struct Post {
    path: &'static str,
    body: Value,
}

impl WebDriverCompatibleCommand for Post {
    fn endpoint(&self, base: &url::Url, session: Option<&str>) -> Result<url::Url, url::ParseError> {
        base.join(&format!("session/{}/{}", session.unwrap_or_default(), self.path))
    }

    fn method_and_body(&self, _: &url::Url) -> (http::Method, Option<String>) {
        (http::Method::POST, Some(self.body.to_string()))
    }
}
