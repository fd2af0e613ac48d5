//! The attribute that moves a test to the second tier.

use proc_macro::{TokenStream, TokenTree};

/// Moves a test to the second tier, `cargo xtask check AREA`. It stands above `#[test]` or `#[tokio::test]`.
///
/// With the feature `run`, it changes nothing. Otherwise the test becomes a function that nobody calls. So `cargo test` still checks its
/// types, but generates no code for it, which often takes longer than running it.
#[proc_macro_attribute]
pub fn slow(_: TokenStream, test: TokenStream) -> TokenStream {
    if cfg!(feature = "run") {
        return test;
    }
    let allow = "#[allow(dead_code, clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]";
    // An attribute is a `#` and a group, so the function begins at the first keyword.
    let function = test.into_iter().skip_while(|token| !matches!(token, TokenTree::Ident(_)));
    allow.parse::<TokenStream>().into_iter().flatten().chain(function).collect()
}
