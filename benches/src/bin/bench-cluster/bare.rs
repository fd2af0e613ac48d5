//! The limits of this machine: its disk and its loopback interface, without any system on top.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow};
use synod_benches::cluster::load::figures;
use synod_benches::figure::{Figure, Row};
use synod_kit::load::Sample;

use crate::workload::VALUE_BYTES;

const FILE_BYTES: usize = 16 << 20;

pub(crate) fn measure(directory: &Path, rounds: usize, time: Duration) -> Result<Vec<Figure>> {
    let (mut one, mut three, mut tcp) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..rounds {
        one.extend(appends(directory, 1, time)?);
        three.extend(appends(directory, 3, time)?);
        tcp.push(round_trips(time)?);
    }
    let rows = [
        ("append and fdatasync", one),
        ("append and fdatasync, each of three at once", three),
        ("TCP round trip between two threads", tcp),
    ];
    Ok(rows
        .iter()
        .flat_map(|(name, samples)| figures(&Row::new("bare", *name), "throughput", samples))
        .collect())
}

/// A file whose blocks are already written, so that a sync changes no metadata.
pub(crate) fn preallocated(directory: &Path, bytes: usize) -> io::Result<File> {
    let mut file = tempfile::tempfile_in(directory)?;
    (0..bytes / 4096).try_for_each(|_| file.write_all(&[0; 4096]))?;
    file.sync_all().map(|()| file)
}

fn appends(directory: &Path, writers: usize, time: Duration) -> Result<Vec<Sample>> {
    let append = |file: &File| {
        let mut offset = 0;
        Sample::of(time, || {
            file.write_all_at(&[1; VALUE_BYTES], offset as u64)?;
            offset = (offset + VALUE_BYTES) % FILE_BYTES;
            Ok(file.sync_data()?)
        })
    };
    let files = (0..writers).map(|_| preallocated(directory, FILE_BYTES)).collect::<io::Result<Vec<_>>>()?;
    std::thread::scope(|scope| {
        let threads: Vec<_> = files.iter().map(|file| scope.spawn(|| append(file))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| anyhow!("a writer has panicked"))?)
            .collect()
    })
}

pub(crate) fn connected_pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    let (server, _) = listener.accept()?;
    client.set_nodelay(true).and_then(|()| server.set_nodelay(true))?;
    Ok((client, server))
}

fn round_trips(time: Duration) -> Result<Sample> {
    let (mut client, server) = connected_pair()?;
    let echo = std::thread::spawn(move || {
        let mut buffer = [0; VALUE_BYTES];
        loop {
            match (&server).read(&mut buffer)? {
                0 => return io::Result::Ok(()),
                len => (&server).write_all(buffer.split_at(len).0)?,
            }
        }
    });
    let mut buffer = [1; VALUE_BYTES];
    let sample =
        Sample::of(time, || Ok(client.write_all(&buffer).and_then(|()| client.read_exact(&mut buffer))?));
    drop(client);
    echo.join().map_err(|_| anyhow!("the echo has panicked"))??;
    sample
}
