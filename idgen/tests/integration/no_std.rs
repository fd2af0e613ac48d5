//! Without the feature `std`, the crate needs only `core` and `alloc`.

use crate::shared::no_std_error;

#[synod_slow::slow]
#[test]
fn core_and_alloc_are_enough() {
    assert_eq!(no_std_error("bare", "'generators'"), None);
    assert_eq!(no_std_error("bare-serde", "'generators', 'serde'"), None);
}

#[synod_slow::slow]
#[test]
fn the_check_notices_the_standard_library() {
    let said = no_std_error("with-std", "'generators', 'std'").unwrap();
    assert!(said.contains("found duplicate lang item `panic_impl`"), "{said}");
}
