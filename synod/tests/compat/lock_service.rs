//! A client of locks against an imitation of a lock service of release 9fda05c, which speaks version 1 of the protocol (`src/net/rpc/compat.rs`).

use std::io;

use synod::testing::MemoryNetwork;
use synod::{Network as _, Remote, Stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// The positions of two requests.
const QUERY: u8 = 1;
const LOCKS: u8 = 11;
/// Cluster 1, without members.
const GREETING: &[u8] = &[1, 0];
/// `Done`, with the three bytes of a lock without holders.
const NO_HOLDERS: &[u8] = &[0, 3, 1, 2, 0];
/// `InDoubt`, without a reason.
const IN_DOUBT: &[u8] = &[5, 0];

async fn serve(mut stream: Box<dyn Stream>) -> io::Result<()> {
    let (mut hello, mut response) = ([0; 16], GREETING);
    stream.read_exact(&mut hello).await?;
    while hello.ends_with(&[1, 0]) {
        stream.write_u32_le(response.len().try_into().unwrap()).await?;
        stream.write_all(response).await?;
        let mut request = vec![0; stream.read_u32_le().await? as usize];
        stream.read_exact(&mut request).await?;
        response = match request[0] {
            QUERY => NO_HOLDERS,
            LOCKS => IN_DOUBT,
            other => return Err(io::Error::other(format!("unexpected request {other}"))),
        };
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_query_that_an_old_lock_service_cannot_read_goes_to_its_application() {
    let network = MemoryNetwork::new();
    let mut listener = network.listen("127.0.0.1:7001".parse().unwrap()).await.unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    let locks = Remote::connect_on(network.host(), ["127.0.0.1:7001"]).locks();
    assert_eq!(locks.holders("job").await, Ok(Vec::new()));
}
