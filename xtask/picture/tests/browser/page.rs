//! A page in a browser of its own. If the browser fails, the test panics. If the page fails, that is an error, which a planted fault must cause.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use synod_kit::browser::Browser;
use tempfile::TempDir;

/// The size of a screen in pixels.
#[derive(Clone, Copy)]
pub(crate) struct Screen {
    pub(crate) width: u32,
    height: u32,
    touch: bool,
}

pub(crate) const PHONE: Screen = Screen { width: 390, height: 844, touch: true };
pub(crate) const DESKTOP: Screen = Screen { width: 1400, height: 900, touch: false };

pub(crate) struct Page {
    browser: Browser,
    address: String,
    /// Contains the page and the browser's profile.
    directory: TempDir,
}

impl Page {
    pub(crate) fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let address = format!("file://{}/page.html", directory.path().display());
        Self { browser: Browser::start(directory.path()).unwrap(), address, directory }
    }

    pub(crate) fn open(&self, Screen { width, height, touch }: Screen, html: &str) -> Result<()> {
        let Self { browser, address, directory } = self;
        std::fs::write(directory.path().join("page.html"), html).unwrap();
        // Discard the logs of the previous page.
        browser.open("about:blank").unwrap();
        browser.console().unwrap();
        browser.requests().unwrap();
        let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": touch });
        browser.devtools("Emulation.setDeviceMetricsOverride", &metrics).unwrap();
        browser.devtools("Emulation.setTouchEmulationEnabled", &json!({ "enabled": touch })).unwrap();
        browser.open(address).unwrap();
        self.wait_for("document.body?.dataset.ready")?;
        self.settle();
        Ok(())
    }

    /// Runs the body of an async function.
    pub(crate) fn evaluate(&self, body: &str) -> Value {
        self.browser.evaluate(&format!("return (async () => {{ {body} }})();")).unwrap()
    }

    /// Waits until the page has been drawn.
    pub(crate) fn settle(&self) {
        self.evaluate("for (let frame = 0; frame < 3; frame++) await new Promise(requestAnimationFrame);");
    }

    pub(crate) fn wait_for(&self, condition: &str) -> Result<()> {
        let wait = format!(
            "for (const end = Date.now() + 20000; Date.now() < end; ) {{ if ({condition}) return true; \
             await new Promise(later => setTimeout(later, 50)); }}"
        );
        ensure!(self.evaluate(&wait) == true, "{condition} doesn't become true");
        Ok(())
    }

    pub(crate) fn count(&self, selector: &str) -> usize {
        self.browser.evaluate(&format!("return document.querySelectorAll({selector:?}).length;")).unwrap()
    }

    /// Presses the key of a character, or `Escape`.
    pub(crate) fn press(&self, key: &str) {
        let (code, text) = if key == "Escape" { (27, "") } else { (0, key) };
        for (kind, text) in [("keyDown", text), ("keyUp", "")] {
            let event = json!({ "type": kind, "key": key, "text": text, "windowsVirtualKeyCode": code });
            self.browser.devtools("Input.dispatchKeyEvent", &event).unwrap();
        }
        self.settle();
    }

    pub(crate) fn screenshot(&self, name: &str) {
        if let Some(artefacts) = std::env::var_os("SYNOD_ARTEFACTS") {
            self.browser.screenshot(&Path::new(&artefacts).join(name).with_extension("png")).unwrap();
        }
    }

    /// Checks that the console is empty and that the page has loaded nothing but itself.
    pub(crate) fn check_quiet(&self) -> Result<()> {
        let console = self.browser.console().unwrap();
        ensure!(console.is_empty(), "the console contains {console:?}");
        let (requests, own) = (self.browser.requests().unwrap(), [&self.address, "data:", "blob:", "about:"]);
        ensure!(requests.contains(&self.address), "the browser doesn't log requests");
        for url in requests {
            ensure!(own.iter().any(|prefix| url.starts_with(prefix)), "the page requests {url}");
        }
        Ok(())
    }
}
