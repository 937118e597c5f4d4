# shellcheck shell=bash
# The steps of `.ci/full` that build an earlier release or other CRDT crates. They need a clone with history.

# Programs, nodes, pages and clients of the last release keep working. Stored data needs no step here, because `.ci/run` opens
# the committed files of all releases.
readonly LAST=0.2.0
declare -rA COMMITS=([0.2.0]=4c513ebd)
# A release never changes, so all clones share its programs and its npm package.
readonly BUILT="$TOOLS/releases"

# unpack VERSION FOLDER: puts the sources of a release there. With the times of the archive, Cargo would take one
# release's results for the other's.
unpack() {
    if ! git cat-file -e "${COMMITS[$1]}^{commit}" 2>/dev/null; then
        echo "ci: this clone lacks the release $1; run 'git fetch --unshallow'" >&2
        return 1
    fi
    mkdir -p "$2"
    git archive "${COMMITS[$1]}" | tar -x --touch -C "$2"
}

# in_release VERSION COMMAND...: runs a command in the sources of a release. The releases share their compiled dependencies.
# The low priority protects the time limits of tests in other lanes.
in_release() {
    rm -rf target/releases/sources
    unpack "$1" target/releases/sources
    (cd target/releases/sources && CARGO_TARGET_DIR="$ROOT/target/releases/build" nice -n 10 "${@:2}")
}

# released_sources VERSION: puts the sources of a release into $BUILT/VERSION/sources.
released_sources() {
    if [[ ! -d "$BUILT/$1/sources" ]]; then
        unpack "$1" "$BUILT/$1/unpacking"
        mv "$BUILT/$1"/{unpacking,sources}
    fi
}

# released_programs VERSION: puts gossip-node and crdt-host of a release into $BUILT/VERSION. Optimisation would take longer than
# the programs run.
released_programs() {
    local programs=(gossip-node crdt-host)
    if [[ ! -e "$BUILT/$1/${programs[-1]}" ]]; then
        in_release "$1" cargo build --locked --workspace "${programs[@]/#/--bin=}" --config 'profile.dev.lto="off"' \
            --config profile.dev.package.crdt-core.opt-level=0 --config profile.dev.package.crdt-sync.opt-level=0
        mkdir -p "$BUILT/$1"
        cp "${programs[@]/#/target/releases/build/debug/}" "$BUILT/$1"
    fi
}

# released_package VERSION: puts the npm package of a release into $BUILT/VERSION/npm, also without optimisation.
released_package() {
    if [[ ! -e "$BUILT/$1/npm" ]]; then
        in_release "$1" env CARGO_PROFILE_WEB_OPT_LEVEL=0 CARGO_PROFILE_WEB_LTO=off CARGO_PROFILE_WEB_CODEGEN_UNITS=16 \
            bash crdt-web/build.sh
        mkdir -p "$BUILT/$1"
        cp -RL target/releases/sources/crdt-web/npm "$BUILT/$1"
    fi
}

# Deterministic costs, compared with those of the last release.
step_costs() {
    programs
    target/debug/costs
}

# The manual's programs, the rustdoc examples and the examples of the last release, with the libraries of this commit. Each
# failure needs an entry in `.ci/callers/breaks.py`, and a row in the upgrade table of the changelog.
step_callers() {
    programs
    released_sources $LAST
    rm -rf target/releases/callers
    mkdir -p target/releases/callers
    python3 -B .ci/callers/check.py "$BUILT/$LAST/sources" target/releases/callers
}

# Nodes of the last release and of this commit in one cluster, through an upgrade and back.
step_nodes() {
    programs
    released_programs $LAST
    timeout 300 target/debug/upgrade-test "$BUILT/$LAST/gossip-node" target/debug/gossip-node
}

# Engines of the last release and of this commit in one simulated cluster, with slow and stalled links. The package is generated,
# because the workspace must build in a clone without history.
step_protocol() {
    local folder=target/releases/protocol
    released_sources $LAST
    mkdir -p "$folder"
    cp Cargo.lock "$folder"
    cat >"$folder/Cargo.toml" <<END
[workspace]

[package]
name = "mixed-engines"
edition = "2024"

[[test]]
name = "mixed"
path = "$ROOT/crdt-sync/tests/sim/order/engines/mixed.rs"

[dependencies]
crdt-core = { path = "$ROOT/crdt-core", default-features = false, features = ["json"] }
crdt-sync = { path = "$ROOT/crdt-sync", default-features = false }
released-core = { package = "crdt-core", path = "$BUILT/$LAST/sources/crdt-core", default-features = false }
released-sync = { package = "crdt-sync", path = "$BUILT/$LAST/sources/crdt-sync", default-features = false }
rand = { version = "0.10", default-features = false, features = ["chacha"] }

[profile.dev]
debug = false
incremental = false
END
    cargo test --manifest-path "$folder/Cargo.toml" --test mixed -- --nocapture
}

