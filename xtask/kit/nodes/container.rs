//! Runs a test in a container with six small file systems, `/dev/shm/0` to `/dev/shm/5`, and without a
//! writable directory for temporary files.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use synod_kit::output;

/// Tells a test that it runs in the container.
const INSIDE: &str = "SYNOD_TEST_CONTAINER";
const MOUNTS: &str = "for it in /tmp /var/tmp; do mount -t tmpfs -o ro tmpfs $it; done
    mount -t tmpfs tmpfs /dev/shm
    for it in 0 1 2 3 4 5; do mkdir /dev/shm/$it; mount -t tmpfs -o size=64m tmpfs /dev/shm/$it; done
    cd /tmp";

/// Outside the container, this runs the current test in it and returns false.
pub(crate) fn is_inside() -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let (mut unshare, test) = (Command::new("unshare"), std::thread::current().name().unwrap().to_owned());
    // The program is opened first, because a mount may hide it.
    let run = format!("exec 3< \"$0\"; {MOUNTS}; exec /proc/self/fd/3 --exact \"$1\"");
    unshare.args(["--user", "--map-root-user", "--mount", "sh", "-ec", &run]);
    unshare.arg(std::env::current_exe().unwrap()).arg(test);
    let report = output(unshare.env(INSIDE, "1").env_remove("TMPDIR").env_remove("SQLITE_TMPDIR")).unwrap();
    assert!(report.contains("1 passed"), "{report}");
    false
}

pub(crate) fn take_each_byte(ballast: &Path) {
    let mut ballast = File::options().create(true).append(true).open(ballast).unwrap();
    std::io::copy(&mut std::io::repeat(1), &mut ballast).unwrap_err();
}
