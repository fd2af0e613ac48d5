//! Figure 2, "Rules for Servers".

use crate::common::*;
use synod_raft::Message;
use synod_transport::ids::NodeId;
use synod_transport::machine::Role;
use synod_transport::store::Body;

fn later_term_messages() -> Vec<Message> {
    vec![
        append(9, (0, 0), &[], 0),
        heartbeat(9, 0, 0),
        vote(9, (0, 0)),
        granted(9),
        denied(9),
        appended(9, 0),
        conflict(9, 1, (0, 0)),
        heartbeat_reply(9, 0),
        outdated(9),
        pre_vote_reply(9, 2, false),
    ]
}

/// All servers: "if commitIndex > lastApplied: increment lastApplied, apply log[lastApplied]": entries up
/// to the commit index may be applied, as far as they are durable on this node.
#[test]
fn all_servers_apply_what_is_committed() {
    let mut node = node(1).start();
    node.deliver(2, append(1, (0, 0), &[1, 1, 1], 2));
    assert_eq!((node.commit(), node.apply_through()), (2, 0), "not before the entries are durable");
    node.persist();
    assert_eq!(node.apply_through(), 2);
    node.deliver(2, heartbeat(1, 3, 0));
    assert_eq!(node.apply_through(), 3);
}

/// All servers: "if RPC request or response contains term T > currentTerm: set currentTerm = T, convert to follower".
/// This is true for every message. Here, the receiver is a follower.
#[test]
fn all_servers_adopt_a_later_term_as_followers() {
    for message in later_term_messages() {
        let mut node = node(1).plain().ballot(2, Some(3)).start();
        node.deliver(2, message.clone());
        assert_eq!((node.role(), node.term()), (Role::Follower, 9), "{message:?}");
        assert_eq!(node.persist().write, None);
        assert_eq!(node.disk.ballot().term.get(), 9, "{message:?}");
    }
}

/// The same for a candidate.
#[test]
fn all_servers_adopt_a_later_term_as_candidates() {
    for message in later_term_messages() {
        let mut node = node(1).plain().candidate();
        assert_eq!(node.role(), Role::Candidate);
        node.deliver(2, message.clone());
        assert_eq!((node.role(), node.term()), (Role::Follower, 9), "{message:?}");
    }
}

/// The same for a leader.
#[test]
fn all_servers_adopt_a_later_term_as_leaders() {
    for message in later_term_messages() {
        let mut node = node(1).plain().lead();
        let out = node.deliver(2, message.clone());
        assert_eq!((node.role(), node.term()), (Role::Follower, 9), "{message:?}");
        let is_reported =
            out.events.iter().any(|event| matches!(event, Event::Role { role: Role::Follower, .. }));
        assert!(is_reported, "the caller is told");
    }
}

/// Followers: "respond to RPCs from candidates and leaders".
#[test]
fn followers_respond_to_candidates_and_leaders() {
    let mut node = node(1).start();
    node.deliver(3, vote(1, (0, 0)));
    assert_eq!(node.persist().opened, [(3, granted(1))]);
    node.deliver(3, append(1, (0, 0), &[1], 0));
    assert_eq!(node.persist().opened, [(3, appended(1, 1))]);
}

/// A message from the node itself has no effect.
#[test]
fn nodes_ignore_themselves() {
    let mut node = node(1).start();
    for message in later_term_messages() {
        assert!(node.deliver(1, message).is_silent());
    }
    assert_eq!(node.term(), 0);
}

/// Thesis 4.1: a node may not know yet that others are members. So it votes for them and follows them, but doesn't count them.
#[test]
fn a_node_answers_candidates_and_leaders_that_it_does_not_know() {
    let mut voter = node(1).start();
    voter.deliver(9, vote(1, (0, 0)));
    assert_eq!(voter.persist().opened, [(9, granted(1))]);
    voter.deliver(9, append(1, (0, 0), &[1], 0));
    assert_eq!(voter.persist().opened, [(9, appended(1, 1))]);

    let mut candidate = node(1).start();
    candidate.campaign();
    candidate.deliver(9, granted(1));
    candidate.persist();
    assert_ne!(candidate.role(), Role::Leader);
}

