//! JSON Schemas of what serde writes.

use alloc::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::{Ksuid, Ulid, Uuid};
#[cfg(feature = "generators")]
use crate::{NodeId, layout::Id, layout::Layout};

/// The schemas are inlined, so layouts and other crates' types of the same name can't collide in `$defs`.
macro_rules! schema {
    ($type:ty $(where $parameter:ident: $bound:path)?, $name:literal, $schema:tt) => {
        impl<$($parameter: $bound)?> JsonSchema for $type {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                $name.into()
            }

            fn schema_id() -> Cow<'static, str> {
                core::any::type_name::<Self>().into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    };
}

schema!(Uuid, "Uuid", { "type": "string", "format": "uuid" });
schema!(Ulid, "Ulid", { "type": "string", "pattern": "^[0-7][0-9A-HJKMNP-TV-Za-hjkmnp-tv-z]{25}$" });
schema!(Ksuid, "Ksuid", { "type": "string", "pattern": "^[0-9A-Za][0-9A-Za-z]{26}$" });
#[cfg(feature = "generators")]
schema!(Id<L> where L: Layout, "Id", { "type": "string", "pattern": "^(0|[1-9][0-9]{0,19})$" });
#[cfg(feature = "generators")]
schema!(NodeId<L> where L: Layout, "NodeId", { "type": "integer", "minimum": 0, "maximum": Self::GREATEST });
