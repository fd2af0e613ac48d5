//! The safety check, against all small groups.

use synod::membership::redundancy::{Condition, ReplicaHealth, check, condition};
use synod_transport::ids::NodeId;

/// One letter for each voter: serving, offline or lost. Their nodes count from 0.
fn voters(letters: &str) -> Vec<(NodeId, ReplicaHealth)> {
    let replica = |letter| match letter {
        's' => ReplicaHealth::Serving,
        'o' => ReplicaHealth::Offline,
        _ => ReplicaHealth::Lost,
    };
    (0..).map(NodeId::new).zip(letters.chars().map(replica)).collect()
}

#[test]
fn the_first_node_may_go_unless_the_group_is_worse_off() {
    use Condition::{Lost, QuorumLost, Unavailable};
    for (letters, expected) in [
        ("sss", Ok(())),
        ("oos", Ok(())),
        ("lls", Ok(())),
        ("sso", Err(Unavailable)),
        ("ssl", Err(QuorumLost)),
        ("osl", Err(QuorumLost)),
        ("ss", Err(QuorumLost)),
        ("sslll", Err(QuorumLost)),
        ("oll", Err(Lost)),
        ("s", Err(Lost)),
    ] {
        assert_eq!(check(&voters(letters), &[NodeId::new(0)]), expected, "{letters}");
    }
}

#[test]
fn no_series_of_permitted_removals_takes_a_quorum() {
    for number in 0..3usize.pow(5) {
        let letters: String = (0..5).map(|digit| ['s', 'o', 'l'][number / 3usize.pow(digit) % 3]).collect();
        for len in 1..=5 {
            let mut group = voters(&letters[..len]);
            let count = |group: &[(_, ReplicaHealth)], of: &[ReplicaHealth]| {
                group.iter().filter(|it| of.contains(&it.1)).count()
            };
            let quorums = |group: &[_]| {
                [&[ReplicaHealth::Serving][..], &[ReplicaHealth::Serving, ReplicaHealth::Offline]]
                    .map(|of| count(group, of) > len / 2)
            };
            let before = quorums(&group);
            for at in 0..len {
                if check(&group, &[group[at].0]).is_ok() {
                    group[at].1 = ReplicaHealth::Lost;
                }
            }
            assert_eq!(quorums(&group), before, "{letters}");
            assert_eq!(condition(&group) == Condition::Available, before[0], "{letters}");
        }
    }
}

#[test]
fn a_node_can_have_two_voters_and_odd_sizes_are_no_panic() {
    let [one, two] = [1, 2].map(NodeId::new);
    let group = [one, one, two].map(|node| (node, ReplicaHealth::Serving));
    assert_eq!((check(&group, &[one]), check(&group, &[two])), (Err(Condition::QuorumLost), Ok(())));
    assert_eq!(condition(&[]), Condition::Lost);
    assert_eq!(condition(&voters(&"s".repeat(64))), Condition::Available);
    assert_eq!(condition(&voters(&"s".repeat(65))), Condition::QuorumLost);
}
