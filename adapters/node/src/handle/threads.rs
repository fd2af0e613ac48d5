//! Callers and a driver that stops or is dropped, under every interleaving. To show that these tests can fail, they also run
//! with naive callers and drivers, which leave someone waiting under some interleaving.
//!
//! The driver in these tests has no machine and applies every proposal at once. Its channels, the list of waiting callers
//! ([`Proposals`]) and the way it ends are the real ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use synod_kit::interleave::{Bound, block_on, holds, spawn, wait_until};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term};

use super::*;
use crate::intake::Intake;
use crate::options::COST_BYTES;
use crate::waiting::Proposals;

type Answer = Result<Bytes, ProposeError>;

fn propose(handle: &Handle<()>) -> Answer {
    block_on(handle.propose(Bytes::new()))
}

fn read(handle: &Handle<()>) -> Result<(), ReadError> {
    block_on(handle.read(Consistency::Stale, |()| ()))
}

fn new() -> (Handle<()>, Requests<()>) {
    let options = Options { queue: 2, ..Options::default() };
    Handle::new(&options, Status::new(NodeId::default(), LogIndex::default()))
}

/// A driver that was asked to stop.
struct Stopping {
    requests: Requests<()>,
    proposals: Proposals,
    applied: usize,
}

/// Answers requests until asked to stop. Its window has room for one proposal, and it checks that no more arrive at once.
fn run(requests: Requests<()>) -> Stopping {
    run_with(requests, Options { max_bytes_in_flight: 2 * COST_BYTES - 1, ..Options::default() })
}

fn run_with(mut requests: Requests<()>, options: Options) -> Stopping {
    let (mut proposals, mut intake, mut applied) = (Proposals::default(), Intake::default(), 0);
    let (mut commands, mut new_reads) = (Vec::new(), Vec::new());
    loop {
        let stop = wait_until(|cx| {
            if requests.stop.poll_recv(cx).is_ready() {
                return Poll::Ready(true);
            }
            let admit = intake.step(&options, &proposals);
            requests.proposals.take(cx, admit, &mut commands, &mut proposals.offered);
            let _ = requests.reads.poll_recv_many(cx, &mut new_reads, 9);
            if commands.is_empty() && new_reads.is_empty() { Poll::Pending } else { Poll::Ready(false) }
        });
        if stop {
            return Stopping { requests, proposals, applied };
        }
        assert!(commands.len() <= 1, "more proposals are in flight than the window allows");
        for Read { run, .. } in new_reads.drain(..) {
            run(Ok(&()));
        }
        if let Some(command) = commands.pop() {
            applied += 1;
            let position = Position { term: Term::new(1), index: LogIndex::new(applied as u64) };
            let tag = Tag::ZERO.next();
            proposals.start_step(tag);
            proposals.accept(tag, position.term, position.index, 1);
            proposals.applied(position, Some(command));
        }
        requests.proposals.answer(&mut proposals.answers);
    }
}

/// Ends like the real driver. Returns how many proposals it had applied.
fn end(mut driver: Stopping) -> usize {
    driver.requests.close();
    block_on(driver.requests.reject_remaining());
    driver.applied
}

/// The node stops while a caller proposes. The caller learns truthfully whether its command was applied.
fn stop_answers_callers(call: fn(&Handle<()>) -> Answer, end: fn(Stopping) -> usize) {
    let (handle, requests) = new();
    let driver = spawn(move || end(run(requests)));
    let caller = {
        let handle = handle.clone();
        spawn(move || call(&handle))
    };
    block_on(handle.stop());
    let (answer, applied) = (caller.join(), driver.join());
    match answer {
        Ok(_) => assert_eq!(applied, 1),
        Err(error) => assert_eq!((error, applied), (ProposeError::Stopped, 0), "the answer is wrong"),
    }
}

/// The driver is dropped while a caller proposes. The caller doesn't hang.
fn drop_answers_callers(call: fn(&Handle<()>) -> Answer) {
    let (handle, requests) = new();
    let driver = spawn(move || drop(requests));
    let error = call(&handle).unwrap_err();
    assert!(matches!(error, ProposeError::Stopped | ProposeError::Unknown), "{error}");
    driver.join();
}

