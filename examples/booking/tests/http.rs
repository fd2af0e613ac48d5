//! The program, as the README runs it.

use std::net::SocketAddr;
use std::process::Stdio;

use anyhow::ensure;
use synod_kit::{Cluster, Piped, TIMEOUT, eventually, http};

/// The status and the body. Repeats the request while the service is unavailable.
fn request(address: SocketAddr, line: &str, body: &str) -> (u16, String) {
    let attempt = || {
        let response = http::request(address, line, body).unwrap();
        ensure!(response.status != 503, "{response:?}");
        Ok((response.status, response.body))
    };
    eventually(line, attempt).unwrap()
}

fn await_listening(mut server: Piped) -> Piped {
    assert!(server.receive(TIMEOUT).unwrap().starts_with("serving HTTP"), "the server didn't start");
    server
}

#[test]
fn a_sold_seat_stays_sold_when_all_processes_are_killed() {
    let nodes = Cluster::new(3).unwrap();
    let http = synod_kit::ports::reserve_many::<3>().unwrap();
    let serve = |at: usize| {
        let arguments =
            format!("data-{at} {} {} {}", http[at], nodes.address(at), nodes.addresses().join(","));
        let mut command = nodes.command(env!("CARGO_BIN_EXE_synod-booking"), &arguments);
        Piped::start(command.stderr(Stdio::null())).unwrap()
    };

    let servers = [0, 1, 2].map(serve).map(await_listening);
    assert_eq!(request(http[0], "POST /opera/open/100", "").0, 200);
    let (status, hold) = request(http[1], "POST /opera/seats/7/hold", "Ada");
    assert_eq!(status, 200);
    let confirm = format!("POST /opera/holds/{hold}/confirm");
    assert_eq!(request(http[2], &confirm, "").0, 200);

    drop(servers);
    let _servers = [0, 1, 2].map(serve).map(await_listening);
    assert_eq!(request(http[0], &confirm, "").0, 200);
    for (line, status) in [
        ("POST /opera/seats/7/hold", 409),
        ("POST /opera/seats/101/hold", 409),
        ("POST /opera/holds/0/confirm", 409),
        ("POST /opera/open/100", 409),
        ("POST /circus/seats/7/hold", 404),
        ("POST /opera/seats/8/hold", 200),
        ("GET /opera/reports", 200),
    ] {
        assert_eq!(request(http[1], line, "Grace").0, status, "{line}");
    }
}
