//! The wall clock of WebAssembly without an operating system, where that of the standard library panics.

use core::time::Duration;

use crate::random::RandomError;

#[cfg(feature = "js")]
#[wasm_bindgen::prelude::wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = Date, js_name = now)]
    fn date_now() -> f64;
}

#[cfg(feature = "js")]
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
pub(crate) fn now() -> Result<Duration, RandomError> {
    Ok(Duration::from_millis(date_now() as u64))
}

#[cfg(not(feature = "js"))]
pub(crate) fn now() -> Result<Duration, RandomError> {
    Err(RandomError::Unsupported)
}
