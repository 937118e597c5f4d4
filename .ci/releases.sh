# shellcheck shell=bash
# The steps of `.ci/full` that build an earlier release or other CRDT crates. They need a clone with history.

# Programs, files and nodes of these commits keep working. Version 0.1.0 has no crdt-host and no npm package.
# The clients for Python and TypeScript, and Yjs documents, begin with 0.1.3. Overtaking frames begin with 0.1.6.
declare -rA COMMITS=(
    [0.1.0]=367846c [0.1.1]=ea8c2d6 [0.1.2]=dc80eda2 [0.1.3]=518b137b [0.1.4]=ca875d75 [0.1.5]=61e64fb8 [0.1.6]=1a589324
    [0.1.7]=4db1795f [0.1.8]=47cf3c39
)
readonly VERSIONS=(0.1.0 0.1.1 0.1.2 0.1.3 0.1.4 0.1.5 0.1.6 0.1.7 0.1.8)
# shellcheck disable=SC2034 # `.ci/full` makes a step for each version
readonly HOST_VERSIONS=("${VERSIONS[@]:1}") CLIENT_VERSIONS=("${VERSIONS[@]:3}") PROTOCOL_VERSIONS=("${VERSIONS[@]:6}")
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
    local programs=(gossip-node)
    if [[ "$1" != 0.1.0 ]]; then
        programs+=(crdt-host)
    fi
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

# The committed files of all releases open. This needs no build of a release.
step_stored() {
    cargo test-optimised --locked --workspace --tests -- released golden
}

# Deterministic costs, compared with those of the last release.
step_costs() {
    programs
    target/debug/costs
}

