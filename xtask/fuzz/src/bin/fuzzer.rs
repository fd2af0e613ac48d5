//! libFuzzer with the target that the environment variable `FUZZ_TARGET` names.
#![no_main]
#![allow(clippy::expect_used, reason = "libFuzzer owns `main`, so there is nobody to return an error to")]

use std::sync::LazyLock;

use synod_fuzz::Target;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET names a target");
    synod_fuzz::target(&name).expect("the target exists")
});

libfuzzer_sys::fuzz_target!(|data: &[u8]| (TARGET.run)(data));