/// Followers: "if election timeout elapses without receiving AppendEntries ... or granting vote: convert to candidate".
#[test]
fn followers_become_candidates_when_the_timeout_elapses() {
    let mut node = node(1).plain().start();
    let almost = u64::try_from(node.wait().as_millis()).unwrap() - 1;
    node.advance(almost);
    assert_eq!(node.role(), Role::Follower);
    node.time_out();
    assert_eq!((node.role(), node.term()), (Role::Candidate, 1));
}

/// Followers: any AppendEntries "from current leader" resets the timer, even a refused one or a heartbeat.
#[test]
fn followers_reset_their_timer_after_hearing_from_the_leader() {
    for message in [append(1, (0, 0), &[1], 0), append(1, (1, 5), &[1], 0), heartbeat(1, 0, 0)] {
        let mut node = node(1).plain().start();
        node.advance(900);
        node.deliver(2, message.clone());
        assert!(node.wait().as_millis() >= 1000, "{message:?}");
    }
}

/// Followers: "or granting vote to candidate" also resets the timer.
#[test]
fn followers_reset_their_timer_after_granting_a_vote() {
    let mut node = node(1).plain().start();
    node.advance(900);
    node.deliver(2, vote(1, (0, 0)));
    assert!(node.wait().as_millis() >= 1000);
}

/// Followers: denying a vote, a pre-vote, or a message from an old leader doesn't reset the timer.
#[test]
fn followers_reset_their_timer_for_nothing_else() {
    for message in [vote(1, (1, 1)), pre_vote(2, 3, (9, 9)), append(1, (0, 0), &[], 0), vote(3, (1, 1))] {
        let mut node = node(1).plain().log(&[1, 1, 2]).start();
        node.advance(500);
        let wait = node.wait();
        node.deliver(2, message.clone());
        assert_eq!(node.wait(), wait, "{message:?}");
    }
}

/// Candidates: "on conversion to candidate, start election: increment currentTerm, vote for self, reset election timer,
/// send RequestVote RPCs to all other servers". The requests are sent once the vote is durable.
#[test]
fn candidates_start_an_election() {
    let mut node = node(1).of(5).plain().log(&[1, 3]).start();
    let out = node.time_out();
    assert_eq!((node.role(), node.term(), node.vote()), (Role::Candidate, 4, Some(1)));
    assert_eq!(out.ballot(), Some((4, Some(1))));
    assert!(out.send.is_empty(), "a request was sent before the vote was durable");
    assert_eq!(out.sealed, [out.write_id(); 4]);
    let wait = node.wait().as_millis();
    assert!((1000..2000).contains(&wait), "the timer is reset: {wait}");
    let requests: Vec<_> = [2, 3, 4, 5].map(|peer| (peer, vote(4, (3, 2)))).into();
    assert_eq!(node.persist().opened, requests);
}

/// Candidates: if a candidate crashes before its own vote is durable, it has sent no request.
#[test]
fn candidates_that_crash_before_the_sync_have_sent_nothing() {
    let mut node = node(1).plain().start();
    node.time_out();
    let mut again = node.crash();
    assert_eq!((again.term(), again.vote(), again.sealed()), (0, None, 0));
    again.deliver(2, vote(1, (0, 0)));
    assert_eq!(again.vote(), Some(2), "it can still vote in term 1");
}

/// Candidates: "if votes received from majority of servers: become leader".
#[test]
fn candidates_with_a_majority_become_leaders() {
    let mut node = node(1).of(5).plain().candidate();
    node.deliver(2, granted(1));
    assert_eq!(node.role(), Role::Candidate);
    let out = node.deliver(3, granted(1));
    assert_eq!(node.role(), Role::Leader);
    assert!(out.events.contains(&Event::Role { role: Role::Leader, term: 1.into(), leader: Some(1.into()) }));
}

