//! Captures the lines that `tracing` gets.
#![allow(dead_code, reason = "each test program uses a part")]

use std::cell::RefCell;
use std::io;
use std::sync::{Arc, Mutex, Once};

/// What a test logs, on its own thread and on the blocking threads of [`Log::runtime`].
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<u8>>>);

thread_local! {
    static LOG: RefCell<Log> = RefCell::default();
}

impl Log {
    /// Installs a global subscriber, which formats the debug events of all tests from then on.
    pub(crate) fn start() -> Self {
        static SUBSCRIBER: Once = Once::new();
        let writer = || LOG.with_borrow(Self::clone);
        SUBSCRIBER.call_once(|| {
            tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG).with_writer(writer).init();
        });
        LOG.take();
        writer()
    }

    /// Collects only this thread's lines, from `INFO` up, until the second value is dropped.
    pub(crate) fn capture() -> (Self, impl Sized) {
        let log = Self::default();
        // With only one subscriber, tracing would let another thread decide that nobody listens.
        let second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
        (log, (tracing::subscriber::set_default(subscriber), second))
    }

    pub(crate) fn count(&self, text: &str) -> usize {
        self.text().matches(text).count()
    }

    pub(crate) fn runtime(&self) -> tokio::runtime::Runtime {
        let log = self.clone();
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .on_thread_start(move || LOG.set(log.clone()))
            .build()
            .unwrap()
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock().unwrap()).into_owned()
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        self.text().lines().filter(|line| line.contains("WARN")).map(String::from).collect()
    }
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::Write::write(&mut *self.0.lock().unwrap(), bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
