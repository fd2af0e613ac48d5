//! Chromium, through WebDriver.

use std::path::Path;
use std::process::Command;

use crate::process::{Process, eventually, fetch};
use anyhow::{Context as _, Result};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use xtask::tools;

pub(crate) struct Browser {
    /// The URL of the session.
    session: String,
    _driver: Process,
}

impl Browser {
    pub(crate) fn start(out: &Path) -> Result<Self> {
        let address = synod_kit::ports::reserve()?;
        let mut driver = Command::new(tools::installed("chromedriver", "chromium-driver")?);
        let driver =
            Process::start(driver.arg(format!("--port={}", address.port())), &out.join("chromedriver.log"))?;
        eventually("chromedriver", || fetch(Command::new("curl"), &format!("http://{address}/status"), &[]))?;
        let profile = format!("--user-data-dir={}", out.join("profile").display());
        let mut arguments =
            vec![&profile, "--headless=new", "--disable-gpu", "--disable-quic", "--no-first-run"];
        arguments.extend(["--disable-background-networking", "--disable-component-update", "--disable-sync"]);
        arguments.extend(["--disable-dev-shm-usage", "--window-size=1000,1000"]);
        arguments.extend(rustix::process::geteuid().is_root().then_some("--no-sandbox"));
        let options =
            json!({ "goog:chromeOptions": { "args": arguments }, "goog:loggingPrefs": { "browser": "ALL" } });
        let sessions = format!("http://{address}/session");
        let session: Value =
            send(&sessions, &["--json", &json!({ "capabilities": { "alwaysMatch": options } }).to_string()])?;
        let id = session.get("sessionId").and_then(Value::as_str).context("no session")?;
        Ok(Self { session: format!("{sessions}/{id}"), _driver: driver })
    }

    pub(crate) fn open(&self, url: &str) -> Result<()> {
        self.post("url", &json!({ "url": url }))
    }

    /// Runs the body of a function in the page.
    pub(crate) fn evaluate<T: DeserializeOwned>(&self, script: &str) -> Result<T> {
        self.post("execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// New messages of the console, such as violations of the Content-Security-Policy.
    pub(crate) fn console(&self) -> Result<Vec<Value>> {
        self.post("se/log", &json!({ "type": "browser" }))
    }

    pub(crate) fn screenshot(&self, file: &Path) -> Result<()> {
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

fn send<T: DeserializeOwned>(url: &str, arguments: &[&str]) -> Result<T> {
    let response: Value = serde_json::from_str(&fetch(Command::new("curl"), url, arguments)?)?;
    Ok(T::deserialize(response.get("value").context("a response without a value")?)?)
}
