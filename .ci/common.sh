# shellcheck shell=bash
# The functions that the scripts in `.ci` share. The step NAME is the function `step_NAME`, and NAME/PART calls it with PART.

# Tools that the machine lacks are installed here, for all clones.
readonly TOOLS="${XDG_CACHE_HOME:-$HOME/.cache}/crdt-ci"
readonly ROOT="$PWD"
export CARGO_TERM_COLOR=never
# A first build without incremental data is a fifth faster.
export CARGO_INCREMENTAL="${CARGO_INCREMENTAL:-0}"

scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
# Each step has a folder here, with its log, its result and the reasons of its skips.
results="$scratch/results"

# steps_of [NAME]: prints the steps of a group or the step with this name, or all steps. A row of STEP_GROUPS is `GROUP: STEP...`.
steps_of() {
    local row step
    for row in "${STEP_GROUPS[@]}"; do
        for step in ${row#*:}; do
            if [[ $# == 0 || "$1" == "$step" || "$1" == "${step%/*}" || "$1" == "${row%%:*}" ]]; then
                echo "$step"
            fi
        done
    done | awk '!seen[$0]++'
}

# run_steps NAME...: runs these steps and groups, and reports their results. A failed step does not stop the
# others. A step that has passed runs again only if it is named itself.
run_steps() {
    local name steps=()
    if [[ "$*" == --list ]]; then
        steps_of
        return
    fi
    for name in "$@"; do
        if [[ -z "$(steps_of "$name")" ]]; then
            echo "ci: $0 has no step or group '$name'. .ci/run and .ci/full have different steps. This script has:" >&2
            printf '  %s\n' "${STEP_GROUPS[@]}" >&2
            exit 2
        fi
        mapfile -t -O "${#steps[@]}" steps < <(steps_of "$name")
    done
    for name in "$@"; do
        rm -rf "${results:?}/$name"
    done
    run_pending "${steps[@]}"
    report "${steps[@]}"
}

# run_pending STEP...: runs the steps that have not passed yet.
run_pending() {
    local name
    for name in "$@"; do
        if ! grep -qs '^passed' "$results/$name/result"; then
            run_step "$name"
        fi
    done
}

# run_step NAME: runs a step, and records its result. An interrupted step has none.
run_step() {
    local step_folder="$results/$1" begin=$SECONDS result=passed status call
    IFS=/ read -ra call <<<"step_$1"
    rm -rf "$step_folder"
    mkdir -p "$step_folder"
    echo "ci: == $1"
    # In a condition, Bash would ignore the failures inside the step.
    set +e
    (
        set -e
        "${call[@]}"
    ) 2>&1 | tee "$step_folder/log"
    status=$?
    set -e
    if ((status != 0)); then
        result=FAILED
    elif [[ -e "$step_folder/skips" ]]; then
        result=skipped
    fi
    printf '%-7s %5d s  %s\n' "$result" $((SECONDS - begin)) "$1" | tee "$step_folder/result" | sed 's/^/ci: /'
}

# report STEP...: prints the results, then the skips and the failures. Exits if a step has failed or has no result.
report() {
    local name result skipped=() failed=()
    echo "ci: the results of $# of $(steps_of | wc -l) steps, after $SECONDS s"
    for name in "$@"; do
        result="$(cat "$results/$name/result" 2>/dev/null || echo "no result of $name")"
        echo "ci: $result"
        case "$result" in
        passed*) ;;
        skipped*) skipped+=("$name") ;;
        *) failed+=("$name") ;;
        esac
    done
    for name in "${skipped[@]}"; do
        sed "s#^#ci: skipped in $name: #" "$results/$name/skips"
    done
    if ((${#failed[@]} > 0)); then
        echo "ci: FAILED: ${failed[*]}" >&2
        exit 1
    elif ((${#skipped[@]} > 0)); then
        echo "ci: no step failed, but these were skipped wholly or in part: ${skipped[*]}"
    else
        echo 'ci: all passed'
    fi
}

# skip REASON: records that the running step leaves out a check.
skip() {
    echo "ci: skipped: $1"
    echo "$1" >>"$step_folder/skips"
}

# install_cargo_tool PACKAGE[@VERSION]: installs a cargo subcommand. It is built without optimisation, which would take
# minutes and save seconds. Some tools ask for it even in their debug builds.
install_cargo_tool() {
    cargo install --locked --debug --config 'profile.dev.package."*".opt-level=0' --config profile.dev.debug=false "$1"
}

# cargo_tool PACKAGE: installs a missing cargo subcommand.
cargo_tool() {
    command -v "$1" >/dev/null || install_cargo_tool "$1"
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
    (
        # apt fails if another step is using it.
        flock 9
        # The scripts of a package control its service through these programs.
        mkdir -p "$scratch/no-services"
        for program in invoke-rc.d update-rc.d deb-systemd-invoke deb-systemd-helper; do
            ln -sf /bin/true "$scratch/no-services/$program"
        done
        apt-get update -qq &&
            DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends \
                -o DPkg::Path="$scratch/no-services:/usr/sbin:/usr/bin:/sbin:/bin" "$1" 9>&-
    ) 9>"$scratch/apt-lock"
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

# Builds the programs that `cargo test-optimised` leaves in target/debug, once in a run. After the step `tests`, this
# compiles nothing. Another set of packages or features would compile the libraries again.
programs() {
    if [[ ! -e "$scratch/programs" ]]; then
        cargo test-optimised --locked --quiet --workspace --tests --no-run && touch "$scratch/programs"
    fi
}

# Builds the module of the npm package, once in a run.
npm_package() {
    if [[ ! -e "$scratch/npm-package" ]]; then
        bash crdt-web/build.sh
        touch "$scratch/npm-package"
    fi
}

# web_tests ARGUMENT...: runs tests of the npm package, with the programs in target/debug.
web_tests() {
    local status=0
    debian_tool npm npm
    if ! rustup target add wasm32-unknown-unknown >"$scratch/rustup" 2>&1; then
        skip "wasm32-unknown-unknown cannot be installed here: $(tail -n 1 "$scratch/rustup")"
        return
    fi
    npm_package
    BUILD=no PROGRAMS="$ROOT/target/debug" WORK="$ROOT/target" bash crdt-web/tests/browser/run.sh "$@" 2>"$scratch/web" || status=$?
    cat "$scratch/web" >&2
    if ((status == 77)); then
        skip "$(tail -n 1 "$scratch/web")"
        return
    fi
    return "$status"
}