/// Candidates: a candidate's own vote counts only once it is durable, even in a cluster of one.
#[test]
fn candidates_count_their_own_vote_after_the_sync() {
    let mut node = node(1).of(1).plain().start();
    assert_eq!(node.role(), Role::Candidate);
    node.persist();
    assert_eq!(node.role(), Role::Leader);
}

/// Another election would only wait for the same disk.
#[test]
fn candidates_wait_for_their_own_vote_however_slow_the_disk_is() {
    let mut node = node(1).of(1).plain().start();
    node.time_out();
    node.persist();
    assert_eq!((node.role(), node.term()), (Role::Leader, 1));
}

/// Candidates: the receipt for the vote in an earlier election doesn't count for this one.
#[test]
fn candidates_count_only_their_vote_of_this_term() {
    let mut node = node(1).of(1).plain().start();
    node.campaign();
    node.persist_one();
    assert_eq!((node.role(), node.term()), (Role::Candidate, 2), "the vote in term 2 is not durable yet");
    node.persist_one();
    assert_eq!(node.role(), Role::Leader);
}

/// Candidates: "if AppendEntries RPC received from new leader: convert to follower". The term and
/// the vote stay the same.
#[test]
fn candidates_follow_a_leader_of_their_term() {
    for message in [append(1, (0, 0), &[1], 0), heartbeat(1, 0, 0)] {
        let mut node = node(1).plain().candidate();
        node.deliver(2, message);
        assert_eq!((node.role(), node.term(), node.vote()), (Role::Follower, 1, Some(1)));
        assert_eq!(node.raft.leader().map(NodeId::get), Some(2));
    }
}

/// Candidates: "if election timeout elapses: start new election".
#[test]
fn candidates_try_again_in_the_next_term() {
    let mut node = node(1).plain().start();
    node.time_out();
    node.persist();
    let out = node.time_out();
    assert_eq!((node.role(), out.ballot()), (Role::Candidate, Some((2, Some(1)))));
    node.deliver(2, granted(1));
    assert_eq!(node.role(), Role::Candidate, "a vote from term 1 doesn't count");
}

/// Leaders: "upon election: send initial empty AppendEntries RPCs to each server". Here they contain the term's
/// blank entry (section 8), and are sent before it is durable on the leader.
#[test]
fn leaders_announce_themselves() {
    let mut node = node(1).of(5).start();
    let out = node.elect();
    let first: Vec<_> = [2, 3, 4, 5].map(|peer| (peer, append(1, (0, 0), &[1], 0))).into();
    assert_eq!(out.send, first);
    assert!(out.sealed.is_empty());
    assert_eq!(out.write.unwrap().append.unwrap().body, Body::Blank);
}

/// Leaders: "repeat during idle periods to prevent election timeouts".
#[test]
fn leaders_repeat_heartbeats() {
    let mut leader = node(1).lead();
    leader.acks(&[2, 3], 1);
    for _ in 0..3 {
        let wait = leader.wait();
        assert!(wait.as_millis() <= 100);
        let out = leader.time_out();
        assert_eq!([2, 3].map(|peer| out.to(peer)), [[heartbeat(1, 1, 0)], [heartbeat(1, 1, 0)]]);
    }
}

/// Leaders: "if command received from client: append entry to local log, respond after entry applied to state machine".
#[test]
fn leaders_append_a_command_and_answer_when_it_is_applied() {
    let mut leader = node(1).lead();
    let out = leader.propose(7, 1);
    let accepted = Event::Accepted { tag: 7.into(), term: 1.into(), first: 2.into(), count: 1 };
    assert_eq!(out.events, [accepted]);
    assert_eq!(out.appended(), [(1, 2)]);
    assert_eq!(out.write.unwrap().append.unwrap().body, Body::Proposed);
    assert_eq!(leader.apply_through(), 0);
    leader.persist();
    leader.ack(2, 2);
    assert_eq!(leader.apply_through(), 2, "now the caller may apply it and answer");
}

