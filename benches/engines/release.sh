#!/usr/bin/env bash
# Builds the current program of our side with the libraries of a release, and prints its path. It needs a clone with history.
#
# usage: bash benches/engines/release.sh COMMIT
set -euo pipefail
cd "$(dirname "$0")/../.."

commit="$(git rev-parse --short=8 --verify "${1:?usage: bash benches/engines/release.sh COMMIT}^{commit}")"
readonly TARGET="${CARGO_TARGET_DIR:-$PWD/target/engines}"
# Each commit has its own sources, because Cargo detects changed files only by their times.
readonly SOURCES="$TARGET/$commit"

rm -rf "$SOURCES"
mkdir -p "$SOURCES/benches"
git archive "$commit" Cargo.toml crdt-core crdt-sync | tar -x -C "$SOURCES"
tar -c -C benches --exclude=target engines | tar -x -C "$SOURCES/benches"
# Without `--locked`, Cargo can enter the version and the dependencies of the release in the lock file. Other versions stay.
cargo build --release --manifest-path "$SOURCES/benches/engines/ours/Cargo.toml" --target-dir "$TARGET"
cp "$TARGET/release/crdt-engines-ours" "$SOURCES"
echo "$SOURCES/crdt-engines-ours"
