#!/usr/bin/env bash
# Plants six faults in a copy of the sources, one at a time. The exhaustive check must find each of them.
#
#   bash benches/models/exhaustive/planted.sh
#
# The checkout stays unchanged. Later runs reuse the dependencies in target/planted.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
if (($# > 0)); then
    echo 'usage: planted.sh' >&2
    exit 2
fi

readonly TARGET="${CARGO_TARGET_DIR:-target}/planted"
copy="$(mktemp -d)"
trap 'rm -rf "$copy"' EXIT

mkdir "$copy/benches"
cp -R Cargo.lock crdt-core crdt-sync "$copy"
cp -R benches/models "$copy/benches"
# A workspace of these packages only, without optimisation: the builds take longer than the small cases.
sed -e '/^members = \[$/,/^\]$/d' -e '/^\[profile\./,$d' Cargo.toml |
    awk '{ print } $0 == "[workspace]" { print "members = [\"benches/models\"]" }' >"$copy/Cargo.toml"

build() {
    CARGO_PROFILE_DEV_DEBUG=false cargo build --quiet --manifest-path "$copy/Cargo.toml" --target-dir "$TARGET" \
        --bin exhaustive
}

# plant FAULT CASE PROPERTY FILE OLD NEW: replaces OLD by NEW, and expects that CASE breaks PROPERTY.
plant() {
    local fault="$1" case="$2" property="$3" file="$4" old="$5" new="$6" text output status=0
    printf '\n== %s\n%s\n  - %s\n  + %s\n' "$fault" "$file" "$old" "$new"
    text="$(<"$file")"
    if [[ "$text" != *"$old"* || "${text#*"$old"}" == *"$old"* ]]; then
        echo "error: $file does not have the old text exactly once; adapt this script" >&2
        exit 1
    fi
    printf '%s\n' "${text%%"$old"*}$new${text#*"$old"}" >"$copy/$file"
    build
    output="$("$TARGET/debug/exhaustive" "$case")" || status=$?
    echo "$output"
    if ((status != 1)) || [[ "$output" != *"broken: $property"* ]]; then
        echo "error: the check did not report \"$property\"" >&2
        exit 1
    fi
    cp "$file" "$copy/$file"
}

echo '== Without a fault'
build
"$TARGET/debug/exhaustive" small-merge small-network small-store small-order small-handoff

plant 'Protocol: an update counts as a duplicate if a later one of its writer has arrived' \
    small-network 'convergence' crdt-sync/src/proto/machine/replication/push/receive.rs \
    'if self.state.held().contains(update_id) {' \
    'if self.state.held().max(update_id.replica) >= update_id.seq {'

plant 'Order: an update is applied although the named ones are missing' \
    small-order 'causal order' crdt-sync/src/proto/machine/replication/causal_order/mod.rs \
    'missing.retain(|update| !held.contains(*update));' \
    'missing.clear();'

plant 'Durability: a batch counts as durable although its write has failed' \
    small-store 'an acknowledged write is lost' crdt-sync/src/proto/machine/storage/batches.rs \
    'disk.failed();' \
    'if !disk.written() { disk.failed() }'

plant 'Handoff: a node keeps the ids that it has granted' \
    small-handoff 'unique ids' crdt-sync/src/proto/machine/membership/id_reuse.rs \
    'pool.spare.split_off(kept);' \
    'pool.spare[kept..].to_vec();'

plant 'Handoff: a node still writes under the id that it offers' \
    small-handoff 'unique ids' crdt-sync/src/proto/state/writer.rs \
    'self.writer.take().map(' \
    'self.writer.as_ref().map('

plant 'Merge: an entry is added again although its dot was seen and removed' \
    small-merge 'removed data returns' crdt-core/src/doc/merge.rs \
    'if !self.index.mark_seen(position, seq, seq) {' \
    'if !self.index.mark_seen(position, seq, seq) && self.last_live(position, seq, seq).is_some() {'

printf '\nThe check found all six faults.\n'
