#!/usr/bin/env bash
# Installs the files of `.ci/pack.sh` outside the checkout, with the commands and examples of the pages:
# `bash .ci/install.sh FOLDER [PART]...`. Without a part, it checks all.
#
#   crates     the Rust start of the README, with the packed crates
#   git        the same, with the last commit from a git URL
#   npm        the example of the npm package, with the program of the archive
#   host       the archive, and the example of its README
#   python     the wheel of the client, with the examples of its README and of the guide
#   typescript the npm package of the client, with the examples of its README
#   sources    `cargo check` for the packed crdt-host, which uses all crates
set -euo pipefail

dist="$(cd "${1:?usage: install.sh FOLDER [PART]...}" && pwd)"
shift
cd "$(dirname "${BASH_SOURCE[0]}")/.."
readonly REPOSITORY="$PWD"
scratch="$(mktemp -d)"
host='' site=''
trap 'stop_host; rm -rf "$scratch"' EXIT

# The Rust programs share their dependencies. The settings are those of the workspace, so that Cargo can reuse its builds.
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$REPOSITORY/target}"
export CARGO_PROFILE_DEV_DEBUG=false CARGO_PROFILE_DEV_INCREMENTAL=false CARGO_PROFILE_DEV_LTO=off

fail() {
    echo "install: $1" >&2
    exit 1
}

# block PAGE INFO: prints the first code block of a page with this text after the backquotes.
block() {
    awk -v start="\`\`\`$2" '$0 == start { found = 1; next } found && /^```/ { exit } found; END { exit !found }' \
        "$REPOSITORY/$1" || fail "$1 has no block '$2'"
}

# has_notices FOLDER: an installed package has a README and the licences, as regular files.
has_notices() {
    local file
    for file in README.md LICENSE-APACHE LICENSE-MIT; do
        [[ -s "$1/$file" && ! -L "$1/$file" ]] || fail "$1 lacks $file"
    done
}

# run_example PAGE: runs the first Rust example of a page, with the dependencies from the standard input.
run_example() {
    { printf '[package]\nname = "readme"\nedition = "2024"\n\n' && cat; } >Cargo.toml
    mkdir -p src
    block "$1" rust >src/main.rs
    # These versions are compiled already, and a new release of a dependency cannot break the check.
    cp "$REPOSITORY/Cargo.lock" .
    cargo run --quiet
    if grep -A 2 '^name = "crdt-' Cargo.lock | grep '^source = "registry'; then
        fail 'a crate of this project came from the registry'
    fi
}

