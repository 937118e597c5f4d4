#!/usr/bin/env bash
# Tests the npm package and its example: `bash crdt-web/tests/browser/run.sh [FILE]...`.
#
# A file is named from `crdt-web/tests`, such as `browser/react.test.mjs`. `node` and `browser` name all tests of a folder, and
# are the default. Arguments that start with `--` go to Node.js, such as `--test-name-pattern=undo`.
#
# It installs missing tools. Exit status 77 means that this machine cannot install one of them. The last line of the
# error output names it.
#
#   SCREENSHOTS=FOLDER    keep a picture of the example
#   CHROMIUM=PATH         the browser, if it is not on the PATH
#   FIREFOX=PATH          the second browser, if it is not on the PATH
#   BUILD=no              use the WebAssembly module that is in `crdt-web/npm/wasm`
#   WORK=FOLDER           the full path of a folder that keeps the installed packages for the next run
#   PROGRAMS=FOLDER       the full path of a folder with `crdt-host`, if it is built already
#
# The tests run in a copy of `crdt-web/tests`. They get CHROMIUM, FIREFOX, CRDT_HOST (the program), CRDT_WEB (the installed
# package) and REPOSITORY.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

skip() {
    echo "$1" >&2
    exit 77
}

# program NAME...: prints the path of the first of these programs that exists.
program() {
    local name
    for name in "$@"; do
        if [[ -n "$name" ]] && command -v "$name"; then
            return
        fi
    done
    return 1
}

# browser PACKAGE NAME...: the same, after installing the Debian package if none exists.
browser() {
    if ! program "${@:2}" >/dev/null && command -v apt-get >/dev/null && ((EUID == 0)); then
        { apt-get update && apt-get install -y --no-install-recommends "$1"; } >"$scratch/apt" 2>&1 || true
    fi
    program "${@:2}"
}

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT

options=()
files=()
for argument in "$@"; do
    if [[ "$argument" == --* ]]; then
        options+=("$argument")
    else
        files+=("$argument")
    fi
done
if ((${#files[@]} == 0)); then
    files=(node browser)
fi
read -ra files <<<"$(cd crdt-web/tests && for file in "${files[@]}"; do
    if [[ -d "$file" ]]; then printf '%s ' "$file"/*test.mjs; else printf '%s ' "$file"; fi
done)"

if [[ "${files[*]}" == *browser/* ]]; then
    CHROMIUM="$(browser chromium "${CHROMIUM:-}" chromium chromium-browser google-chrome)" ||
        skip 'there is no Chromium, and it cannot be installed here'
fi
if (cd crdt-web/tests && grep -q FIREFOX "${files[@]}"); then
    FIREFOX="$(browser firefox-esr "${FIREFOX:-}" firefox-esr firefox)" || skip 'there is no Firefox, and it cannot be installed here'
fi
command -v npm >/dev/null || skip 'there is no npm'
if [[ "${BUILD:-}" != no ]]; then
    rustup target add wasm32-unknown-unknown >"$scratch/rustup" 2>&1 ||
        skip "wasm32-unknown-unknown cannot be installed here: $(tail -n 1 "$scratch/rustup")"
    bash crdt-web/build.sh
fi

work="${WORK:-$scratch}/crdt-web-tests"
mkdir -p "$work"
# npm would keep an installed package of the same version.
rm -rf "$work"/{node,browser,package-lock.json,node_modules/crdt-web}
cp -r crdt-web/tests/. "$work"
# The package is installed as a user installs it.
(cd "$work" && npm install --no-audit --no-fund --prefer-offline --loglevel=error --install-links "$OLDPWD/crdt-web/npm")

if [[ -z "${PROGRAMS:-}" ]]; then
    cargo build --locked --quiet -p crdt-host --bin crdt-host
    PROGRAMS="$(cargo metadata --format-version 1 --no-deps | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')/debug"
fi
export CHROMIUM FIREFOX CRDT_HOST="$PROGRAMS/crdt-host" CRDT_WEB="$work/node_modules/crdt-web" REPOSITORY="$PWD"

cd "$work"
timeout 1500 node --test --test-concurrency=1 --test-reporter=spec "${options[@]}" "${files[@]}"
