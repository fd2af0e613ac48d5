//! Values of each type, from its whole range and in no order.

use synod_clock::smear::TaiTime;
use synod_clock::{NodeTimestamp, SqlTimestamp, Timestamp, UnixTime};
use synod_idgen::random::{Random as _, SeededRandom};
use synod_idgen::{Ksuid, SnowflakeId, Ulid, Uuid};

pub(crate) trait Value: Copy + Ord + std::fmt::Debug + Send + Sync + Unpin + 'static {
    fn of(bits: u128) -> Self;

    fn many() -> Vec<Self> {
        let random = SeededRandom::new(45);
        (0..998).map(|_| random.next_u128().unwrap()).chain([0, u128::MAX]).map(Self::of).collect()
    }

    fn sorted() -> Vec<Self> {
        let mut values = Self::many();
        values.sort();
        values
    }
}

macro_rules! values {
    ($($type:ty: $of:expr;)*) => {$(
        impl Value for $type {
            fn of(bits: u128) -> Self {
                $of(bits)
            }
        }
    )*};
}

values! {
    Uuid: Uuid::from_u128;
    Ulid: Ulid::from_u128;
    Ksuid: |bits| Ksuid::from_parts(bits as u32, bits);
    SnowflakeId: |bits| SnowflakeId::from_u64(bits as u64 >> 1).unwrap();
    UnixTime: |bits| UnixTime::from_nanos(bits as i64);
    SqlTimestamp: |bits| UnixTime::from_nanos(bits as i64 / 1000 * 1000).into();
    TaiTime: |bits| TaiTime::from_nanos(bits as i64);
    Timestamp: |bits| Timestamp::from_u64(bits as u64);
    // Many share their stamp, so that the node decides.
    NodeTimestamp: |bits| NodeTimestamp::new(Timestamp::from_u64((bits as u64) << 60), (bits >> 64) as u64);
}
