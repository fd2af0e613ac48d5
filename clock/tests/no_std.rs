//! Without the feature `std`, the crate needs only `core` and `alloc`.

use crate::shared::no_std_error;

#[synod_slow::slow]
#[test]
fn the_crate_compiles_without_the_standard_library() {
    assert_eq!(no_std_error("synod-clock-no-std", ""), None);
    assert_eq!(no_std_error("synod-clock-no-std-serde", "'ntp', 'serde', 'smear'"), None);
}

#[synod_slow::slow]
#[test]
fn the_check_finds_the_standard_library() {
    let said = no_std_error("synod-clock-with-std", "'std'").expect("the standard library was not found");
    assert!(said.contains("found duplicate lang item `panic_impl`"), "{said}");
}