# The library of the last release opens stores of this commit, and links to its nodes. The package is generated, as in `protocol`.
step_library() {
    local folder=target/releases/library
    released_sources $LAST
    mkdir -p "$folder"
    cp Cargo.lock "$folder"
    cat >"$folder/Cargo.toml" <<END
[workspace]

[package]
name = "mixed-libraries"
edition = "2024"

[[test]]
name = "library"
path = "$ROOT/crdt-sync/tests/releases/library.rs"

[dependencies]
crdt-core = { path = "$ROOT/crdt-core" }
crdt-sync = { path = "$ROOT/crdt-sync" }
released-core = { package = "crdt-core", path = "$BUILT/$LAST/sources/crdt-core" }
released-sync = { package = "crdt-sync", path = "$BUILT/$LAST/sources/crdt-sync" }
tempfile = "3"
tokio = { version = "1", features = ["macros", "rt", "time"] }

[profile.dev]
debug = false
incremental = false
END
    cargo test --manifest-path "$folder/Cargo.toml" --test library -- --nocapture
}

# Hosts and pages of the last release in one cluster with those of this commit.
step_hosts() {
    local host="$BUILT/$LAST/crdt-host"
    programs
    node_tools
    npm_package
    released_programs $LAST
    released_package $LAST
    NODE_PATH="$TOOLS/node/node_modules" timeout 300 node crdt-web/tests/browser/mixed.mjs \
        $LAST "$host" "$BUILT/$LAST/npm" target/debug/crdt-host crdt-web/npm
    RELEASED_HOST="$host" WORK="$ROOT/target" bash crdt-host/tests/yjs/run.sh target/debug/crdt-host released.mjs
}

# The conformance test of the last release, with its clients at this host, and with these clients at its host.
step_crossed() {
    local folder=target/releases/clients
    programs
    python_tools
    node_tools
    debian_tool openssl openssl
    PATH="$TOOLS/node/node_modules/.bin:$PATH"
    released_programs $LAST
    rm -rf "$folder"
    unpack $LAST "$folder"
    python3 -B "$folder/crdt-host/tests/conformance/run.py" target/debug/crdt-host python typescript
    rm -r "$folder/crdt-host/clients"
    cp -R crdt-host/clients "$folder/crdt-host"
    # Two cases of 0.2.0 expect its clients' header `crdt-key`, which no supported host needs. Their current forms run instead.
    CASES='^(?!a_request_has_a_deadline_and_marks|only_a_random_key_is_marked)' \
        python3 -B "$folder/crdt-host/tests/conformance/run.py" "$BUILT/$LAST/crdt-host" python typescript
    CASES='^(a_request_has_a_deadline_and_marks|only_a_random_key_is_marked)' \
        python3 -B crdt-host/tests/conformance/run.py "$BUILT/$LAST/crdt-host" python typescript
}

# A separate workspace. Its tests run every scenario with every crate, at a small size. Measure its times on a
# quiet machine only.
step_peers() {
    rust_component clippy clippy
    export CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0
    cargo clippy --locked --manifest-path benches/peers/Cargo.toml --all-targets --features documents -- -D warnings
    cargo test --locked --manifest-path benches/peers/Cargo.toml
    cargo run --locked --manifest-path benches/peers/Cargo.toml --features documents --bin operations -- --quick
}

# A short run also compares the values of all engines and stores with a plain map. Its times mean nothing, because the
# build is not optimised.
step_engines() {
    rust_component clippy clippy
    export CARGO_PROFILE_RELEASE_OPT_LEVEL=0
    local package crates manifest=benches/engines/Cargo.toml
    # Our side must have the default backend of flate2, as a user's program has.
    crates="$(cargo tree --locked --manifest-path $manifest -p crdt-engines-ours --prefix none)"
    if grep -E '^(zlib-rs|libz-)' <<<"$crates"; then
        return 1
    fi
    for package in crdt-engines-scenes crdt-engines-ours crdt-engines; do
        # Unlike `cargo clippy`, this shares the compiled dependencies with the run.
        RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo rustc --locked --release --manifest-path $manifest -p $package -- -D warnings
    done
    python3 benches/evidence.py engines durable --quick
}

# A short run compares the registries of all nodes with a plain map, also after replacements.
step_fleet() {
    rust_component clippy clippy
    RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo rustc --locked --manifest-path benches/fleet/Cargo.toml -- -D warnings
    benches/fleet/target/debug/crdt-fleet --sizes 3 --simulated 20 --replaced 4 --replacements 6 --idle-seconds 1 --writes 10 \
        --busy 6 --busy-writes 30 --svg /dev/null
}
