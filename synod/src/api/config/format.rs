//! Serde support for `Config`. `Deserialize` isn't derived, because derived errors quote values, which may be secrets, and suggest no key. The
//! deserializer, such as TOML's, adds the position to each error.

use std::fmt;

use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::keys::{self, SECTIONS};
use super::settings::{Config, LeaderSettings};
use super::value::Value;

impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut config = Self::default();
        Entry { config: &mut config, key: "" }.deserialize(deserializer)?;
        Ok(config)
    }
}

impl Serialize for Config {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let duration = |duration| humantime::format_duration(duration).to_string();
        let limits = std::collections::BTreeMap::from([
            ("connections", self.limits.connections),
            ("handshakes", self.limits.handshakes),
            ("watchers", self.limits.watchers),
            ("queued_bytes", self.limits.queued_bytes),
            ("request_bytes", self.request_bytes),
        ]);
        let disk = Disk {
            reserve_bytes: self.disk.reserve_bytes,
            scrub_rate: self.disk.scrub_bytes_per_second,
            scrub_interval: duration(self.disk.scrub_interval),
        };
        let groups = Groups {
            zone: &self.groups.zone,
            max_replicas: self.groups.max_replicas,
            threads: self.groups.threads,
            snapshot_threads: self.groups.snapshot_threads,
            max_bytes_in_flight: self.groups.max_bytes_in_flight,
            max_log_bytes: self.groups.max_log_bytes,
            max_moves: self.groups.max_moves,
            replace_after: duration(self.groups.replace_after),
            use_node_protocol: self.groups.use_node_protocol,
        };
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("data", &self.data)?;
        map.serialize_entry("listen", &self.listen)?;
        map.serialize_entry("advertise", &self.advertise)?;
        map.serialize_entry("bootstrap", &self.bootstrap)?;
        map.serialize_entry("http", &self.http)?;
        map.serialize_entry("protocol", &self.protocol.to_string())?;
        map.serialize_entry("election_timeout", &duration(self.election_timeout))?;
        map.serialize_entry("heartbeat_interval", &duration(self.heartbeat_interval))?;
        map.serialize_entry("votes", &self.votes)?;
        map.serialize_entry("join_only", &self.join_only)?;
        map.serialize_entry("cluster_name", &self.cluster_name)?;
        map.serialize_entry("max_lock_ttl", &self.max_lock_ttl.map(duration))?;
        map.serialize_entry("allow_plaintext", &self.allow_plaintext)?;
        map.serialize_entry("tls", &self.tls)?;
        map.serialize_entry("limits", &limits)?;
        map.serialize_entry("disk", &disk)?;
        map.serialize_entry("groups", &groups)?;
        // Omit `[leader]` if it has only defaults, because earlier releases refuse that section.
        if self.leader != LeaderSettings::default() {
            map.serialize_entry("leader", &self.leader)?;
        }
        map.end()
    }
}

#[derive(Serialize)]
struct Disk {
    reserve_bytes: Option<u64>,
    scrub_rate: u64,
    scrub_interval: String,
}

#[derive(Serialize)]
struct Groups<'a> {
    zone: &'a str,
    max_replicas: usize,
    threads: usize,
    snapshot_threads: usize,
    max_bytes_in_flight: usize,
    max_log_bytes: u64,
    max_moves: usize,
    replace_after: String,
    use_node_protocol: bool,
}

/// Deserializes the name of an entry in the given section, and returns its full key, such as `tls.cert`.
struct Name(&'static str);

impl<'de> DeserializeSeed<'de> for Name {
    type Value = &'static str;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<&'static str, D::Error> {
        keys::find(self.0, &String::deserialize(deserializer)?).map_err(Error::custom)
    }
}

/// The value of a key or a section. The key of the whole configuration is empty.
struct Entry<'a> {
    config: &'a mut Config,
    key: &'static str,
}

impl Entry<'_> {
    fn set<E: Error>(self, value: Value) -> Result<(), E> {
        self.config.set(self.key, value).map_err(|problem| match self.key {
            "" => E::custom(problem),
            key => E::custom(format_args!("`{key}`: {problem}")),
        })
    }
}

impl<'de> DeserializeSeed<'de> for Entry<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Entry<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("settings of Synod")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        if !self.key.is_empty() && !SECTIONS.contains(&self.key) {
            return self.set(Value::Other);
        }
        if self.key == "tls" {
            self.config.enable_tls().map_err(Error::custom)?;
        }
        let mut seen = Vec::new();
        while let Some(key) = map.next_key_seed(Name(self.key))? {
            if seen.contains(&key) {
                return Err(Error::duplicate_field(key));
            }
            seen.push(key);
            map.next_value_seed(Entry { config: self.config, key })?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        match std::iter::from_fn(|| seq.next_element().transpose()).collect() {
            Ok(items) => self.set(Value::List(items)),
            // Discard the deserializer's error, which would quote the item. No key accepts `Other`, so `set` fails and names the expected type.
            Err(_) => self.set(Value::Other),
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        self.set(Value::Text(text.to_owned()))
    }

    fn visit_bool<E: Error>(self, flag: bool) -> Result<(), E> {
        self.set(Value::Bool(flag))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<(), E> {
        self.set(Value::Number(number))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<(), E> {
        self.visit_i128(number.into())
    }

    fn visit_i128<E: Error>(self, number: i128) -> Result<(), E> {
        self.set(number.try_into().map_or(Value::Other, Value::Number))
    }

    fn visit_u128<E: Error>(self, number: u128) -> Result<(), E> {
        self.set(number.try_into().map_or(Value::Other, Value::Number))
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        self.set(Value::Other)
    }

    /// `null` leaves the default.
    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_none<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        self.deserialize(deserializer)
    }
}
