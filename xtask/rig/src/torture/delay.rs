//! Holds back every packet of netfilter's queue 0. Not every kernel has netem.

use std::time::Duration;

use anyhow::Result;

/// Prints a line when it is ready, and runs until it is killed.
#[cfg(target_os = "linux")]
pub(crate) fn run(delay: Duration) -> Result<()> {
    use std::collections::VecDeque;
    use std::io::ErrorKind;
    use std::time::Instant;

    let (mut queue, mut held) = (nfq::Queue::open()?, VecDeque::new());
    queue.bind(0)?;
    // The packets stay in the kernel, and in one piece.
    queue.set_copy_range(0, 0)?;
    queue.set_recv_gso(0, true)?;
    queue.set_queue_max_len(0, 1 << 16)?;
    println!("ready");
    loop {
        queue.set_nonblocking(!held.is_empty());
        match queue.recv() {
            Ok(packet) => held.push_back((Instant::now() + delay, packet)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                std::thread::sleep(Duration::from_millis(2));
            }
            Err(error) => return Err(error.into()),
        }
        while held.front().is_some_and(|(due, _)| *due <= Instant::now()) {
            if let Some((_, mut packet)) = held.pop_front() {
                packet.set_verdict(nfq::Verdict::Accept);
                queue.verdict(packet)?;
            }
        }
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn run(_: Duration) -> Result<()> {
    anyhow::bail!("this needs Linux")
}
