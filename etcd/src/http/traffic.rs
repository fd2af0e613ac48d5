//! Counts the calls of each method under the names of etcd's metrics. Looking a metric up by its labels costs too much for every call.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use metrics::{Counter, Histogram, Label, counter, histogram};
use tonic::Code;

/// The counters of one method.
pub(super) struct Traffic {
    labels: Vec<Label>,
    started: Counter,
    duration: Option<Histogram>,
    /// By status code.
    handled: [OnceLock<Counter>; 17],
}

/// A call in progress. It counts as cancelled unless it gets another code.
pub(super) struct Counted(Arc<Traffic>, Code, Option<Instant>);

impl Traffic {
    pub(super) fn new(
        service: &'static str,
        method: &'static str,
        kind: &'static str,
        is_timed: bool,
    ) -> Arc<Self> {
        let labels = vec![
            Label::new("grpc_method", method),
            Label::new("grpc_service", service),
            Label::new("grpc_type", kind),
        ];
        let this = Self {
            duration: is_timed.then(|| histogram!("grpc_server_handling_seconds", labels.clone())),
            started: counter!("grpc_server_started_total", labels.clone()),
            labels,
            handled: Default::default(),
        };
        // Dashboards subtract the handled calls from the started ones, and need a series for that.
        this.count(Code::Ok, 0);
        Arc::new(this)
    }

    pub(super) fn start(self: &Arc<Self>) -> Counted {
        self.started.increment(1);
        Counted(Arc::clone(self), Code::Cancelled, self.duration.is_some().then(Instant::now))
    }

    fn count(&self, code: Code, calls: u64) {
        let register = || {
            let name = match code {
                Code::Ok => "OK".to_owned(),
                Code::Cancelled => "Canceled".to_owned(),
                code => format!("{code:?}"),
            };
            counter!("grpc_server_handled_total", [&[Label::new("grpc_code", name)], &*self.labels].concat())
        };
        self.handled.get(code as usize).inspect(|it| it.get_or_init(register).increment(calls));
    }
}

impl Counted {
    pub(super) fn set(&mut self, code: Code) {
        self.1 = code;
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.count(self.1, 1);
        self.0.duration.iter().zip(self.2).for_each(|(duration, begun)| duration.record(begun.elapsed()));
    }
}