# The examples, programs and tests in `crdt-examples` of a release run with the libraries of this commit. They check their values.
# The released packages replace `crdt-examples` in a copy of this workspace. The libraries keep their paths and their features, so
# Cargo reuses their build.
step_callers() {
    local file tests=()
    programs
    rm -rf target/releases/callers
    unpack "$1" "target/releases/callers/$1"
    cd target/releases/callers || return
    rm "$1/Cargo.toml"
    ln -s "$ROOT"/{benches,crdt-core,crdt-host,crdt-sync,crdt-web} .
    cp "$ROOT/Cargo.lock" .
    sed "s#\"crdt-examples#\"$1/crdt-examples#" "$ROOT/Cargo.toml" >Cargo.toml
    if [[ ! -d "$1/crdt-examples/servers" ]]; then
        sed -i '\#crdt-examples/servers#d' Cargo.toml
    fi
    export CARGO_BUILD_BUILD_DIR="$ROOT/target" CARGO_TARGET_DIR="$PWD/target"
    cargo build --quiet --workspace --examples
    for file in "$1"/crdt-examples/examples/*.rs; do
        echo "ci: example $(basename "$file" .rs)"
        "target/debug/examples/$(basename "$file" .rs)" >/dev/null
    done
    for file in "$1"/crdt-examples/tests/*; do
        if [[ "$file" == *.rs || -e "$file/main.rs" ]]; then
            tests+=("--test=$(basename "$file" .rs)")
        fi
    done
    # The first of these takes a minute, and the step `network` has it. The others read only the pages of the release.
    local skipped=(real_network every_use_case every_link)
    if [[ "$1" == 0.1.0 ]]; then
        # It compares the wording of an error, which 0.1.1 has changed.
        skipped+=(what_makes_no_sense_gets_one_line_and_a_status)
    fi
    if [[ "$1" == 0.1.1 ]]; then
        # It expects an error for a certificate that exists. The changelog of 0.1.2 lists that error as a corrected fault.
        skipped+=(certificates_are_private_and_never_overwritten)
    fi
    cargo test --quiet --workspace "${tests[@]}" -- "${skipped[@]/#/--skip=}"
}

# Nodes of a release and of this commit in one cluster, through an upgrade and back.
step_nodes() {
    programs
    released_programs "$1"
    timeout 300 target/debug/upgrade-test "$BUILT/$1/gossip-node" target/debug/gossip-node
}

# Engines of a release and of this commit in one simulated cluster, with slow and stalled links. The package is generated,
# because the workspace must build in a clone without history.
step_protocol() {
    local version="$1" folder=target/releases/protocol
    released_sources "$version"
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
crdt-core = { path = "$ROOT/crdt-core", default-features = false }
crdt-sync = { path = "$ROOT/crdt-sync", default-features = false }
released-core = { package = "crdt-core", path = "$BUILT/$version/sources/crdt-core", default-features = false }
released-sync = { package = "crdt-sync", path = "$BUILT/$version/sources/crdt-sync", default-features = false }
rand = { version = "0.10", default-features = false, features = ["chacha"] }

[profile.dev]
debug = false
incremental = false
END
    cargo test --manifest-path "$folder/Cargo.toml" --test mixed -- --nocapture
}

# The library of a release opens stores of this commit, and links to its nodes. The package is generated, as in `protocol`.
step_library() {
    local version="$1" folder=target/releases/library features
    case "$version" in
        0.1.0 | 0.1.1) features='' ;;
        0.1.2) features=journal ;;
        *) features=journal,secrets ;;
    esac
    released_sources "$version"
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

[features]
journal = []
secrets = []

[dependencies]
crdt-core = { path = "$ROOT/crdt-core" }
crdt-sync = { path = "$ROOT/crdt-sync" }
released-core = { package = "crdt-core", path = "$BUILT/$version/sources/crdt-core" }
released-sync = { package = "crdt-sync", path = "$BUILT/$version/sources/crdt-sync" }
tempfile = "3"
tokio = { version = "1", features = ["macros", "rt", "time"] }

[profile.dev]
debug = false
incremental = false
END
    cargo test --manifest-path "$folder/Cargo.toml" --features "$features" --test library -- --nocapture
}

# Hosts and pages of a release in one cluster with those of this commit.
step_hosts() {
    local host="$BUILT/$1/crdt-host" variable=RELEASED_YJS_HOST
    programs
    node_tools
    npm_package
    released_programs "$1"
    released_package "$1"
    NODE_PATH="$TOOLS/node/node_modules" timeout 300 node crdt-web/tests/browser/mixed.mjs \
        "$1" "$host" "$BUILT/$1/npm" target/debug/crdt-host crdt-web/npm
    case "$1" in
        0.1.1) return ;;
        0.1.2) variable=RELEASED_HOST ;;
    esac
    env "$variable=$host" WORK="$ROOT/target" bash crdt-host/tests/yjs/run.sh target/debug/crdt-host released.mjs
}

# The conformance test of a release, with its clients at this host, and with these clients at its host.
step_crossed() {
    local folder="target/releases/clients/$1" cases=''
    programs
    python_tools
    node_tools
    debian_tool openssl openssl
    PATH="$TOOLS/node/node_modules/.bin:$PATH"
    released_programs "$1"
    rm -rf "$folder"
    unpack "$1" "$folder"
    python3 -B "$folder/crdt-host/tests/conformance/run.py" target/debug/crdt-host python typescript
    rm -r "$folder/crdt-host/clients"
    cp -R crdt-host/clients "$folder/crdt-host"
    if [[ "$1" == 0.1.4 ]]; then
        # One case demands a second run of a written change. The changelog of 0.1.5 lists that as a corrected fault.
        cases='^(?!a_written_change_is_unconfirmed_unless)'
    fi
    CASES="$cases" python3 -B "$folder/crdt-host/tests/conformance/run.py" "$BUILT/$1/crdt-host" python typescript
}

# A tool compares all public items.
step_api() {
    local version status=0 packages=(-p crdt-core -p crdt-sync)
    cargo_tool cargo-semver-checks
    # Rustdoc hides most released paths at the roots of the libraries. The tool must see them to compare their items.
    export RUSTDOCFLAGS='--cfg crdt_api_check'
    # The tool would compile all dependencies again for each package of each version.
    export CARGO_BUILD_BUILD_DIR="$ROOT/target/releases/api" CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false
    for version in "${VERSIONS[@]}"; do
        released_sources "$version"
        cargo semver-checks --baseline-root "$BUILT/$version/sources" --release-type minor "${packages[@]}" || status=$?
        packages=(-p crdt-core -p crdt-sync -p crdt-web -p crdt-host)
    done
    return "$status"
}

# A separate workspace. Its tests run every scenario with every crate, at a small size. Measure its times on a
# quiet machine only.
step_peers() {
    rust_component clippy clippy
    export CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0
    cargo clippy --locked --manifest-path benches/peers/Cargo.toml --all-targets -- -D warnings
    cargo test --locked --manifest-path benches/peers/Cargo.toml
}

# A short run also compares the values of all three engines with a plain map. Its times mean nothing, because the
# build is not optimised.
step_engines() {
    rust_component clippy clippy
    export CARGO_PROFILE_RELEASE_OPT_LEVEL=0
    # Unlike `cargo clippy`, this shares the compiled dependencies with the run.
    RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo rustc --locked --release --manifest-path benches/engines/Cargo.toml -- -D warnings
    python3 benches/evidence.py engines --quick
}

# A short run compares the registries of all nodes with a plain map, also after replacements.
step_fleet() {
    rust_component clippy clippy
    RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo rustc --locked --manifest-path benches/fleet/Cargo.toml -- -D warnings
    benches/fleet/target/debug/crdt-fleet --sizes 3 --simulated 20 --replaced 4 --replacements 6 --idle-seconds 1 --writes 10 \
        --busy 6 --busy-writes 30 --svg /dev/null
}
