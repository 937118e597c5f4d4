#!/usr/bin/env bash
# Builds the files of a release, with their checksums: `bash .ci/pack.sh [OPTION]... [crates] [npm] [host] [python] [typescript]`.
# Without a name, it builds all parts. docs/running/installing.md describes the files.
#
#   --out FOLDER      the folder for the files; default target/dist
#   --profile NAME    the profile of Cargo for crdt-host; default release-lto
#   --program FILE    pack this crdt-host, and build none
#
# The script also runs in the Bash 3 of macOS, and in Git Bash on Windows.
set -euo pipefail

usage() {
    echo "pack: $1" >&2
    sed -n '2,7s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
    exit 2
}

absolute() {
    case "$1" in
    /* | ?:*) echo "$1" ;;
    *) echo "$PWD/$1" ;;
    esac
}

out='' profile='' program='' parts=''
while (($# > 0)); do
    if [[ "$1" =~ ^--(out|profile|program)$ && -z "${2:-}" ]]; then
        usage "$1 needs a value"
    fi
    case "$1" in
    --out) out="$(absolute "$2")" && shift ;;
    --profile) profile="$2" && shift ;;
    --program) program="$(absolute "$2")" && shift ;;
    crates | npm | host | python | typescript) parts="$parts $1" ;;
    *) usage "unknown argument $1" ;;
    esac
    shift
done
if [[ -n "$profile" && -n "$program" ]]; then
    usage '--program builds nothing, so it takes no --profile'
fi

cd "$(dirname "${BASH_SOURCE[0]}")/.."
version="$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)"
target_dir="$(cargo metadata --format-version 1 --no-deps | sed 's/.*"target_directory":"\([^"]*\)".*/\1/; s|\\\\|/|g')"
out="${out:-$target_dir/dist}"
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
# The files reach $out only if all parts succeed.
files="$scratch/files"
mkdir "$files"

pack_crates() {
    local name crates=(crdt-core-derive crdt-core crdt-sync crdt-web crdt-host)
    # Cargo resolves the crates of one call among themselves, and not in the registry. `.ci/install.sh` compiles them.
    cargo package --locked --allow-dirty --no-verify "${crates[@]/#/--package=}"
    for name in "${crates[@]}"; do
        cp "$target_dir/package/$name-$version.crate" "$files"
    done
}

# The script `prepack` of the package builds the module.
pack_npm() {
    npm pack ./crdt-web/npm --ignore-scripts=false --loglevel=warn --pack-destination "$files"
    has_version "crdt-web-$version.tgz" crdt-web/npm/package.json
}

pack_python() {
    python3 -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir "$files" ./crdt-host/clients/python
    has_version "crdt_client-$version-py3-none-any.whl" crdt-host/clients/python/pyproject.toml
}

# The script `prepack` of the package compiles it.
pack_typescript() {
    npm pack ./crdt-host/clients/typescript --ignore-scripts=false --loglevel=warn --pack-destination "$files"
    has_version "crdt-client-$version.tgz" crdt-host/clients/typescript/package.json
}

# has_version FILE MANIFEST
has_version() {
    if [[ ! -f "$files/$1" ]]; then
        echo "pack: $2 does not have the version $version" >&2
        return 1
    fi
}

pack_host() {
    local system name ending=''
    system="$(rustc -vV | sed -n 's/^host: //p')"
    name="crdt-host-$version-$system"
    if [[ "$system" == *windows* ]]; then
        ending=.exe
    fi
    if [[ -z "$program" ]]; then
        profile="${profile:-release-lto}"
        # The variable replaces the flags that `.cargo/config.toml` has for the tests.
        RUSTFLAGS="${RUSTFLAGS:-}" cargo build --locked --package crdt-host --features aws-lc-rs --profile "$profile"
        case "$profile" in
        dev | test) profile=debug ;;
        bench) profile=release ;;
        esac
        program="$target_dir/$profile/crdt-host$ending"
    fi
    mkdir "$scratch/$name"
    cp "$program" "$scratch/$name/crdt-host$ending"
    # The linker of Windows writes the symbols to another file.
    if [[ -z "$ending" ]]; then
        strip "$scratch/$name/crdt-host"
    fi
    cp -R crdt-host/{README.md,LICENSE-*,openapi.json,crdt-host.service,install.sh,alerts.yml,kubernetes} "$scratch/$name"
    licences_of_dependencies >"$scratch/$name/THIRD-PARTY.txt"
    COPYFILE_DISABLE=1 tar -czf "$files/$name.tar.gz" -C "$scratch" "$name"
}

# Most licences require their text beside a compiled program.
licences_of_dependencies() {
    local name release licence file
    cargo tree --locked --package crdt-host --edges normal,no-proc-macro --prefix none --format '{p} {l}' |
        grep -v -e '^crdt-' -e '(\*)$' | sort -u | while read -r name release licence; do
        printf '\n======== %s %s: %s\n' "$name" "$release" "$licence"
        find "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$name-${release#v}" -type f \
            \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' \) | sort | while read -r file; do
            echo
            cat "$file"
        done
    done
}

for part in ${parts:-crates npm host python typescript}; do
    "pack_$part"
done

checksum=(sha256sum)
command -v sha256sum >/dev/null || checksum=(shasum -a 256)
(cd "$files" && "${checksum[@]}" -- crdt[-_]* >SHA256SUMS)
mkdir -p "$out"
cp "$files"/* "$out"
echo "pack: $out has these files:"
cat "$out/SHA256SUMS"
