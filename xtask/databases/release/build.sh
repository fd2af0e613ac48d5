#!/usr/bin/env bash
# Usage: build.sh COMMIT
# Prints the path of `client.rs`, compiled against that release from the git history. The program is cached in the user's data directory.
set -euo pipefail
cd "$(dirname "$0")/../../.."
release=$1 source=$PWD/xtask/databases/release/client.rs
cache=${XDG_DATA_HOME:-$HOME/.local/share}/synod/$release
program=$cache/lock-client-$(git hash-object "$source")
mkdir -p "$cache"
# Two tests may ask at once.
exec 3>"$cache/lock-client.lock"
flock 3
if [ ! -e "$program" ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    git archive "$release" | tar -x -C "$work"
    cd "$work"
    mkdir -p lock-client/src
    sed -i 's/^members = \[/&"lock-client",/' Cargo.toml
    cp "$source" lock-client/src/main.rs
    cat >lock-client/Cargo.toml <<END
[package]
name = "lock-client"
edition = "2024"

[dependencies]
synod = { workspace = true, features = ["postgres", "redis"] }
tokio = { workspace = true, features = ["macros", "rt-multi-thread"] }
END
    cargo build --quiet --package lock-client --target-dir target
    cp target/debug/lock-client "$program.new"
    mv "$program.new" "$program"
fi
echo "$program"
