#!/usr/bin/env bash
# 200 pages edit one document on three hosts, one of which is killed: `bash crdt-web/tests/crowd.sh [PAGES] [SECONDS] [PAUSE]`.
#
# It fails if an acknowledged edit is lost or two replicas differ. `crdt-web/tests/browser/crowd.mjs` describes the check.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT

bash crdt-web/build.sh
cargo build --locked --release --quiet -p crdt-host
target="$(cargo metadata --format-version 1 --no-deps | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')"
mkdir "$scratch/browser"
cp crdt-web/tests/launcher.mjs "$scratch"
cp crdt-web/tests/browser/crowd.mjs "$scratch/browser"
(cd "$scratch" && npm install --no-audit --no-fund --loglevel=error --install-links "$OLDPWD/crdt-web/npm" ws@8)
(cd "$scratch" && CRDT_HOST="$target/release/crdt-host" node browser/crowd.mjs "$@")
