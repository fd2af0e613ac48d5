//! The messages of etcd 3.5, in Protocol Buffers and in the JSON of its gateway. The macros derive both from one definition, so the build
//! needs no `protoc`.

#![allow(missing_docs, reason = "etcd's API reference describes the messages")]

/// Defines messages whose fields are written as `name: Type = number,`. An enum is an `i32` in Rust, and is written as `enum Type`.
macro_rules! messages {
    ($($(#[$doc:meta])* $name:ident { $($fields:tt)* })*) => {
        $(message!([$(#[$doc])* $name] [] $($fields)*);)*
    };
}

/// Moves one field after the other to the list in brackets, with its attribute for prost and the names of its enum values.
macro_rules! message {
    ($head:tt [$($done:tt)*] $field:ident: Bytes = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field ::bytes::Bytes, [bytes = "bytes", tag($tag)] &[])] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: Vec<Bytes> = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field Vec<::bytes::Bytes>, [bytes = "bytes", repeated, tag($tag)] &[])] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: String = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field String, [string, tag($tag)] &[])] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: Vec<String> = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field Vec<String>, [string, repeated, tag($tag)] &[])] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: bool = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field bool, [bool, tag($tag)] &[])] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: i64 = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field i64, [int64, tag($tag)] &[])] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: u64 = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field u64, [uint64, tag($tag)] &[])] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: u32 = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field u32, [uint32, tag($tag)] &[])] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: enum $type:ident = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field i32, [int32, tag($tag)] $type::NAMES)] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: Vec<enum $type:ident> = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field Vec<i32>, [int32, repeated, tag($tag)] $type::NAMES)] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: Option<$type:ident> = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field Option<$type>, [message, optional, tag($tag)] &[])] $($rest)*);
    };
    ($head:tt [$($done:tt)*] $field:ident: Vec<$type:ident> = $tag:tt, $($rest:tt)*) => {
        message!($head [$($done)* ($field Vec<$type>, [message, repeated, tag($tag)] &[])] $($rest)*);
    };
    ([$(#[$doc:meta])* $name:ident] [$(($field:ident $type:ty, [$($prost:tt)*] $names:expr))*]) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, ::prost::Message)]
        pub struct $name {
            $(#[prost($($prost)*)] pub $field: $type,)*
        }

        #[allow(unused_mut, unused_variables, reason = "some messages have no fields")]
        impl $crate::wire::json::Json for $name {
            fn to_json(&self, _: &[&str]) -> ::serde_json::Value {
                let mut object = $crate::wire::json::Object::default();
                $(object.put(stringify!($field), &self.$field, $names);)*
                object.into()
            }

            fn from_json(value: ::serde_json::Value, _: &[&str]) -> Result<Self, String> {
                let mut object = $crate::wire::json::Object::try_from(value)?;
                Ok(Self { $($field: object.take(stringify!($field), $names)?,)* })
            }
        }
    };
}

/// Defines a message that consists of one `oneof`, and the enum for that.
macro_rules! oneof {
    ($(#[$doc:meta])* $name:ident($kind:ident) { $($field:ident: $variant:ident($type:ident) = $tag:tt,)* }) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, ::prost::Message)]
        pub struct $name {
            #[prost(oneof($kind), tags($($tag),*))]
            pub kind: Option<$kind>,
        }

        #[derive(Clone, PartialEq, ::prost::Oneof)]
        pub enum $kind {
            $(#[prost(message, tag($tag))] $variant($type),)*
        }

        $(impl From<$type> for $name {
            fn from(message: $type) -> Self {
                Self { kind: Some($kind::$variant(message)) }
            }
        })*

        impl $crate::wire::json::Json for $name {
            fn to_json(&self, _: &[&str]) -> ::serde_json::Value {
                match &self.kind {
                    $(Some($kind::$variant(it)) => ::serde_json::json!({ stringify!($field): it.to_json(&[]) }),)*
                    None => ::serde_json::json!({}),
                }
            }

            fn from_json(value: ::serde_json::Value, _: &[&str]) -> Result<Self, String> {
                let mut object = $crate::wire::json::Object::try_from(value)?;
                let kinds = [$(object.take::<Option<$type>>(stringify!($field), &[])?.map($kind::$variant)),*];
                $crate::wire::json::at_most_one(kinds).map(|kind| Self { kind })
            }
        }
    };
}

/// Defines enums whose values count from zero, each with its name in JSON.
macro_rules! enums {
    ($($name:ident { $($variant:ident = $text:literal,)* })*) => {$(
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $name {
            $($variant,)*
        }

        impl $name {
            const NAMES: &[&str] = &[$($text),*];

            pub fn from_number(number: i32) -> Option<Self> {
                [$(Self::$variant),*].into_iter().find(|it| *it as i32 == number)
            }
        }
    )*};
}

pub(crate) mod auth;
pub(crate) mod cluster;
pub(crate) mod json;
pub(crate) mod kv;
pub(crate) mod lease;
pub mod log;
pub(crate) mod recipes;
pub(crate) mod watch;
