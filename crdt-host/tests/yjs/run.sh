#!/usr/bin/env bash
# Tests a host with unmodified Yjs clients: `bash crdt-host/tests/yjs/run.sh PROGRAM [OPTION OF NODE.JS]... [FILE]...`.
# Some tests also open pages, so run `crdt-web/build.sh` first.
#
#   CHROMIUM=PATH    the browser, if `chromium` is not on the PATH
#   PATIENCE_MS=MS   how long a test waits for a condition before it fails; default 180000
#   SEEDS=NUMBER     the number of random histories of each kind; default 8
#   WORK=FOLDER      a folder that keeps the installed packages for the next run
set -euo pipefail

CRDT_HOST="$(realpath "${1:?name the program crdt-host}")"
CHROMIUM="${CHROMIUM:-$(command -v chromium || true)}"
REPOSITORY="$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../..")"
export CRDT_HOST CHROMIUM REPOSITORY

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
work="${WORK:-$scratch}/crdt-yjs-tests"
mkdir -p "$work"
cd "$work"
rm -f ./*.mjs
cp "$REPOSITORY"/crdt-host/tests/yjs/{*.mjs,package.json} .
if ! cmp -s package.json installed.json; then
    # Several versions of each client are installed, and they ask for different peers.
    npm install --no-audit --no-fund --no-package-lock --prefer-offline --ignore-scripts --legacy-peer-deps --loglevel=error
    cp package.json installed.json
fi

# Most tests wait for commits and merges, so they run at once. Some clients leave a timer behind.
TMPDIR="$scratch" timeout 1500 node --test --test-concurrency=4 --test-force-exit --test-reporter=spec "${@:2}"
