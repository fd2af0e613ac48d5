//! Ten common tasks, each with our crates and with a popular one. Both programs must work, and ours must not be longer.

/// Lines, and names and literals. The first line only says what to install.
fn length(program: &str) -> (usize, usize) {
    let lines = program.lines().skip(1);
    let words = lines.clone().flat_map(|line| line.split(|it: char| !it.is_alphanumeric() && it != '_'));
    (lines.count(), words.filter(|word| !word.is_empty()).count())
}

macro_rules! program {
    ($task:ident, $side:ident) => {
        mod $side {
            include!(concat!("../tasks/", stringify!($task), "/", stringify!($side), ".rs"));
            pub(super) const TEXT: &str =
                include_str!(concat!("../tasks/", stringify!($task), "/", stringify!($side), ".rs"));

            #[test]
            fn works() -> Result<(), Box<dyn std::error::Error>> {
                main()
            }
        }
    };
}

macro_rules! tasks {
    ($($task:ident),*) => {$(
        mod $task {
            program!($task, ours);
            program!($task, theirs);

            #[test]
            fn ours_is_not_longer() {
                let (ours, theirs) = (super::length(ours::TEXT), super::length(theirs::TEXT));
                assert!(ours.0 <= theirs.0 && ours.1 <= theirs.1, "{ours:?} against {theirs:?}");
            }
        }
    )*};
}

tasks!(uuid_v4, uuid_v7, parse_uuid, ordered_ulids, time_of_ulid, ksuid, snowflake);
tasks!(hybrid_stamp, receive_stamp, vector_clock);
