//! The services Lock and Election through the JSON gateway, contending with etcdctl.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use synod_etcd_check::process::eventually;
use synod_kit::Process;

use super::commands::{Shell, ensure_waiting, field, interrupt, refused, wait_for};

// Names and values in Base64.
const MIXED: &str = "bWl4ZWQ=";
const CHAIR: &str = "Y2hhaXI=";
const CURL: &str = "Y3VybA==";
const AGAIN: &str = "YWdhaW4=";
const ETCDCTL: &str = "ZXRjZGN0bA==";

pub(super) fn lock(shell: &mut Shell<'_>) -> Result<()> {
    let request = json!({ "name": MIXED, "lease": grant(shell)? });
    let held = shell.cluster.post(0, "/v3/lock/lock", &request)?;
    let mut etcdctl = shell.start("mixed-etcdctl", 1, "lock mixed")?;
    shell.wait_for_contenders("mixed", 2)?;

    // A caller that gives up must leave the queue, although its lease lives on.
    let request_of_quitter = json!({ "name": MIXED, "lease": grant(shell)? });
    let quitter = shell.start_curl("mixed-quitter", 2, "/v3/lock/lock", &request_of_quitter)?;
    shell.wait_for_contenders("mixed", 3)?;
    drop(quitter);
    shell.wait_for_contenders("mixed", 2)?;

    ensure_waiting(&mut etcdctl, "mixed")?;
    shell.cluster.post(2, "/v3/lock/unlock", &json!({ "key": field(&held, "/key")? }))?;
    wait_for(&etcdctl, "mixed/")?;
    let curl = shell.start_curl("mixed-curl", 2, "/v3/lock/lock", &request)?;
    let held_again = succeed(shell, "mixed", etcdctl, curl)?;
    ensure!(field(&held_again, "/key")? == field(&held, "/key")?, "the same lease has got {held_again}");
    shell.cluster.post(0, "/v3/lease/revoke", &json!({ "ID": field(&request, "/lease")? }))?;
    shell.wait_for_contenders("mixed", 0)
}

pub(super) fn election(shell: &mut Shell<'_>) -> Result<()> {
    let post =
        |method: &str, request: &Value| shell.cluster.post(1, &format!("/v3/election/{method}"), request);
    let name = json!({ "name": CHAIR });
    refused(post("leader", &name), "election: no leader")?;
    let campaign = json!({ "name": CHAIR, "lease": grant(shell)?, "value": CURL });
    let leader = field(&post("campaign", &campaign)?, "/leader")?.clone();
    let observer = shell.start_curl("chair-observer", 0, "/v3/election/observe", &name)?;
    expect_observed(&observer, &[CURL])?;

    let mut etcdctl = shell.start("chair-etcdctl", 2, "elect chair etcdctl")?;
    shell.wait_for_contenders("chair", 2)?;
    let proclaim = json!({ "leader": leader, "value": AGAIN });
    post("proclaim", &proclaim)?;
    expect_observed(&observer, &[CURL, AGAIN])?;
    ensure_waiting(&mut etcdctl, "chair")?;
    post("resign", &json!({ "leader": leader }))?;
    wait_for(&etcdctl, "etcdctl")?;
    refused(post("proclaim", &proclaim), "election: not leader")?;
    let current = post("leader", &name)?;
    ensure!(field(&current, "/kv/value")? == ETCDCTL, "the leader is {current}");

    let curl = shell.start_curl("chair-curl", 1, "/v3/election/campaign", &campaign)?;
    field(&succeed(shell, "chair", etcdctl, curl)?, "/leader/key")?;
    expect_observed(&observer, &[CURL, AGAIN, ETCDCTL, CURL])
}

fn grant(shell: &Shell<'_>) -> Result<Value> {
    Ok(field(&shell.cluster.post(0, "/v3/lease/grant", &json!({ "TTL": 600 }))?, "/ID")?.clone())
}

/// curl must get its response only after etcdctl has made way.
fn succeed(shell: &Shell<'_>, name: &str, etcdctl: Process, mut curl: Process) -> Result<Value> {
    shell.wait_for_contenders(name, 2)?;
    // A wrong response would need a moment to arrive.
    std::thread::sleep(std::time::Duration::from_millis(300));
    curl.ensure_running()?;
    interrupt(etcdctl)?;
    curl.finish()?;
    Ok(serde_json::from_str(&curl.printed()?)?)
}

fn expect_observed(observer: &Process, expected: &[&str]) -> Result<()> {
    eventually("the observer", || {
        let value = |line| Ok(field(&serde_json::from_str(line)?, "/result/kv/value")?.clone());
        let printed = observer.printed()?;
        let values = printed.lines().map(value).collect::<Result<Vec<_>>>()?;
        ensure!(values == expected, "it has seen {values:?} instead of {expected:?}");
        Ok(())
    })
}
