//! What clocks read from outside: NTP datagrams and ClockBound's shared page.

use synod_clock::UnixTime;
use synod_clock::interval::Page;
use synod_clock::ntp::{Client, ClientOptions, NtpTimestamp, Packet, SelectOptions};

/// Two bytes for the wait in milliseconds, one for flags, and a datagram.
const STEP: usize = 3 + Packet::LENGTH;
const START: UnixTime = UnixTime::from_secs(1_790_000_000);

/// Sends datagrams from two servers to an NTP client, each after a wait of up to 65 s. The flags make a datagram more
/// plausible, see `adjusted`. A packet has one encoding, a rejected answer changes nothing, and the monotonic reading
/// never goes back.
pub fn ntp_datagrams(data: &[u8]) {
    let options = ClientOptions {
        select: SelectOptions { agreeing: 1, ..SelectOptions::default() },
        ..ClientOptions::default()
    };
    let mut client = Client::new(options, 2, 0, START);
    let (mut local_ns, mut last) = (0_u64, UnixTime::MIN);
    for step in data.chunks(STEP) {
        let [high, low, flags, datagram @ ..] = step else { return };
        local_ns += u64::from(u16::from_be_bytes([*high, *low])) * 1_000_000;
        let mut cookies = [0; 2];
        while let Some((server, question)) = client.question(local_ns, local_ns + 7) {
            cookies[server] = Packet::parse(&question).expect("the client's own packet").transmit.to_bits();
        }
        let server = usize::from(flags & 1);
        let bytes = adjusted(datagram, *flags, cookies[server], client.discipline().free(local_ns));
        if let Ok(packet) = Packet::parse(&bytes) {
            assert_eq!(packet.encode(), bytes[..Packet::LENGTH], "a packet has two encodings");
        }
        let before = client.interval(local_ns);
        if client.answer(server, &bytes, local_ns).is_err() {
            assert_eq!(client.interval(local_ns), before, "a rejected answer changed the time");
        }
        let now = client.monotone(local_ns);
        assert!(now >= last && now >= client.reading(local_ns), "the monotonic reading went back");
        last = now;
        if let Some(interval) = client.interval(local_ns) {
            assert!(interval.earliest() <= interval.latest());
        }
    }
}

/// Depending on the flags, turns a datagram into a server's answer (4) to the pending question (2), with a time close to
/// the client's (8).
fn adjusted(datagram: &[u8], flags: u8, cookie: u64, now: UnixTime) -> Vec<u8> {
    let mut bytes = datagram.to_vec();
    if flags & 4 != 0
        && let Some(first) = bytes.first_mut()
    {
        *first = 0x24;
    }
    if bytes.len() == Packet::LENGTH && flags & 2 != 0 {
        bytes[24..32].copy_from_slice(&cookie.to_be_bytes());
    }
    if bytes.len() == Packet::LENGTH && flags & 8 != 0 {
        // At most eight seconds off. The fractions stay as they were.
        let stamp = NtpTimestamp::from_unix(now).to_bits().to_be_bytes();
        for at in [32, 40] {
            bytes[at..at + 4].copy_from_slice(&stamp[..4]);
            bytes[at + 3] = bytes[at + 3].wrapping_add(flags >> 5);
        }
    }
    bytes
}

/// Eight good answers from one server, then a kiss-o'-death packet.
pub fn ntp_datagrams_seeds() -> Vec<Vec<u8>> {
    let answer = |stratum: u8, code: &[u8; 4]| {
        let mut bytes = vec![0x24, stratum, 6, 0xec];
        bytes.extend([0, 0, 1, 0, 0, 0, 1, 0]);
        bytes.extend(code);
        bytes.extend([1; 32]);
        bytes
    };
    let step = |flags: u8, datagram: &[u8]| [&[8, 0, flags][..], datagram].concat();
    let good: Vec<u8> = (0..8).flat_map(|_| step(14, &answer(2, &[127, 0, 0, 1]))).collect();
    let kisses = [b"DENY", b"RATE", b"INIT"].map(|code| step(6, &answer(0, code)));
    kisses.iter().map(|kiss| [&good[..], kiss].concat()).chain([good.clone()]).collect()
}

/// Reads the current time from two clocks, then a page. The page's interval contains the wall-clock time, and only grows
/// as time passes.
pub fn clock_bound_page(data: &[u8]) {
    let Some((realtime, data)) = data.split_first_chunk() else { return };
    let Some((monotonic, data)) = data.split_first_chunk() else { return };
    let (realtime, monotonic_ns) =
        (UnixTime::from_nanos(i64::from_le_bytes(*realtime)), i64::from_le_bytes(*monotonic));
    let Ok(page) = Page::parse(data) else { return };
    let read = Page::read(|buffer| {
        let length = data.len().min(buffer.len());
        buffer[..length].copy_from_slice(&data[..length]);
        Some(length)
    });
    assert_eq!(read, Ok(page), "the same page is read differently");
    let at = |monotonic_ns| page.at(realtime, monotonic_ns).map(|(interval, _)| interval);
    let Ok(now) = at(monotonic_ns) else { return };
    assert!(now.contains(realtime));
    if let Ok(later) = at(monotonic_ns.saturating_add(1_000_000_000)) {
        assert_eq!(later.intersection(now), Some(now), "the interval shrank");
    }
}

/// A page of each version.
pub fn clock_bound_page_seeds() -> Vec<Vec<u8>> {
    [1_u16, 2]
        .map(|version| {
            let mut bytes = [2_000_000_000_i64, 2_000_000_000].map(i64::to_le_bytes).concat();
            bytes.extend(0x414d_5a4e_u32.to_ne_bytes());
            bytes.extend(0x4342_0200_u32.to_ne_bytes());
            bytes.extend(80_u32.to_ne_bytes());
            bytes.extend([version, 2].map(u16::to_ne_bytes).concat());
            bytes.extend([0, 0, 10, 0, 10_000_i64].map(i64::to_ne_bytes).concat());
            bytes.extend(if version == 2 { vec![0; 8] } else { vec![] });
            bytes.extend([1000_u32, 1, 1, 0].map(u32::to_ne_bytes).concat());
            bytes
        })
        .to_vec()
}
