//! Makes sure that only one state of a group serves.
//!
//! Each replica asks the voters for their checksums after the same entry, and judges only itself. It stalls if
//! a majority agrees on another state, or if no majority is possible and the leader has another state.
//!
//! A stalled replica is rebuilt only on evidence that it is wrong, and only once for each difference, because
//! one that returns comes from the program. A replica and the [unconfirmed copies](crate::storage::sources) of
//! its state are one witness, which is no evidence. Without a rebuild, the replica is *held* until its node
//! restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_service::internal::{Digest, check_request};
use synod_transport::ids::NodeId;
use tokio::time::{Instant, sleep, timeout};

use super::{LONGEST_PAUSE, Supervised};
use crate::base::message::ReplicaRequest;
use crate::base::quorum::is_majority;
use crate::base::retry::Retry;
use crate::net::rpc::{Request, Response, Rpc as _};
use crate::storage::outvoted::{Differences, rebuilt, verdict};
use crate::storage::sources::{ReplicaId, Source};

const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// How long a replica waits for the checksums of the others.
const PATIENCE: Duration = Duration::from_secs(3600);
/// A replica asks for an early comparison at most this often. A program that only checkpoints a database looks like one that writes.
const EARLY_INTERVAL: Duration = Duration::from_secs(60);

#[derive(PartialEq, Eq, Debug)]
enum Finding {
    Right,
    /// A majority has this checksum instead.
    Wrong(Digest),
    /// No majority is possible, and a voter has another state.
    Tie,
    Open,
}

/// How a replica has lost a comparison, and to which checksum.
enum Defeat {
    Outvoted(Digest),
    /// Nothing shows that the other state is the right one. The text says who has it.
    Overruled(Digest, &'static str),
}

/// The checksums of the replicas that have answered. `None` for one that abstains.
type Answers = BTreeMap<NodeId, Option<Digest>>;

/// Whether a state can be trusted, according to the other voters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Support {
    Confirmed,
    Unknown,
    Disputed,
}

impl Supervised {
    /// Returns once this checksum is dealt with, no verdict is possible, or there is something newer to do.
    pub(super) async fn compare(&self, own: &Digest) {
        match self.decide(own).await {
            None => {}
            Some(Defeat::Outvoted(majority)) => self.correct(own, &majority).await,
            Some(Defeat::Overruled(other, whose)) => {
                let (index, place) = (own.index(), place(&own.differing_tables(&other)));
                let why = format!("its state differed after entry {index}{place} from that of {whose}");
                match self.hold(index, &why).await {}
            }
        }
    }

    /// Rebuilds this replica, unless it was rebuilt for the same difference before.
    async fn correct(&self, own: &Digest, majority: &Digest) {
        let (place, group, index) = (place(&own.differing_tables(majority)), self.group(), own.index());
        let mut cause = self.differences(own, majority);
        if own.is_faulty() && !majority.is_faulty() {
            // A rebuild helps against damage every time.
            cause.clear();
        } else if self.was_rebuilt_for(&cause).await {
            let why = format!("this replica of group {group} differs from the majority{place} again");
            match self.hold(index, &why).await {}
        }
        self.condition.outvote(verdict(&format!("after entry {index}{place}")));
        self.rebuild(cause).await;
    }

    fn differences(&self, own: &Digest, other: &Digest) -> Differences {
        let (mut tables, key) = (own.differing_tables(other), self.key.map_or(0, |key| key.0));
        tables.extend(tables.is_empty().then(String::new));
        tables.into_iter().map(|table| (key, table)).collect()
    }

    async fn was_rebuilt_for(&self, cause: &Differences) -> bool {
        let earlier = self.supervisor.record.with(|it| rebuilt(it)).await.inspect_err(|error| {
            tracing::warn!(group = self.group(), %error, "cannot tell whether the replica was rebuilt before");
        });
        earlier.is_ok_and(|earlier| cause.is_subset(&earlier))
    }

    /// The checksum of a majority that has the same rows under other rowids, as after another program's `VACUUM`. Queries can see rowids, so
    /// that is worth one rebuild. If it returns, it comes from the order of the program's inserts.
    async fn renumbered(&self, own: &Digest, answers: &Answers, voters: &[NodeId]) -> Option<Digest> {
        let agreeing = |one: &Digest| {
            let agrees = |id: &NodeId| answers.get(id).and_then(|it| one.matches(it.as_ref()?)) == Some(true);
            Vec::from_iter(voters.iter().copied().filter(agrees))
        };
        let mut others = answers.values().flatten().filter(|it| !own.differing_tables(it).is_empty());
        let majority = others.find(|it| is_majority(agreeing(it).len(), voters.len()))?;
        let node = &self.supervisor.node;
        let is_evidence = node.versions.are_equal(&node.changes)
            && !self.was_rebuilt_for(&self.differences(own, majority)).await
            && self.are_independent(agreeing(majority)).await == Some(true);
        is_evidence.then(|| majority.clone())
    }

