# shellcheck shell=bash
# The functions that `.ci/run` and `.ci/releases` share. The step NAME is the function `step_NAME`.

# Tools that the machine lacks are installed here, for all clones.
readonly TOOLS="${XDG_CACHE_HOME:-$HOME/.cache}/crdt-ci"
export CARGO_TERM_COLOR=never

scratch="$(mktemp -d)"
current=''

finish() {
    local status=$?
    if ((status != 0)) && [[ -n "$current" ]]; then
        echo "ci: FAILED in step '$current' (exit status $status)" >&2
    fi
    rm -rf "$scratch"
}
trap finish EXIT

# run_steps ARGUMENT...: runs the steps with these names, or all of STEPS, and prints their durations.
run_steps() {
    local name begin
    if [[ "$*" == --list ]]; then
        printf '%s\n' "${STEPS[@]}"
        return
    fi
    for name in "$@"; do
        if ! declare -F "step_$name" >/dev/null; then
            echo "ci: there is no step '$name'; the steps are: ${STEPS[*]}" >&2
            exit 2
        fi
    done
    if (($# == 0)); then
        set -- "${STEPS[@]}"
    fi
    for current in "$@"; do
        begin=$SECONDS
        echo "ci: == $current"
        "step_$current"
        printf 'ci: %-10s %4d s\n' "$current" $((SECONDS - begin)) | tee -a "$scratch/durations"
    done
    echo "ci: $# of ${#STEPS[@]} steps ran and passed in $SECONDS s"
    cat "$scratch/durations"
}

skip() {
    echo "ci: skipped: $1"
}

# cargo_tool PACKAGE: installs a missing cargo subcommand. It is built without optimisation, which would take
# minutes and save seconds. Some tools ask for it even in their debug builds.
cargo_tool() {
    if ! command -v "$1" >/dev/null; then
        cargo install --locked --debug --config 'profile.dev.package."*".opt-level=0' --config profile.dev.debug=false "$1"
    fi
}

# rust_component COMMAND COMPONENT: installs a missing part of the toolchain.
rust_component() {
    cargo "$1" --version >/dev/null 2>&1 || rustup component add "$2"
}

# debian_package PACKAGE: installs a package, and neither starts nor enables its service.
debian_package() {
    local program
    if ! command -v apt-get >/dev/null || ((EUID != 0)); then
        echo "ci: install the package $1" >&2
        return 1
    fi
    # The scripts of a package control its service through these programs.
    mkdir -p "$scratch/no-services"
    for program in invoke-rc.d update-rc.d deb-systemd-invoke deb-systemd-helper; do
        ln -sf /bin/true "$scratch/no-services/$program"
    done
    apt-get update -qq &&
        DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends \
            -o DPkg::Path="$scratch/no-services:/usr/sbin:/usr/bin:/sbin:/bin" "$1"
}

# debian_tool COMMAND PACKAGE: installs a missing program.
debian_tool() {
    command -v "$1" >/dev/null || debian_package "$2"
}

# Puts a Python with the packages of `.ci/requirements.txt` first on the PATH.
python_tools() {
    if ! cmp -s .ci/requirements.txt "$TOOLS/python/requirements.txt"; then
        python3 -m ensurepip --version >/dev/null 2>&1 || debian_package python3-venv
        python3 -m venv "$TOOLS/python"
        "$TOOLS/python/bin/pip" install --quiet --disable-pip-version-check -r .ci/requirements.txt
        cp .ci/requirements.txt "$TOOLS/python"
    fi
    PATH="$TOOLS/python/bin:$PATH"
}

# Installs the packages of `.ci/package.json` in $TOOLS/node.
node_tools() {
    debian_tool npm npm
    if ! cmp -s .ci/package.json "$TOOLS/node/installed.json"; then
        mkdir -p "$TOOLS/node"
        cp .ci/package.json "$TOOLS/node"
        npm install --prefix "$TOOLS/node" --no-audit --no-fund --loglevel=error
        cp .ci/package.json "$TOOLS/node/installed.json"
    fi
}

# The programs and examples that `cargo test --workspace` leaves in target/debug. After the step `tests`, this
# compiles nothing. Another set of packages or features would compile the libraries again.
programs() {
    cargo test --locked --quiet --workspace --no-run
}
