# shellcheck shell=bash
# The steps of `.ci/full` that run programs for Windows under Wine, and for 32-bit ARM under qemu.
#
# `bash .ci/full emulators` runs all three. `windows` and `arm` run the two commands of the README, and `mixed` runs the example
# `systems`. They install Rust targets and, as root, Debian packages. If an installation fails, they report a skip.
#
# The programs run unmodified. Each emulator loads a small shim library, whose file in `.ci/emulators` explains the gaps that it fills.
#
# Passing under emulation does not prove that the real platform works. Wine lets a program read a locked file, which Windows
# rejects. qemu keeps the memory ordering of x86-64, which is stricter than ARM's. Tests with `cfg(unix)` are not compiled on
# Windows, and the host's tests need Unix.
#
# shellcheck disable=SC2154 # common.sh sets `scratch`

readonly WINDOWS=x86_64-pc-windows-gnu ARM=armv7-unknown-linux-gnueabihf

# The full names of the tests that an emulator cannot run, each with its reason in a comment. The steps leave out no others.
readonly NOT_UNDER_WINE=()
readonly NOT_UNDER_QEMU=()

step_windows() {
    has_emulator_tools $WINDOWS gcc-mingw-w64-x86-64-win32 wine wine64 || return 0
    prepare_wine
    readme_commands $WINDOWS "${NOT_UNDER_WINE[@]}"
}

step_arm() {
    has_emulator_tools $ARM gcc-arm-linux-gnueabihf libc6-dev-armhf-cross qemu-user || return 0
    prepare_qemu
    # Under qemu, the tests compute more than they wait. More threads than cores would use up their time limits.
    RUST_TEST_THREADS="$(nproc)" readme_commands $ARM "${NOT_UNDER_QEMU[@]}"
}

# One cluster of Linux, Windows and ARM. Each system also opens the store and the backup of the others.
step_mixed() {
    has_emulator_tools $WINDOWS gcc-mingw-w64-x86-64-win32 wine wine64 || return 0
    has_emulator_tools $ARM gcc-arm-linux-gnueabihf libc6-dev-armhf-cross qemu-user || return 0
    prepare_wine
    prepare_qemu
    cargo build --locked --example systems
    # One command for both targets would unite their features, and compile the libraries again.
    cargo build --locked --example systems --target $WINDOWS
    cargo build --locked --example systems --target $ARM
    timeout 900 target/debug/examples/systems "$ROOT/target/debug/examples/systems" \
        -- wine "$ROOT/target/$WINDOWS/debug/examples/systems.exe" \
        -- qemu.sh "$ROOT/target/$ARM/debug/examples/systems"
}

# has_emulator_tools TARGET PACKAGE...: installs a target of Rust and packages of Debian, or records a skip and fails.
has_emulator_tools() {
    local package
    if [[ "$(uname -sm)" != 'Linux x86_64' ]]; then
        skip 'the emulators need Linux on x86-64'
        return 1
    fi
    if ! rustup target add "$1" >"$scratch/rustup" 2>&1; then
        skip "$1 cannot be installed here: $(tail -n 1 "$scratch/rustup")"
        return 1
    fi
    for package in "${@:2}"; do
        if [[ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" != installed ]] && ! debian_package "$package"; then
            skip "Debian's package $package cannot be installed here"
            return 1
        fi
    done
}

# Lets Cargo run programs under Wine, in a Windows folder that ends with the step.
prepare_wine() {
    export WINEPATH="$scratch/wine" WINEPREFIX="$scratch/wine/prefix" WINEDEBUG=-all
    # Wine would offer to download .NET and a browser, and would add entries to the user's menu.
    export WINEDLLOVERRIDES='mscoree,mshtml,winemenubuilder.exe='
    export CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER=wine
    mkdir -p "$WINEPREFIX"
    x86_64-w64-mingw32-gcc -shared .ci/emulators/wine.c -lws2_32 -o "$WINEPATH/bcryptprimitives.dll"
    trap 'wineserver --kill || true' EXIT
    wineboot --init
}

# Lets Cargo link programs for ARM, and run them under qemu.
prepare_qemu() {
    export PATH="$ROOT/.ci/emulators:$PATH" ARM_PRELOAD="$scratch/qemu.so"
    export CARGO_TARGET_ARMV7_UNKNOWN_LINUX_GNUEABIHF_LINKER=arm-linux-gnueabihf-gcc
    export CARGO_TARGET_ARMV7_UNKNOWN_LINUX_GNUEABIHF_RUNNER=qemu.sh
    arm-linux-gnueabihf-gcc -shared -fPIC .ci/emulators/qemu.c -o "$ARM_PRELOAD"
}

# readme_commands TARGET TEST...: runs the two commands of the README for a target, without these tests.
readme_commands() {
    local test options=(--exact)
    for test in "${@:2}"; do
        echo "ci: the emulator cannot run $test"
        options+=(--skip "$test")
    done
    cargo run --locked --target "$1" --bin gossip-demo
    cargo test --locked --target "$1" --no-fail-fast --test laws --test real -- "${options[@]}"
}
