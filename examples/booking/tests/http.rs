//! The program, as the README runs it.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// The status and the body. Repeats the request while the service is unavailable.
fn request(address: SocketAddr, line: &str, body: &str) -> (u16, String) {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let (mut stream, mut response) = (TcpStream::connect(address).unwrap(), String::new());
        write!(stream, "{line} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        stream.read_to_string(&mut response).unwrap();
        let status = response[9..12].parse().unwrap();
        if status != 503 {
            return (status, response.split_once("\r\n\r\n").unwrap().1.to_owned());
        }
        assert!(Instant::now() < deadline, "{line}: {response}");
    }
}

fn await_listening(mut server: Server) -> Server {
    let mut line = String::new();
    BufReader::new(server.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    assert!(line.starts_with("serving HTTP"), "the server didn't start");
    server
}

#[test]
fn a_sold_seat_stays_sold_when_all_processes_are_killed() {
    let data = tempfile::tempdir().unwrap();
    let http = synod_kit::ports::reserve_many::<3>().unwrap();
    let nodes = synod_kit::ports::reserve_many::<3>().unwrap().map(|it| it.to_string());
    let serve = |at: usize| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_synod-booking"));
        command.arg(data.path().join(at.to_string())).args([
            &http[at].to_string(),
            &nodes[at],
            &nodes.join(","),
        ]);
        Server(command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap())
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
