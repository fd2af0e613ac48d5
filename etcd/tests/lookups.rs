//! Linearizable reads of single keys, which the server answers in batches.

use futures_util::future::join_all;
use synod_etcd::internal::{RangeRequest, RangeResponse};

use crate::support::{Members, PROTOCOLS, bytes};

#[tokio::test(start_paused = true)]
async fn concurrent_lookups_share_reads_and_get_their_own_keys() {
    for protocol in PROTOCOLS {
        let members = Members::start(3, protocol, |_| ()).await;
        // Short keys are stored differently from long ones.
        let keys = Vec::from_iter((1..=100).map(|length| "k".repeat(length)));
        join_all(keys.iter().map(|key| members.at(0).put(key, key))).await;
        let reads = || members.nodes.node(1).handle().watch().borrow().counters.linearizable_reads;
        let before = reads();
        let requests = keys.iter().map(|key| RangeRequest { key: bytes(key), ..RangeRequest::default() });
        let responses =
            join_all(requests.map(|it| members.at(1).call::<RangeResponse>("KV/Range", it))).await;
        let values = Vec::from_iter(responses.into_iter().flat_map(|it| it.unwrap().kvs).map(|kv| kv.value));
        assert_eq!(values, keys);
        assert!((1..=10).contains(&(reads() - before)), "{} reads", reads() - before);
    }
}
