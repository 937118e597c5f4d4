# shellcheck shell=bash
# The steps of `.ci/full` with other dependencies than the default build. Users do not get the lock file.

# enter_copy NAME: changes to a copy of the tracked files, which builds in target/NAME.
enter_copy() {
    local copy
    copy="$(mktemp -d -p "${scratch:?}")"
    # With their old times, Cargo would take the result of an earlier copy for current.
    git ls-files -z | tar --null --files-from - -c | tar --touch -x -C "$copy"
    cd "$copy" || return
    export CARGO_TARGET_DIR="$ROOT/target/$1" CARGO_RESOLVER_INCOMPATIBLE_RUST_VERSIONS=allow
}

enter_newest() {
    enter_copy newest
    # The upper bound of a dev-dependency does not reach users.
    sed -i '/^serde_json = ">=/d' crdt-host/Cargo.toml
    cargo update --quiet
    cargo pkgid serde_json
}

# The packages compile without a warning with the newest versions.
step_newest() {
    enter_newest
    RUSTFLAGS=-Dwarnings cargo check --quiet -p crdt-core -p crdt-sync -p crdt-web -p crdt-host --all-features
}

# A new version can compile, and still change a default algorithm, the handling of a JSON key, or the type of an error.
step_newest-tests() {
    enter_newest
    cargo test -p crdt-sync -p crdt-host --no-fail-fast --lib --test program -- tls https secret json batches queries yjs
    debian_tool npm npm
    WORK="$ROOT/target" bash crdt-host/tests/yjs/run.sh "$CARGO_TARGET_DIR/debug/crdt-host" input.test.mjs
    debian_tool openssl openssl
    compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || debian_package postgresql
    python3 crdt-host/tests/mirror.py "$CARGO_TARGET_DIR/debug/crdt-host"
}

# The packages compile with the lowest version that each of their requirements allows.
step_oldest() {
    if ! cargo +nightly --version >/dev/null 2>&1; then
        skip 'resolving minimal versions needs a nightly toolchain, and there is none'
        return
    fi
    enter_copy oldest
    # The requirements of tests would raise the versions.
    sed -i '/^members = \[$/,/^\]$/c members = ["crdt-host"]' Cargo.toml
    sed -i '/dev-dependencies\]$/,/^$/d' crdt-{core,core/derive,sync,web,host}/Cargo.toml
    cargo +nightly -Z direct-minimal-versions generate-lockfile
    cargo check --quiet --locked --workspace --all-features
}

# The tests of TLS with the provider of the packaged host. The raw peers of the tests use ring, as released nodes do.
step_post-quantum() {
    # A folder of its own keeps the default programs in target/debug.
    cargo test --locked --target-dir target/post-quantum -p crdt-sync -p crdt-sync-tests -p crdt-host --features aws-lc-rs \
        --no-fail-fast --lib --test deployments --test real --test program -- \
        tls https secret handshake admission trust network_faults rotation
}
