use std::fmt;

use bytes::Bytes;
use synod_membership::gossip::{Change, Entry, Member, News, State};
use synod_udp::Mismatch;

/// What has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A member has joined, failed, returned, left or changed.
    Member(Change, Member),
    /// A member that has failed or left long ago is no longer in the list.
    Forgotten(u64),
    /// Another member has set a value.
    Value(Entry),
    /// The health of this instance has changed, from 0 (good) to 8. It gets worse when others don't answer or when the process
    /// was paused. What this instance says about others is less certain then.
    Health(u32),
    /// Another process uses the id of this one, which has therefore stopped taking part. Start it again with another id. The two
    /// notice each other after several periods.
    Replaced,
    /// So many events were waiting that this number of them was dropped. [`Members::list`](crate::Members::list) is up to date.
    Missed(u64),
    /// Another member has deleted this key, or it was evicted because several members had added too many keys concurrently.
    Deleted(Bytes),
    /// An instance with other keys or another group name has contacted this one, or was contacted by it. Both keep running, but apart.
    /// An instance that only has encryption turned off is reported too, but stays a member.
    Mismatch(Mismatch),
}

impl Event {
    /// `None` for the answers to commands, which go to those who gave them.
    pub(crate) fn from_news(news: News) -> Option<Self> {
        Some(match news {
            News::Member(change, member) => Self::Member(change, member),
            News::Value(entry) if entry.is_deleted() => Self::Deleted(entry.key),
            News::Value(entry) => Self::Value(entry),
            News::Health(health) => Self::Health(health),
            News::Replaced => Self::Replaced,
            News::Forgotten(id) => Self::Forgotten(id.get()),
            News::Done | News::Rejected(_) => return None,
        })
    }
}

/// One line for a log.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(_, it) => {
                let name =
                    if it.name.is_empty() { it.id.to_string() } else { it.name.escape_debug().to_string() };
                let verb = if it.state == State::Left { "has" } else { "is" };
                write!(f, "member {name} at {} {verb} {}", it.address, it.state)
            }
            Self::Forgotten(id) => write!(f, "member {id} is forgotten"),
            Self::Value(entry) => write!(f, "{} was set", entry.key.escape_ascii()),
            Self::Health(health) => write!(f, "this member's health is {health}, where 0 is good"),
            Self::Replaced => f.write_str("another process uses this member's id; start it with another one"),
            Self::Missed(count) => write!(f, "{count} events were dropped"),
            Self::Deleted(key) => write!(f, "{} was deleted", key.escape_ascii()),
            Self::Mismatch(mismatch) => mismatch.fmt(f),
        }
    }
}
