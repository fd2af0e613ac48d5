//! An acceptor behind serde and a store that blocks.

use synod_paxos::single::{Acceptor, Answer, Ballot, NodeId, Promise, Proposal, Rejected, Request};

#[test]
fn an_answer_follows_its_write_and_survives_a_restart() {
    let (mut acceptor, mut disk) = (Acceptor::<String>::default(), Vec::new());
    let mut store = |it: &Acceptor<String>| postcard::to_stdvec(it).map(|bytes| disk.push(bytes));
    let first = acceptor.next_ballot(NodeId::new(1), Ballot::ZERO, &mut store).unwrap().unwrap();
    let proposal = Proposal { ballot: first, value: "X".to_owned() };
    let sent = postcard::to_stdvec(&Request::Accept(proposal.clone())).unwrap();
    for _repeated in 0..2 {
        let answer = acceptor.answer(postcard::from_bytes(&sent).unwrap(), &mut store);
        assert_eq!(answer, Ok(Answer::Accepted(proposal.clone())));
    }
    assert_eq!(disk.len(), 2);

    let mut restarted: Acceptor<String> = postcard::from_bytes(&disk[1]).unwrap();
    let second = restarted.next_ballot(NodeId::new(1), Ballot::ZERO, |_| Ok::<_, ()>(())).unwrap().unwrap();
    assert!(second > first);
    let mut ask = |ballot| restarted.answer(Request::Prepare(ballot), |_| Err("needless"));
    assert_eq!(ask(second), Ok(Answer::Promise(Promise { ballot: second, accepted: Some(proposal) })));
    assert_eq!(ask(first), Ok(Answer::Rejected(Rejected { promised: second })));
}

#[test]
fn a_request_whose_write_has_failed_is_not_answered_when_it_is_repeated() {
    let (mut acceptor, ballot) = (Acceptor::<u8>::default(), Ballot::ZERO.next(NodeId::new(1)).unwrap());
    for _repeated in 0..2 {
        assert_eq!(acceptor.answer(Request::Prepare(ballot), |_| Err("disk full")), Err("disk full"));
    }
}
