//! Chromium, through WebDriver.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::ports;
use crate::process::{Process, output};
use crate::wait::eventually;

/// A headless browser. Dropping it closes the browser.
#[derive(Debug)]
pub struct Browser {
    /// The URL of the session.
    session: String,
    _driver: Process,
}

impl Browser {
    /// Keeps the profile and the driver's log in `out`. The variable `CHROMEDRIVER` overrides the driver's path.
    pub fn start(out: &Path) -> Result<Self> {
        let address = ports::reserve()?;
        let mut driver =
            Command::new(std::env::var_os("CHROMEDRIVER").unwrap_or_else(|| "chromedriver".into()));
        let driver =
            Process::start(driver.arg(format!("--port={}", address.port())), &out.join("chromedriver.log"))
                .context("this needs Debian's package chromium-driver")?;
        eventually("chromedriver", || send::<Value>(&format!("http://{address}/status"), &[]))?;
        let profile = format!("--user-data-dir={}", out.join("profile").display());
        let mut arguments =
            vec![&profile, "--headless=new", "--disable-gpu", "--disable-quic", "--no-first-run"];
        arguments.extend(["--disable-background-networking", "--disable-component-update", "--disable-sync"]);
        arguments.extend(["--disable-dev-shm-usage", "--window-size=1000,1000"]);
        #[cfg(unix)]
        arguments.extend(rustix::process::geteuid().is_root().then_some("--no-sandbox"));
        let logs = json!({ "browser": "ALL", "performance": "ALL" });
        let options = json!({ "goog:chromeOptions": { "args": arguments }, "goog:loggingPrefs": logs });
        let sessions = format!("http://{address}/session");
        let session: Value =
            send(&sessions, &["--json", &json!({ "capabilities": { "alwaysMatch": options } }).to_string()])?;
        let id = text(&session, "/sessionId")?;
        Ok(Self { session: format!("{sessions}/{id}"), _driver: driver })
    }

    /// Returns once the page has loaded.
    pub fn open(&self, url: &str) -> Result<()> {
        self.post("url", &json!({ "url": url }))
    }

    /// Runs the body of a function in the page, and awaits its result.
    pub fn evaluate<T: DeserializeOwned>(&self, script: &str) -> Result<T> {
        self.post("execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// New messages of the console, such as violations of the Content-Security-Policy.
    pub fn console(&self) -> Result<Vec<Value>> {
        self.post("se/log", &json!({ "type": "browser" }))
    }

    /// The URLs that pages have requested since the last call.
    pub fn requests(&self) -> Result<Vec<String>> {
        let mut urls = Vec::new();
        for entry in self.post::<Vec<Value>>("se/log", &json!({ "type": "performance" }))? {
            let event: Value = serde_json::from_str(text(&entry, "/message")?)?;
            if text(&event, "/message/method")? == "Network.requestWillBeSent" {
                urls.push(text(&event, "/message/params/request/url")?.to_owned());
            }
        }
        Ok(urls)
    }

    /// Sends a command of the DevTools protocol.
    pub fn devtools(&self, command: &str, parameters: &Value) -> Result<Value> {
        self.post("goog/cdp/execute", &json!({ "cmd": command, "params": parameters }))
    }

    /// Saves the window as PNG.
    pub fn screenshot(&self, file: &Path) -> Result<()> {
        let picture: String = send(&format!("{}/screenshot", self.session), &[])?;
        Ok(std::fs::write(file, BASE64_STANDARD.decode(picture)?)?)
    }

    fn post<T: DeserializeOwned>(&self, path: &str, body: &Value) -> Result<T> {
        send(&format!("{}/{path}", self.session), &["--json", &body.to_string()])
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if let Err(error) = send::<Value>(&self.session, &["--request", "DELETE"]) {
            eprintln!("cannot close the browser: {error:#}");
        }
    }
}

/// Uses curl, because chromedriver needs HTTP/1.1.
fn send<T: DeserializeOwned>(url: &str, arguments: &[&str]) -> Result<T> {
    let mut curl = Command::new("curl");
    curl.args(["--disable", "--silent", "--show-error", "--fail-with-body", "--noproxy", "*"]);
    curl.args(["--max-time", "60"]).args(arguments).arg(url);
    let response: Value = serde_json::from_str(&output(&mut curl)?)?;
    Ok(T::deserialize(response.get("value").context("a response without a value")?)?)
}

fn text<'a>(value: &'a Value, pointer: &str) -> Result<&'a str> {
    value.pointer(pointer).and_then(Value::as_str).with_context(|| format!("no {pointer} in {value}"))
}
