//! A committed entry is durable on a majority of servers (figure 2: "stored on a majority of servers", where "stored" means
//! that it survives a crash). TLA+: `CommittedIsDurable`.

use synod_transport::ids::Position;

/// Checks an entry that has just been committed. `holders` is the number of members that would still have it after a crash.
///
/// # Errors
/// When that is not a majority.
pub fn committed_is_durable(entry: Position, holders: usize, members: usize) -> Result<(), String> {
    if 2 * holders > members {
        Ok(())
    } else {
        Err(format!("{entry:?} is committed but durable on only {holders} of {members} nodes"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_members_are_not_enough() {
        let entry = Position::new(1, 1);
        assert!(committed_is_durable(entry, 2, 3).is_ok());
        assert!(committed_is_durable(entry, 2, 4).is_err());
    }
}
