//! Examples that check their own results. Each one ends with a test that runs it.

#[path = "../examples/message_causality.rs"]
mod message_causality;
#[path = "../examples/mutex.rs"]
mod mutex;
#[path = "../examples/photo_order.rs"]
mod photo_order;
#[path = "../examples/pruning.rs"]
mod pruning;
#[allow(dead_code, reason = "`main` reads the command line, so the test does not call it")]
#[path = "../examples/restart.rs"]
mod restart;
#[path = "../examples/smear.rs"]
mod smear;