    /// Asks the voters until their answers decide. `None` if this replica goes on.
    async fn decide(&self, own: &Digest) -> Option<Defeat> {
        let (node, digests, index) = (&self.supervisor.node, self.condition.digests(), own.index());
        let (begun, mut pause, mut answers) = (Instant::now(), FIRST_PAUSE, Answers::new());
        loop {
            answers.insert(self.siblings.own, Some(own.clone()));
            let voters = self.siblings.voters();
            let missing = Vec::from_iter(voters.iter().copied().filter(|id| !answers.contains_key(id)));
            let mut is_final = missing.is_empty();
            let responses = self.siblings.ask(missing, ReplicaRequest::Checksum { index }).await;
            let is_skipped = responses.iter().any(|(_, it)| matches!(it, Response::Missed(_)));
            answers.extend(responses.into_iter().filter_map(read_checksum));
            let known = Vec::from_iter(voters.iter().filter_map(|id| answers.get(id)?.as_ref()));
            let silent = voters.iter().filter(|id| !answers.contains_key(id)).count();
            match judge(own, &known, silent, voters.len()) {
                Finding::Right => match self.renumbered(own, &answers, &voters).await {
                    Some(majority) => return Some(Defeat::Outvoted(majority)),
                    None => is_final |= self.confirm(own, &known, voters.len()),
                },
                // A snapshot has taken the deciding voter past this entry, so only a later comparison can decide.
                Finding::Open
                    if is_skipped && known.iter().any(|it| own.matches_content(it) == Some(false)) =>
                {
                    is_final = matches!(self.begin_comparison().await, Response::Done(_));
                }
                Finding::Open => {}
                // The log reports a difference from the leader.
                Finding::Tie if !digests.are_conclusive() => {}
                Finding::Wrong(_) if !digests.are_conclusive() => digests.report(index),
                // Programs with other types may hash the same state differently.
                finding if !node.versions.are_equal(&node.changes) => {
                    if finding != Finding::Tie {
                        digests.report(index);
                    }
                    self.compare_after_upgrade().await;
                    return None;
                }
                Finding::Wrong(other) => {
                    let agree = |id: &NodeId| {
                        answers.get(id).and_then(|it| other.matches_content(it.as_ref()?)) == Some(true)
                    };
                    match self.are_independent(voters.into_iter().filter(agree).collect()).await {
                        Some(true) => return Some(Defeat::Outvoted(other)),
                        Some(false) => return Some(Defeat::Overruled(other, "one replica and its copies")),
                        None => is_final = false,
                    }
                }
                Finding::Tie => {
                    if let Some(leader) = self.give_way(own, &answers).await {
                        return Some(Defeat::Overruled(leader, "the leader, and no majority agrees"));
                    }
                    // The leadership may move before the others have given way.
                    (is_final, answers) = (false, Answers::new());
                }
            }
            let due = Instant::now() + pause;
            while Instant::now() < due {
                if is_final || begun.elapsed() > PATIENCE || self.has_news() {
                    return None;
                }
                sleep(pause.min(self.tick())).await;
            }
            pause = LONGEST_PAUSE.min(pause * 2);
        }
    }

    /// Notes that a majority has this replica's state. Returns whether further answers don't matter.
    fn confirm(&self, own: &Digest, known: &[&Digest], voters: usize) -> bool {
        let sources = &self.supervisor.node.changes.sources;
        let count =
            |by: fn(&Digest, &Digest) -> _| known.iter().filter(|it| by(own, it) == Some(true)).count();
        if count(Digest::matches_content) == voters {
            sources.confirm(self.replica_id(), own.index());
        }
        // A list in another order than the leader's is still reported.
        let is_exact = is_majority(count(Digest::matches), voters);
        if is_exact {
            self.condition.digests().confirm(own.index());
        }
        // Only a copy needs the answers of all voters.
        is_exact && sources.get(self.replica_id()).is_none()
    }

    /// Abstains if the leader has another state, and then returns the leader's checksum.
    ///
    /// Two replicas may each take the other for the leader. So a replica abstains first, and then checks that
    /// the leader doesn't. That way, they can't both give way.
    async fn give_way(&self, own: &Digest, answers: &Answers) -> Option<Digest> {
        let leader = self.replica.handle.status().leader?;
        answers.get(&leader)?.as_ref().filter(|it| own.matches_content(it) == Some(false))?;
        self.condition.digests().set_abstains(true);
        let again = self.checksums(vec![leader], ReplicaRequest::Checksum { index: own.index() }).await;
        let standing = again.into_iter().find_map(|(_, digest)| digest);
        self.condition.digests().set_abstains(standing.is_some());
        standing
    }

