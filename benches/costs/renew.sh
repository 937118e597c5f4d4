#!/usr/bin/env bash
# Measures the current scenarios with the libraries of a release, and writes baseline.csv. It needs a clone with history.
#
# usage: bash benches/costs/renew.sh [COMMIT]    The default is the commit of the current baseline.
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly BASELINE=benches/costs/baseline.csv
commit="$(git rev-parse --short=8 --verify "${1:-$(awk 'NR == 1 { print $NF }' "$BASELINE")}^{commit}")"
# Each commit has its own build, because Cargo detects changed sources only by their times.
readonly RELEASE="$PWD/target/costs/$commit"

mkdir -p "$RELEASE"
git archive "$commit" | tar -x -C "$RELEASE"
cp -R benches/costs benches/tests "$RELEASE/benches"
version="$(sed -n 's/^version = "\(.*\)"$/\1/p' "$RELEASE/Cargo.toml")"
# Without `--locked`, Cargo can add the dependencies of the program to the lock file. The locked versions stay.
rows="$(cd "$RELEASE" && cargo run --target-dir target -p crdt-benches-tests --bin costs -- --csv)"
printf '# baseline: version %s, commit %s\n%s\n' "$version" "$commit" "$rows" >"$BASELINE"
