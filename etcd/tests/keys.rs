//! Revisions, compaction and limits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod::{Protocol, Role};
use synod_etcd::Retention;
use synod_etcd::internal::{
    AlarmRequest, AlarmResponse, DeleteRangeRequest, Done, HashRequest, HashResponse, MemberId,
    MemberListRequest, MemberListResponse, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest,
};

use crate::support::{Connection, Members, Random, assert_refused, bytes, pass, put};

fn then(success: Vec<RequestOp>) -> TxnRequest {
    TxnRequest { success, ..TxnRequest::default() }
}

#[tokio::test(start_paused = true)]
async fn every_revision_reads_back_until_it_is_compacted_also_from_a_snapshot() {
    let (mut members, mut random) = (Members::one().await, Random(1));
    // The keys and values at each revision. Revisions count from 1.
    let (mut model, mut compacted) = (vec![BTreeMap::new(); 2], 1);
    for step in 0..300 {
        let (mut now, key, etcd) =
            (model[model.len() - 1].clone(), format!("k{}", random.below(8)), members.at(0));
        match random.below(20) {
            0 if compacted < model.len() - 1 => {
                compacted += 1 + random.below(model.len() - 1 - compacted);
                etcd.compact(compacted as i64, step % 2 == 0).await;
            }
            1 => {
                etcd.call::<Done>("Maintenance/Defragment", ()).await.unwrap();
                members.restart(0).await;
            }
            2..8 => {
                now.retain(|it: &String, _| !(key.as_str().."k6").contains(&it.as_str()));
                etcd.delete(&key, "k6").await;
            }
            _ => {
                etcd.put(&key, &step.to_string()).await;
                now.insert(key, step.to_string());
            }
        }
        if now != model[model.len() - 1] {
            model.push(now);
        }
        for revision in [compacted, compacted + random.below(model.len() - compacted), model.len() - 1] {
            let found = members.at(0).everything(revision as i64).await.unwrap().kvs;
            let expected = model[revision].iter().map(|(key, value)| (bytes(key), bytes(value)));
            assert!(
                found.into_iter().map(|it| (it.key, it.value)).eq(expected),
                "step {step}, revision {revision}"
            );
        }
    }
    assert_refused(members.at(0).everything(compacted as i64 - 1).await, "has been compacted");
    assert_refused(members.at(0).everything(model.len() as i64).await, "is a future revision");
}

#[tokio::test(start_paused = true)]
async fn a_compaction_frees_everything_in_bounded_steps_and_all_members_agree() {
    let members = Members::start(3, Protocol::Raft, |_| ()).await;
    let (etcd, empty) = (members.at(1), members.at(2).status().await.db_size);
    for batch in 0..20 {
        etcd.txn(then((0..128).map(|at| put(&format!("{batch}/{at}"), "value").into()).collect()))
            .await
            .unwrap();
    }
    let deleted = etcd.delete("\0", "\0").await;
    etcd.compact(deleted, false).await;
    let hash = async |at| {
        members.at(at).count().await;
        members
            .at(at)
            .call::<HashResponse>("Maintenance/HashKV", HashRequest { revision: 0 })
            .await
            .unwrap()
            .hash
    };
    let before = hash(0).await;
    pass(Duration::from_secs(2)).await;
    assert_eq!([hash(0).await, hash(1).await, hash(2).await], [before; 3]);
    etcd.put("a", "").await;
    assert_ne!(hash(1).await, before);
    etcd.delete("a", "").await;
    etcd.compact(etcd.put("b", "").await, true).await;
    assert_eq!(etcd.status().await.db_size, empty + 256 + 1);
}

#[tokio::test(start_paused = true)]
async fn a_full_quota_refuses_puts_until_a_compaction_frees_it() {
    let members = Members::start(1, Protocol::Raft, |it| it.quota_bytes = 10_000).await;
    let etcd = members.at(0);
    let alarms = async || {
        etcd.call::<AlarmResponse>("Maintenance/Alarm", AlarmRequest::default()).await.unwrap().alarms.len()
    };
    etcd.put("large", &"x".repeat(10_000)).await;
    assert_refused(etcd.try_put(put("a", "")).await, "database space exceeded");
    assert_eq!(alarms().await, 1);
    let delete = DeleteRangeRequest { key: bytes("large"), ..DeleteRangeRequest::default() };
    etcd.compact(etcd.txn(then(vec![delete.into()])).await.unwrap().header.unwrap().revision, true).await;
    assert_eq!((alarms().await, etcd.put("a", "").await), (0, 4));
}

#[tokio::test(start_paused = true)]
async fn the_leader_compacts_by_time_or_by_revisions() {
    for retention in [Retention::Period(Duration::from_secs(10)), Retention::Revisions(10)] {
        let members = Members::start(1, Protocol::Raft, |it| it.retention = Some(retention)).await;
        for _ in 0..30 {
            members.at(0).put("a", "").await;
            pass(Duration::from_secs(1)).await;
        }
        assert_eq!(members.at(0).everything(22).await.unwrap().count, 1);
        assert_refused(members.at(0).everything(15).await, "has been compacted");
    }
}