/// Leaders: "if last log index >= nextIndex for a follower: send AppendEntries RPC with log entries starting at
/// nextIndex", without waiting for the leader's disk.
#[test]
fn leaders_send_from_next_index_on() {
    let mut leader = node(1).lead();
    leader.ack(2, 1);
    let out = leader.propose(1, 2);
    assert_eq!(out.to(2), [append(1, (1, 1), &[1, 1], 1)]);
    let out = leader.propose(2, 1);
    assert_eq!(out.to(2), [append(1, (1, 3), &[1], 1)], "the next message continues after the last one");
    assert!(out.to(3).is_empty(), "a follower gets no second message before it has answered the first");
}

/// Leaders: "if successful: update nextIndex and matchIndex for follower".
#[test]
fn leaders_record_success() {
    let mut leader = node(1).lead();
    leader.propose(1, 2);
    let out = leader.ack(2, 1);
    assert_eq!(leader.matched(), [1, 1, 0]);
    assert_eq!(out.to(2), [append(1, (1, 1), &[1, 1], 1)]);
}

/// Leaders: a late acknowledgement doesn't decrease matchIndex.
#[test]
fn acknowledgements_may_arrive_in_any_order() {
    let mut leader = node(1).lead();
    leader.propose(1, 2);
    leader.ack(2, 3);
    leader.ack(2, 1);
    assert_eq!(leader.matched()[1], 3);
}

/// Leaders: "if AppendEntries fails because of log inconsistency: decrement nextIndex and retry".
#[test]
fn leaders_step_back_and_retry() {
    let mut leader = node(1).log(&[1, 1, 1, 1]).lead();
    let out = leader.deliver(2, conflict(2, 4, (1, 2)));
    assert_eq!(out.to(2), [append(2, (1, 2), &[1], 0)]);
    assert_eq!(leader.matched(), [5, 0, 0], "a refusal acknowledges nothing");
}

/// Leaders: "if there exists an N such that N > commitIndex, a majority of matchIndex[i] >= N, and log[N].term ==
/// currentTerm: set commitIndex = N".
#[test]
fn leaders_commit_what_a_majority_has() {
    let mut leader = node(1).of(5).lead();
    leader.propose(1, 4);
    leader.persist();
    leader.ack(2, 3);
    assert_eq!(leader.commit(), 0);
    leader.ack(3, 5);
    assert_eq!(leader.commit(), 3);
    leader.ack(4, 4);
    assert_eq!(leader.commit(), 4);
}

/// Leaders: the leader's own entries count only once they are durable.
#[test]
fn leaders_count_their_own_entries_after_the_sync() {
    let mut leader = node(1).start();
    leader.elect();
    leader.ack(2, 1);
    assert_eq!(leader.commit(), 0, "it is durable on one of three nodes");
    leader.persist();
    assert_eq!(leader.commit(), 1);
}

/// Leaders: in a cluster of one, an entry is committed once it is durable.
#[test]
fn the_only_node_commits_after_the_sync() {
    let mut leader = node(1).of(1).lead();
    leader.propose(1, 1);
    assert_eq!(leader.commit(), 1);
    leader.persist();
    assert_eq!((leader.commit(), leader.apply_through()), (2, 2));
}

/// Leaders, thesis 10.2.1: a majority of followers can commit an entry before it is durable on the leader. The leader still
/// applies it only once it is durable there.
#[test]
fn leaders_may_commit_before_their_own_disk() {
    let mut leader = node(1).start();
    leader.elect();
    leader.acks(&[2, 3], 1);
    assert_eq!((leader.commit(), leader.apply_through()), (1, 0));
    leader.persist();
    assert_eq!(leader.apply_through(), 1);
}
