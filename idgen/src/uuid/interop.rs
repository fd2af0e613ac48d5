//! Conversions between our UUIDs and those of the crate `uuid`.

use super::Uuid;

impl From<::uuid::Uuid> for Uuid {
    #[inline]
    fn from(id: ::uuid::Uuid) -> Self {
        Self::from_bytes(id.into_bytes())
    }
}

impl From<Uuid> for ::uuid::Uuid {
    #[inline]
    fn from(id: Uuid) -> Self {
        Self::from_bytes(id.to_bytes())
    }
}
