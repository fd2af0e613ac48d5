//! The random bits of the platform, and the wall clock of WebAssembly.
//!
//! On WebAssembly without an operating system, the standard library's clock panics, and `getrandom` compiles only with a backend. The feature
//! `js` asks JavaScript for both. Without it, both are errors, unless the program gives `getrandom` a custom backend.
#![allow(unexpected_cfgs, reason = "`getrandom_backend` belongs to `getrandom`")]

#[cfg(all(target_family = "wasm", target_os = "unknown"))]
pub(crate) use clock::now;
pub(crate) use random::fill;

#[cfg(all(target_family = "wasm", target_os = "unknown"))]
mod clock {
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
}

// The condition is that of the dependency in `Cargo.toml`.
#[cfg(any(not(all(target_family = "wasm", target_os = "unknown")), getrandom_backend = "custom"))]
mod random {
    use crate::random::RandomError;

    pub(crate) fn fill(bytes: &mut [u8]) -> Result<(), RandomError> {
        getrandom::fill(bytes).map_err(|_| RandomError::System)
    }
}

#[cfg(all(target_family = "wasm", target_os = "unknown", not(getrandom_backend = "custom")))]
mod random {
    #[cfg(feature = "js")]
    use wasm_bindgen::prelude::{JsValue, wasm_bindgen};

    use crate::random::RandomError;

    #[cfg(feature = "js")]
    #[wasm_bindgen]
    extern "C" {
        type Uint8Array;
        #[wasm_bindgen(constructor)]
        fn new(length: usize) -> Uint8Array;
        #[wasm_bindgen(js_namespace = ["Uint8Array", "prototype", "set"], js_name = call)]
        fn copy(to: &mut [u8], from: &Uint8Array);
        #[wasm_bindgen(js_namespace = ["globalThis", "crypto"], js_name = getRandomValues, catch)]
        fn get_random_values(array: &Uint8Array) -> Result<(), JsValue>;
    }

    /// Goes through an array of JavaScript, because `getRandomValues` refuses memory that threads share.
    #[cfg(feature = "js")]
    pub(crate) fn fill(bytes: &mut [u8]) -> Result<(), RandomError> {
        let array = Uint8Array::new(bytes.len());
        get_random_values(&array).map_err(|_| RandomError::System)?;
        copy(bytes, &array);
        Ok(())
    }

    #[cfg(not(feature = "js"))]
    pub(crate) fn fill(_: &mut [u8]) -> Result<(), RandomError> {
        Err(RandomError::Unsupported)
    }
}
