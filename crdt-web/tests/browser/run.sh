#!/usr/bin/env bash
# Tests the npm package and the page of `gossip-demo --web` in Chromium: `bash crdt-web/tests/browser/run.sh`.
#
# It installs missing tools. Exit status 77 means that this machine cannot install one of them. The last line of the
# error output names it.
#
#   SCREENSHOTS=FOLDER    keep pictures of the page
#   CHROMIUM=PATH         the browser, if it is not on the PATH
#   PROGRAMS=FOLDER       the full path of a folder with `gossip-demo-web` and `crdt-host`, if they are built already
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

skip() {
    echo "$1" >&2
    exit 77
}

browser() {
    local name
    for name in "${CHROMIUM:-}" chromium chromium-browser google-chrome; do
        if [[ -n "$name" ]] && command -v "$name"; then
            return
        fi
    done
    return 1
}

scratch="$(mktemp -d)"
demo=''
finish() {
    if [[ -n "$demo" ]]; then
        kill "$demo" 2>/dev/null || true
    fi
    rm -rf "$scratch"
}
trap finish EXIT

if ! browser >/dev/null && command -v apt-get >/dev/null && ((EUID == 0)); then
    { apt-get update && apt-get install -y --no-install-recommends chromium; } >"$scratch/apt" 2>&1 || true
fi
CHROMIUM="$(browser)" || skip 'there is no Chromium, and it cannot be installed here'
export CHROMIUM
command -v npm >/dev/null || skip 'there is no npm'
rustup target add wasm32-unknown-unknown >"$scratch/rustup" 2>&1 ||
    skip "wasm32-unknown-unknown cannot be installed here: $(tail -n 1 "$scratch/rustup")"

bash crdt-web/build.sh
cp crdt-web/tests/browser/*.mjs "$scratch"
# The package is installed as a user installs it.
(cd "$scratch" && npm install --no-audit --no-fund --loglevel=error --install-links "$OLDPWD/crdt-web/npm" playwright-core@1 ws@8)

if [[ -z "${PROGRAMS:-}" ]]; then
    cargo build --locked --quiet -p crdt-examples-servers -p crdt-host --bin gossip-demo-web --bin crdt-host
    PROGRAMS="$(cargo metadata --format-version 1 --no-deps | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')/debug"
fi
"$PROGRAMS/gossip-demo-web" --listen 127.0.0.1:0 >"$scratch/demo" &
demo=$!
for _ in {1..100}; do
    page="$(grep -o 'http://[^ ]*' "$scratch/demo")" && break
    sleep 0.1
done
export CRDT_HOST="$PROGRAMS/crdt-host"
(cd "$scratch" && DEMO="$page" timeout 300 node --test-reporter=spec test.mjs)
