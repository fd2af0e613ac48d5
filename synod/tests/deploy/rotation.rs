//! The rotation of a secret, as the manual describes it.

use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use futures_util::future::{join_all, try_join_all};
use synod::{Authority, MemoryStorage, Registers, Remote, Role, Tls};
use synod_kit::until_async;

use super::{Sum, builder, soon};

const SECOND: Duration = Duration::from_secs(1);

/// Issues a client's certificate from a secret file into one file, which it replaces atomically.
fn certify(secret_file: &Path, client_file: &Path) {
    let (authority, day) = (Authority::from_secret_file(secret_file).unwrap(), 86_400 * SECOND);
    let issued = authority.issue("shop", Role::Client, &[], SystemTime::now() - day..SystemTime::now() + day);
    let (issued, new) = (issued.unwrap(), client_file.with_extension("new"));
    fs::write(&new, [issued.certificate_pem(), issued.key_pem(), authority.certificate_pem()].concat())
        .unwrap();
    fs::rename(new, client_file).unwrap();
}

#[synod_slow::slow]
#[tokio::test]
async fn a_rotation_ends_the_connections_of_the_old_secret_and_fails_no_other_call() {
    let files = tempfile::tempdir().unwrap();
    let [secret, stolen, shop_file] = ["secret", "stolen", "shop"].map(|it| files.path().join(it));
    let [old, new] = [(); 2].map(|()| Authority::new_secret().unwrap());
    [&secret, &stolen].into_iter().for_each(|path| fs::write(path, &old).unwrap());
    certify(&secret, &shop_file);
    let peers = synod_kit::ports::reserve_many::<3>().unwrap().map(|it| it.to_string());
    let tls = Tls::from_secret_file(&secret).unwrap();
    let start = |address| {
        // All nodes share one thread for their handshakes, and on a busy host those would cause an election.
        let node = builder(&MemoryStorage::new()).options(|it| it.consensus.election_timeout = 5 * SECOND);
        node.listen(address).tls(tls.clone()).bootstrap(&peers)
    };
    let nodes = soon(try_join_all(peers.iter().map(start))).await.unwrap();
    let shop_tls = Tls::from_pem_files(&shop_file, &shop_file, &shop_file).unwrap();
    let shop = Remote::connect_tls(shop_tls.clone(), &peers);
    let thief = Remote::connect_tls(Tls::from_secret_file(&stolen).unwrap(), &peers).client::<Sum>();
    thief.call(&1).await.unwrap();

    // A change of a register has no session, so it fails if its connection breaks.
    let (rounds, is_done) = (Cell::new(0), Cell::new(false));
    let registers = [shop.registers(), nodes[0].registers(), nodes[1].registers(), nodes[2].registers()];
    let load = join_all(registers.iter().zip(["a", "b", "c", "d"]).map(async |(registers, key)| {
        while !is_done.get() {
            let changed = registers.set(key, "value").await;
            assert_eq!(
                changed,
                Ok(()),
                "{key} after {} calls, in term {}",
                rounds.get(),
                nodes[0].status().term
            );
            rounds.set(rounds.get() + 1);
        }
    }));
    let await_calls = async || {
        let goal = rounds.get() + 40;
        until_async(async || rounds.get() >= goal).await;
    };
    let install = async |text: &str| {
        await_calls().await;
        fs::write(&secret, text).unwrap();
        assert!(tls.reload().is_ok());
    };
    let rotate = async {
        install(&format!("{old}\n{new}")).await;
        install(&format!("{new}\n{old}")).await;
        certify(&secret, &shop_file);
        shop_tls.reload().unwrap();
        thief.call(&1).await.unwrap();
        install(&new).await;
        certify(&secret, &shop_file);
        shop_tls.reload().unwrap();
        until_async(async || thief.call(&1).await.is_err()).await;
        await_calls().await;
        is_done.set(true);
    };
    tokio::join!(load, rotate);
}

#[synod_slow::slow]
#[tokio::test]
async fn a_rotation_ends_the_connections_of_the_old_secret_to_standalone_registers() {
    let files = tempfile::tempdir().unwrap();
    let [secret, stolen] = ["secret", "stolen"].map(|it| files.path().join(it));
    let [old, new] = [(); 2].map(|()| Authority::new_secret().unwrap());
    [&secret, &stolen].into_iter().for_each(|path| fs::write(path, &old).unwrap());
    let peers = synod_kit::ports::reserve_many::<2>().unwrap().map(|it| it.to_string());
    let tls = Tls::from_secret_file(&secret).unwrap();
    let open = |number: u64| {
        let directory = files.path().join(number.to_string());
        Registers::open_with(directory, number, [peers.join(",")], |tcp| tcp.tls = Some(tls.clone()))
    };
    let nodes = soon(try_join_all([open(1), open(2)])).await.unwrap();
    let thief = Remote::connect_tls(Tls::from_secret_file(&stolen).unwrap(), &peers).registers();
    let install = |text: &str| {
        fs::write(&secret, text).unwrap();
        assert!(tls.reload().is_ok());
    };
    for text in [format!("{old}\n{new}"), format!("{new}\n{old}")] {
        install(&text);
        thief.set("key", "stolen").await.unwrap();
    }
    install(&new);
    until_async(async || thief.get("key").await.is_err()).await;
    for node in &nodes {
        until_async(async || node.set("key", "kept").await.is_ok()).await;
        assert!(thief.set("key", "stolen").await.is_err());
        assert_eq!(node.get("key").await, Ok(Some("kept".into())));
    }
}