#[tokio::test(start_paused = true)]
async fn what_exceeds_a_limit_is_refused_and_changes_nothing() {
    let members = Members::one().await;
    let etcd = members.at(0);
    let revision = etcd.put("large", &"x".repeat(1_500_000)).await;
    assert_refused(etcd.try_put(put("a", &"x".repeat(1_600_000))).await, "request is too large");
    assert_refused(etcd.try_put(put("a", &"x".repeat(2_200_000))).await, "larger than max");
    let nested = |depth| (1..depth).fold(then(Vec::new()), |inner, _| then(vec![inner.into()]));
    assert!(etcd.txn(nested(32)).await.is_ok());
    assert_refused(etcd.txn(nested(33)).await, "nested 32 levels");
    assert_refused(etcd.txn(nested(60)).await, "recursion limit");
    let get: RequestOp = RangeRequest { key: bytes("large"), ..RangeRequest::default() }.into();
    assert_refused(etcd.txn(then(vec![get.clone(); 129])).await, "too many operations");
    assert_refused(etcd.txn(then(vec![then(vec![get.clone(); 64]).into(); 64])).await, "too many operations");
    // These two fail after their first operation has taken effect.
    assert_refused(
        etcd.txn(then([vec![put("a", "").into()], vec![get; 23]].concat())).await,
        "return or copy 32 MiB",
    );
    let delete = DeleteRangeRequest { key: bytes("a"), range_end: bytes("\0"), prev_kv: false };
    let keep = PutRequest { ignore_value: true, ..put("large", "") };
    assert_refused(etcd.txn(then(vec![delete.into(), keep.into()])).await, "key not found");
    let all = etcd.everything(0).await.unwrap();
    assert_eq!((all.header.unwrap().revision, all.count), (revision, 1));
}

#[tokio::test(start_paused = true)]
async fn a_local_read_sees_the_writes_through_its_member_and_needs_no_quorum() {
    let members = Members::start(3, Protocol::Raft, |_| ()).await;
    let at = (members.nodes.leader().await + 1) % 3;
    members.nodes.network(at).set_latency(Duration::from_millis(5));
    let local = RangeRequest { key: bytes("a"), serializable: true, ..RangeRequest::default() };
    let read = async || {
        members.at(at).call::<RangeResponse>("KV/Range", local.clone()).await.unwrap().kvs.remove(0).value
    };
    for value in ["1", "2", "3"] {
        members.at(at).put("a", value).await;
        assert_eq!(read().await, value);
    }
    members.nodes.network(at).isolate();
    assert_eq!(read().await, "3");
    assert_refused(members.at(at).everything(0).await, "etcdserver:");
}

#[tokio::test(start_paused = true)]
async fn a_removal_passes_the_safety_check_and_a_wiped_member_is_listed_once() {
    let mut members = Members::start(3, Protocol::Raft, |_| ()).await;
    members.crash(2);
    pass(Duration::from_secs(5)).await;
    let removed = members.at(0).call::<MemberListResponse>("Cluster/MemberRemove", MemberId { id: 2 }).await;
    assert!(removed.is_err(), "{removed:?}");
    members.nodes.wipe(2);
    members.restart(2).await;
    pass(Duration::from_secs(5)).await;
    let list = members
        .at(0)
        .call::<MemberListResponse>("Cluster/MemberList", MemberListRequest { linearizable: true });
    let listed: Vec<_> = list.await.unwrap().members.into_iter().map(|it| (it.id, it.name)).collect();
    assert_eq!(listed, [(1, "node-0".to_owned()), (2, "node-1".to_owned()), (4, "node-2".to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn roles_limit_what_a_client_may_do() {
    let members = Members::one().await;
    let reader = Connection::to(Arc::clone(&members.at(0).server), Role::ReadOnly).await;
    let writer = Connection::to(Arc::clone(&members.at(0).server), Role::Client).await;
    writer.put("a", "").await;
    assert_eq!(reader.count().await, 1);
    assert_refused(reader.try_put(put("b", "")).await, "permission denied");
    let raise = AlarmRequest { action: 1, member: 1, alarm: 1 };
    assert_refused(writer.call::<AlarmResponse>("Maintenance/Alarm", raise).await, "permission denied");
    assert_refused(
        writer.call::<Done>("Cluster/MemberRemove", MemberId { id: 1 }).await,
        "permission denied",
    );
    assert_refused(writer.call::<Done>("Auth/AuthEnable", ()).await, "permission denied");
}

#[tokio::test(start_paused = true)]
async fn a_short_request_cannot_copy_the_whole_state() {
    let (members, value) = (Members::one().await, "x".repeat(1_500_000));
    let mut copies = Vec::new();
    for key in (0..23).map(|it| it.to_string()) {
        members.at(0).put(&key, &value).await;
        copies.push(PutRequest { ignore_value: true, ..put(&key, "") }.into());
    }
    assert_refused(members.at(0).txn(then(copies)).await, "return or copy 32 MiB");
}