    /// Asks for a comparison once all members run the same program. An idle group would have none until its next command.
    async fn compare_after_upgrade(&self) {
        let node = &self.supervisor.node;
        while !self.has_news() {
            if node.versions.are_equal(&node.changes)
                && matches!(self.begin_comparison().await, Response::Done(_))
            {
                return;
            }
            sleep(self.tick()).await;
        }
    }

    fn has_news(&self) -> bool {
        self.condition.is_wrong() || self.condition.is_suspect() || self.condition.digests().has_new()
    }

    pub(super) fn replica_id(&self) -> ReplicaId {
        (self.group(), self.siblings.own.get())
    }

    /// Whether at least two of these voters have reached their state independently. `None` if one doesn't answer.
    async fn are_independent(&self, voters: Vec<NodeId>) -> Option<bool> {
        let own = self.supervisor.node.changes.sources.get(self.replica_id());
        // A copy can't have caused the difference if this replica has sent it, or has the same sender's state from no earlier entry.
        let may_be_cause = |it: &Source| {
            it.member != self.siblings.own.get()
                && !own.is_some_and(|own| own.member == it.member && own.index >= it.index)
        };
        let (asked, mut sources) = (voters.len(), BTreeMap::new());
        for (id, response) in self.siblings.ask(voters, ReplicaRequest::Source).await {
            let Response::Done(reply) = response else { return None };
            let source: Option<Source> = minicbor_serde::from_slice(&reply).ok()?;
            sources.insert(id.get(), source.filter(may_be_cause).map(|it| it.member));
        }
        (sources.len() == asked).then(|| witnesses(&sources) > 1)
    }

    /// What the other voters say about the leader's state, in the first comparison after `committed`.
    pub(super) async fn support_for(&self, leader: NodeId, committed: u64) -> Support {
        let (begun, mut retry) = (Instant::now(), Retry::within(PATIENCE / 6));
        let newest = loop {
            let answers = self.checksums(vec![leader], ReplicaRequest::NewestChecksum).await;
            match answers.into_iter().find_map(|(_, digest)| digest) {
                Some(digest) if digest.index() > committed => break digest,
                _ if self.replica.handle.status().leader == Some(leader) && retry.pause().await => {}
                _ => return Support::Disputed,
            }
        };
        // A voter that takes much longer than the leader is down or stalled, and has no say.
        let (voters, mut retry) = (self.siblings.voters(), Retry::within(begun.elapsed() + self.tick() * 4));
        let others =
            Vec::from_iter(voters.iter().copied().filter(|id| ![leader, self.siblings.own].contains(id)));
        loop {
            let answers =
                self.checksums(others.clone(), ReplicaRequest::Checksum { index: newest.index() }).await;
            let those = |outcome| {
                let has_outcome = |it: &Option<Digest>| {
                    it.as_ref().and_then(|it| newest.matches_content(it)) == Some(outcome)
                };
                Vec::from_iter(answers.iter().filter(|(_, it)| has_outcome(it)).map(|(id, _)| *id))
            };
            let agreeing = [vec![leader], those(true)].concat();
            if is_majority(agreeing.len(), voters.len()) && self.are_independent(agreeing).await == Some(true)
            {
                return Support::Confirmed;
            }
            if answers.len() == others.len() || !retry.pause().await {
                return if those(false).is_empty() { Support::Unknown } else { Support::Disputed };
            }
        }
    }

    async fn checksums(&self, voters: Vec<NodeId>, request: ReplicaRequest) -> Vec<(NodeId, Option<Digest>)> {
        self.siblings.ask(voters, request).await.into_iter().filter_map(read_checksum).collect()
    }

    /// Lets the leader begin a comparison, because another program has written to the database. Returns whether it has begun.
    pub(super) async fn ask_for_comparison(&self) -> bool {
        if !self.replica.stored.may_compare_early(EARLY_INTERVAL) {
            return false;
        }
        self.condition.clear_suspicion();
        if self.begin_comparison().await.is_temporary() {
            self.condition.suspect();
            return false;
        }
        tracing::warn!(
            group = self.group(),
            "another program has written to the database; comparing the replicas"
        );
        self.replica.stored.note_early_comparison();
        true
    }

    /// Lets the leader write a comparison to the log.
    pub(super) async fn begin_comparison(&self) -> Response {
        let (status, limit) = (self.replica.handle.status(), self.supervisor.node.election_timeout * 4);
        let begin = async {
            match status.leader {
                Some(leader) if leader == status.id => {
                    match self.replica.handle.propose(check_request()).await {
                        Ok(reply) => Response::Done(reply),
                        Err(error) => Response::NotDone(error.to_string()),
                    }
                }
                leader => match leader.and_then(|id| self.siblings.get(id)) {
                    Some(leader) => leader.request(Request::Replica(ReplicaRequest::Compare)).await,
                    None => Response::NotDone("there is no leader".to_owned()),
                },
            }
        };
        timeout(limit, begin).await.unwrap_or_else(|_| Response::InDoubt("the leader is busy".to_owned()))
    }
}

