//! The retry policy of all clients. It is in `synod-locks`, the lowest crate that runs it on tokio's clock.

pub(crate) use synod_locks::internal::{DEFAULT_TIMEOUT, Retry};
