//! Linearizable reads: S27, S29 and S30.

use crate::common::*;

fn answers(out: &Out) -> usize {
    out.events.iter().filter(|event| matches!(event, Event::ReadReady { .. })).count()
}

/// S27: a client retries a read with the same tag. A late answer to the first round must not confirm the retry, because
/// another leader may have been elected in between.
#[test]
pub(crate) fn raft_s27_a_late_answer_does_not_confirm_a_retry() -> Verdict {
    let mut leader = node(1).start();
    leader.elect();
    leader.try_persist()?;
    leader.ack(2, 1);
    let first = leader.read(7);
    require(answers(&first) == 0, "confirmed by nobody")?;
    require(answers(&leader.try_deliver(3, heartbeat_reply(1, 1))?) == 1, "node 3 confirms the read")?;
    let retry = leader.read(7);
    require(answers(&retry) == 0, "an answer to the first round confirmed the retry")?;
    let late = leader.try_deliver(2, heartbeat_reply(1, 1))?;
    require(answers(&late) == 0, "a late answer confirmed the retry")?;
    require(answers(&leader.try_deliver(2, heartbeat_reply(1, 2))?) == 1, "its own round confirms the retry")
}

/// S29: a new leader knows what is committed only after it has committed an entry of its own term.
#[test]
pub(crate) fn raft_s29_no_read_is_answered_before_the_first_commit_of_the_term() -> Verdict {
    let mut leader = node(1).log(&[1, 1]).start();
    leader.elect();
    leader.try_persist()?;
    let mut early = leader.read(7);
    early.events.extend(leader.try_deliver(2, heartbeat_reply(2, u64::from(!early.send.is_empty())))?.events);
    // The leader of term 1 may have committed entry 2.
    require(answers(&early) == 0, "the read may miss an entry that the previous leader committed")?;
    leader.ack(2, 3);
    let out = leader.try_deliver(2, heartbeat_reply(2, 1))?;
    let ready = Event::ReadReady { tag: 7.into(), index: 3.into() };
    require(out.events == [ready], "the read is answered and sees everything that was committed")
}

/// S30: a minority cannot confirm a read.
#[test]
pub(crate) fn raft_s30_a_read_needs_a_quorum() -> Verdict {
    let mut leader = node(1).of(5).start();
    leader.elect();
    leader.try_persist()?;
    leader.acks(&[2, 3], 1);
    require(answers(&leader.read(7)) == 0, "confirmed by nobody")?;
    let one = leader.try_deliver(2, heartbeat_reply(1, 1))?;
    require(answers(&one) == 0, "confirmed by two of five nodes")?;
    require(
        answers(&leader.try_deliver(3, heartbeat_reply(1, 1))?) == 1,
        "three of five nodes confirm the read",
    )
}