unpack_crates() {
    cp "$dist"/*.crate .
    block docs/running/installing.md 'sh crates' | bash -e
    # Packed files have a fixed date. Cargo would take an earlier build for current.
    find vendor -type f -exec touch {} +
}

install_crates() {
    local crate folder
    unpack_crates
    for folder in crdt-core crdt-core/derive crdt-sync crdt-web crdt-host; do
        crate="$(echo "vendor/${folder/\//-}"-[0-9]*)"
        has_notices "$crate"
        diff -r "$REPOSITORY/$folder/src" "$crate/src"
    done
    # The program includes this file.
    test -s "$crate/openapi.json"
    block docs/running/installing.md 'toml crates' | run_example README.md
}

install_sources() {
    unpack_crates
    cd vendor/crdt-host-*
    block docs/running/installing.md 'toml crates' | sed -n 's/^# //; s|"vendor/|"../|; /^\[patch/,$p' >>Cargo.toml
    cargo check --quiet
}

install_git() {
    local dependencies origin="$scratch/origin"
    # Cargo cannot fetch from a shallow clone, so the files get a repository of their own.
    git init --quiet "$origin"
    git -C "$REPOSITORY" archive HEAD | tar -x -C "$origin"
    git -C "$origin" add --force .
    git -C "$origin" -c user.name=ci -c user.email=ci@example.org commit --quiet --no-gpg-sign --message sources
    dependencies="$(block README.md toml)"
    run_example README.md <<<"${dependencies//\/path\/to\/crdt/$origin}"
    grep -A 2 '^name = "crdt-sync"' Cargo.lock | grep '^source = "git+file://' || fail 'crdt-sync did not come from git'
}

install_npm() {
    cp "$dist"/*.tgz .
    echo '{"type": "module"}' >package.json
    block docs/running/installing.md 'sh npm' | npm_config_audit=false npm_config_fund=false bash -e
    has_notices node_modules/crdt-web
    start_host
    # Node.js 20 has WebSocket only with this option. Later versions accept it.
    block crdt-web/npm/README.md js | sed "s/localhost:8080/$address/" >example.js
    node --experimental-websocket example.js | grep 'Buy milk'
    stop_host

    # A copy of the package without the sources cannot rebuild its module, which may be stale.
    cp -R node_modules/crdt-web copy
    if npm pack ./copy --ignore-scripts=false >pack.log 2>&1 || ! grep -q build.sh pack.log; then
        fail 'npm pack does not depend on a build of the module'
    fi
}

install_host() {
    start_host
    has_notices .
    grep -q '^======== ring ' THIRD-PARTY.txt || fail 'the archive lacks the licences of the dependencies'
    if [[ "$OSTYPE" == linux* ]] && readelf --sections crdt-host | grep -F .symtab; then
        fail 'crdt-host is not stripped'
    fi
    block crdt-host/README.md sh | sed "s/127.0.0.1:8080/$address/; s/^curl/& -fsS --noproxy '*'/" | bash -e >answers
    grep -F '{"title":"Garden"}' answers || fail "the host answered $(cat answers)"
    stop_host
}

install_python() {
    local page=crdt-host/clients/python/README.md
    python3 -m pip install --quiet --disable-pip-version-check --no-index --target . "$dist"/crdt_client-*.whl
    test -e crdt_client/py.typed
    test -s crdt_client-*.dist-info/licenses/LICENSE-MIT
    start_host
    block docs/http/clients.md python | sed "s/127.0.0.1:8080/$address/; s/posts/notes/" | python3 - | grep 'Green tea'
    { echo "from crdt_client import Client; db = Client('http://$address').session()" && later_blocks "$page" python; } |
        python3 - | grep 'posts/7 TEA'
    check_site "$page" python guest_book.py python3
}

install_typescript() {
    local page=crdt-host/clients/typescript/README.md
    echo '{}' >package.json
    npm install --no-audit --no-fund "$dist"/crdt-client-*.tgz
    has_notices node_modules/crdt-client
    test -s node_modules/crdt-client/dist/index.d.ts
    start_host
    { echo "import { Client } from 'crdt-client'; const db = new Client('http://$address').session();" && later_blocks "$page" js; } |
        node --input-type=module | grep 'posts/7 TEA'
    check_site "$page" js site.mjs node
}

# later_blocks PAGE INFO: prints the code blocks of this kind after the first.
later_blocks() {
    awk -v start="\`\`\`$2" '/^```/ { inside = $0 == start && seen++; next } inside' "$REPOSITORY/$1"
}

# check_site PAGE INFO FILE PROGRAM: the guest book of a README shows a new entry, and sets its cookie.
check_site() {
    local url
    block "$1" "$2" | sed "s/127.0.0.1:8080/$address/; s/8000/0/" >"$3"
    "$4" "$3" >site.log &
    site=$!
    until url="$(grep -so 'http://.*' site.log)"; do
        kill -0 "$site" || fail "the site of $1 has ended"
        sleep 0.1
    done
    curl -fsS --noproxy '*' --cookie-jar jar -d text=Hello "$url" | grep Hello
    grep -E 'db.[A-Za-z0-9_-]+\.' jar
    curl -fsS --noproxy '*' --cookie jar "$url" | grep Hello
    stop_host
}

# Unpacks the archive, starts its program, and sets `address`.
start_host() {
    cp "$dist/"crdt-host-*-"$(rustc -vV | sed -n 's/^host: //p')".tar.gz .
    block docs/running/installing.md 'sh host' | bash -e
    ./crdt-host --http 127.0.0.1:0 --stop-notice 0 >host.log &
    host=$!
    until address="$(grep -so 'http://[^ ]*' host.log)"; do
        kill -0 "$host" || fail 'crdt-host has ended'
        sleep 0.1
    done
    address="${address#http://}"
}

stop_host() {
    if [[ -n "$site" ]]; then
        kill "$site" 2>/dev/null || true
        site=''
    fi
    if [[ -n "$host" ]]; then
        kill "$host" 2>/dev/null || true
        wait "$host" || true
        host=''
    fi
}

checksum=(sha256sum)
command -v sha256sum >/dev/null || checksum=(shasum -a 256)
(cd "$dist" && "${checksum[@]}" -c SHA256SUMS)
if (($# == 0)); then
    set -- crates git npm host python typescript sources
fi
for part in "$@"; do
    declare -F "install_$part" >/dev/null || fail "there is no part '$part'"
    echo "install: $part"
    mkdir "$scratch/$part"
    cd "$scratch/$part"
    "install_$part"
done
cd "$REPOSITORY"