/// One of the [`Answers`], unless the replica has no checksum.
fn read_checksum((id, response): (NodeId, Response)) -> Option<(NodeId, Option<Digest>)> {
    match response {
        Response::Done(reply) => Some((id, minicbor_serde::from_slice(&reply).ok())),
        Response::Refused(_) => Some((id, None)),
        _ => None,
    }
}

/// `known` are the checksums of some of the `voters`. The `silent` ones may still answer, and the rest abstain.
fn judge(own: &Digest, known: &[&Digest], silent: usize, voters: usize) -> Finding {
    let count = |one: &Digest| known.iter().filter(|other| one.matches_content(other) == Some(true)).count();
    if is_majority(count(own), voters) {
        return Finding::Right;
    }
    let mut others = known.iter().copied().filter(|other| own.matches_content(other) == Some(false));
    if let Some(majority) = others.clone().find(|other| is_majority(count(other), voters)) {
        return Finding::Wrong(majority.clone());
    }
    // A damaged database may still bring a majority, once it is rebuilt from its own log.
    let undecided = silent + known.iter().filter(|it| it.is_faulty()).count();
    let may_prevail = |it: &&Digest| is_majority(count(it) + undecided, voters);
    let is_tie = others.next().is_some() && !known.iter().any(may_prevail);
    if is_tie { Finding::Tie } else { Finding::Open }
}

/// Names these tables in a message, with a leading space.
fn place(tables: &BTreeSet<String>) -> String {
    Vec::from_iter(tables.iter().map(|table| format!(" in the table `{table}`"))).join(",")
}

/// Counts the origins of the states of some voters. Each voter is given with the member that it has copied, if any.
fn witnesses(sources: &BTreeMap<u64, Option<u64>>) -> usize {
    let origin = |(id, source): (&u64, &Option<u64>)| match source {
        Some(member) if sources.contains_key(member) => None,
        source => Some(source.unwrap_or(*id)),
    };
    BTreeSet::from_iter(sources.iter().filter_map(origin)).len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest((version, checksum): (u32, u32)) -> Digest {
        let state = serde_json::json!({ "checksum": checksum, "layouts": [] });
        serde_json::from_value(serde_json::json!({ "index": 9, "version": version, "state": state })).unwrap()
    }

    #[test]
    fn release_5_reads_a_checksum_with_tables() {
        #[derive(serde::Deserialize)]
        struct Released {
            checksum: u32,
        }
        let mut hasher = synod_service::internal::DumpHasher::default();
        hasher.end_table("tags");
        let bytes = minicbor_serde::to_vec(hasher.finish(false)).unwrap();
        assert_eq!(minicbor_serde::from_slice::<Released>(&bytes).unwrap().checksum, 0);
    }

    #[test]
    fn copies_of_one_state_are_one_witness() {
        for (sources, expected) in [
            ([None, None, Some(1)], 2),
            ([None, Some(1), Some(2)], 1),
            ([Some(9), Some(9), Some(1)], 1),
            ([None, Some(9), Some(1)], 2),
        ] {
            assert_eq!(witnesses(&(1..).zip(sources).collect()), expected, "{sources:?}");
        }
    }

    #[test]
    fn a_majority_of_comparable_checksums_decides_and_a_tie_needs_every_voter_that_could_end_it() {
        let (a, b, c, upgraded) = ((0, 1), (0, 2), (0, 3), (1, 2));
        for (known, voters, expected) in [
            (&[a][..], 1, Finding::Right),
            (&[a, a], 3, Finding::Right),
            (&[a, b, b], 3, Finding::Wrong(digest(b))),
            (&[b, b], 3, Finding::Wrong(digest(b))),
            (&[b], 1, Finding::Wrong(digest(b))),
            (&[a, b], 2, Finding::Tie),
            (&[a, b], 3, Finding::Open),
            (&[a, b, c], 3, Finding::Tie),
            (&[a, b, c, (0, 4)], 5, Finding::Tie),
            (&[a, b, b], 5, Finding::Open),
            (&[a, upgraded, upgraded], 3, Finding::Open),
        ] {
            let digests = Vec::from_iter(known.iter().copied().map(digest));
            assert_eq!(
                judge(&digest(a), &Vec::from_iter(&digests), voters - known.len(), voters),
                expected,
                "{known:?} of {voters}"
            );
        }
    }
}