/// Two callers share a window with room for one. Both get a reply, one after the other, and the window has its old size in
/// the end.
fn the_window_keeps_its_size(run: fn(Requests<()>) -> Stopping) {
    let (handle, requests) = new();
    let driver = spawn(move || {
        let driver = run(requests);
        assert_eq!(driver.proposals.bytes_in_flight(), 0, "the window has changed its size");
        end(driver)
    });
    let done = Arc::new(AtomicUsize::new(0));
    let caller = {
        let (handle, done) = (handle.clone(), Arc::clone(&done));
        spawn(move || propose(&handle).map(|_| done.fetch_add(1, Ordering::Relaxed)))
    };
    propose(&handle).unwrap();
    drop(handle);
    caller.join().unwrap();
    // The last handle is gone, which stops the driver.
    assert_eq!((driver.join(), done.load(Ordering::Relaxed)), (2, 1));
}

#[test]
fn callers_get_correct_answers_while_the_node_stops() {
    holds("stop answers proposals", Bound::Preemptions(3), || stop_answers_callers(propose, end));
    holds("stop answers reads", Bound::Preemptions(3), || {
        let (handle, requests) = new();
        let driver = spawn(move || end(run(requests)));
        let caller = {
            let handle = handle.clone();
            spawn(move || read(&handle))
        };
        block_on(handle.stop());
        assert!(matches!(caller.join(), Ok(()) | Err(ReadError::Stopped)));
        driver.join();
    });
}

#[test]
fn callers_do_not_hang_when_the_driver_is_dropped() {
    holds("a dropped driver answers proposals", Bound::All, || drop_answers_callers(propose));
    holds("a dropped driver answers reads", Bound::All, || {
        let (handle, requests) = new();
        let driver = spawn(move || drop(requests));
        assert_eq!(read(&handle), Err(ReadError::Stopped));
        driver.join();
    });
}

/// A service answers reads on a thread of its own, which can outlive the driver.
#[test]
fn a_read_is_answered_by_the_service_while_the_driver_is_dropped() {
    holds("a service answers after its driver", Bound::Preemptions(3), || {
        let (handle, mut requests) = new();
        let driver = spawn(move || {
            let read = block_on(requests.reads.channel.recv()).unwrap();
            let service = spawn(move || (read.run)(Ok(&())));
            drop(requests);
            service.join();
        });
        assert!(matches!(read(&handle), Ok(()) | Err(ReadError::Stopped)));
        driver.join();
    });
}

#[test]
fn two_callers_share_a_window_for_one() {
    holds("the window keeps its size", Bound::Preemptions(2), || the_window_keeps_its_size(run));
}

/// The first caller may go before its proposal is taken, before it is answered, or after. The second one may get the same slot.
#[test]
fn a_caller_never_gets_the_answer_of_one_that_has_gone() {
    holds("a slot is reused", Bound::Preemptions(3), || {
        let (handle, requests) = new();
        let driver = spawn(move || end(run(requests)));
        let mut gone = Box::pin(handle.propose(Bytes::from_static(b"gone")));
        assert!(wait_until(|cx| Poll::Ready(gone.as_mut().poll(cx))).is_pending());
        drop(gone);
        assert_eq!(propose(&handle), Ok(Bytes::new()));
        drop(handle);
        assert!(matches!(driver.join(), 1 | 2));
    });
}

#[cfg(synod_loom)]
mod mistakes {
    use synod_kit::interleave::breaks;

    use super::*;

    /// Relies on tokio's channel to drop its contents together with the receiver, which only the queue of proposals does.
    #[test]
    fn a_caller_that_waits_only_for_the_reply() {
        async fn snapshot(handle: &Handle<()>) -> Answer {
            let (to, reply) = oneshot::channel();
            handle
                .snapshots
                .send(Box::new((StoreCall::Snapshot, to)))
                .await
                .map_err(|_| ProposeError::Stopped)?;
            reply.await.map(|_| Bytes::new()).map_err(|_| ProposeError::Unknown)
        }
        breaks("WaitsOnlyForReply", Bound::All, "deadlock", || {
            drop_answers_callers(|handle| block_on(snapshot(handle)));
        });
    }

    /// Takes a proposal after it was asked to stop, instead of rejecting it.
    #[test]
    fn a_driver_that_does_not_close_its_queue() {
        breaks("LeavesQueueOpen", Bound::Preemptions(3), "the answer is wrong", || {
            stop_answers_callers(propose, |mut driver| {
                let (queue, taken) = (&mut driver.requests.proposals, &mut driver.proposals.offered);
                wait_until(|cx| {
                    queue.take(cx, |_| true, &mut Vec::new(), taken);
                    Poll::Ready(())
                });
                driver.applied
            });
        });
    }

    #[test]
    fn a_driver_that_ignores_its_window() {
        breaks("IgnoresWindow", Bound::Preemptions(2), "than the window allows", || {
            the_window_keeps_its_size(|requests| run_with(requests, Options::default()));
        });
    }
}
