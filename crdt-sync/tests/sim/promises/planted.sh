#!/usr/bin/env bash
# Switches off each rule behind the six promises, one at a time. The simulation of whole hosts must notice each.
# For a rule named `engine-*`, the invariants of `../invariants.rs` must, with the seeds of the regular tests.
#
#   bash crdt-sync/tests/sim/promises/planted.sh [RULE...]    with the rule `none`, all promises must hold for PROMISE_SEEDS
#   bash crdt-sync/tests/sim/promises/planted.sh --check      only check that each switch fits the sources
#
# The switches are in a copy of the sources, which is built once. Later runs reuse it from target/planted-rules.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../../.."

readonly PLACE="${CARGO_TARGET_DIR:-target}/planted-rules" SEEDS=2000 STEP=50
readonly CORE=crdt-core/src/json MACHINE=crdt-sync/src/proto/machine PROTO=crdt-sync/src/proto
readonly HOST=crdt-sync/src/host/proto
readonly BOOTSTRAP=$HOST/replica_hosts/bootstrap.rs
copy="$(mktemp -d)"
trap 'rm -rf "$copy"' EXIT
rules=()

mkdir -p "$copy/check/sim"
cp -R Cargo.lock crdt-core crdt-sync "$copy"
cp -R crdt-sync/tests/sim/{promises,collect.rs,invariants.rs,retire.rs} "$copy/check/sim"
echo 'mod sim { mod collect; mod invariants; mod promises; mod retire; }' | cat crdt-sync/tests/size.rs - >"$copy/check/main.rs"
sed -e '/^members = \[$/,/^\]$/d' -e '/^\[profile\./,$d' Cargo.toml |
    awk '{ print } $0 == "[workspace]" { print "members = [\"check\"]" }' >"$copy/Cargo.toml"
printf '[profile.dev]\nopt-level = 2\ndebug = false\nincremental = false\n' >>"$copy/Cargo.toml"
cat >"$copy/check/Cargo.toml" <<'END'
[package]
name = "check"
edition.workspace = true

[[test]]
name = "check"
path = "main.rs"

[dependencies]
crdt-core.workspace = true
crdt-sync = { workspace = true, features = ["host", "sim"] }
END
cat >>"$copy/crdt-core/src/lib.rs" <<'END'

/// Returns whether a rule is switched off.
pub fn is_off(rule: &str) -> bool {
    static OFF: std::sync::OnceLock<std::string::String> = std::sync::OnceLock::new();
    OFF.get_or_init(|| std::env::var("RULE_OFF").unwrap_or_default()) == rule
}
END

# switch RULE FILE OLD NEW: replaces OLD by NEW, in which OFF tells whether the rule is switched off.
switch() {
    local rule="$1" file="$2" old="$3" new="$4" text before after owner=crdt_core
    text="$(<"$copy/$file")"
    # A pattern that begins with `*` would take quadratic time here.
    before="${text%%"$old"*}"
    after="${text:${#before}+${#old}}"
    if [[ "$text" != *"$old"* || "$after" == *"$old"* ]]; then
        echo "error: $file does not have \"$old\" exactly once; adapt this script" >&2
        exit 1
    fi
    [[ "$file" != crdt-core/* ]] || owner=crate
    new="${new//OFF/"$owner::is_off(\"$rule\")"}"
    printf '%s\n' "$before$new$after" >"$copy/$file"
    [[ " ${rules[*]} " == *" $rule "* ]] || rules+=("$rule")
}

# holds RULE FILE CONDITION: without the rule, the condition always holds. With `fails`, it never does.
holds() { switch "$1" "$2" "$3" "(OFF || $3)"; }
fails() { switch "$1" "$2" "$3" "(!OFF && $3)"; }

# The engine. The types forbid the first bug, so its switch also opens a private field.
switch engine-snapshot $PROTO/membership/stability.rs 'struct Stable(' 'struct Stable(pub '
switch engine-snapshot $MACHINE/stability/mod.rs 'collects.then_some(stable)' 'collects.then_some(if OFF { Stable(Box::new(self.state.doc().context().into())) } else { stable })'
switch engine-takeover $PROTO/escrow/takeover.rs 'Change::Takeover(demands)' 'if OFF { Change::Marks } else { Change::Takeover(demands) }'
switch engine-restart $PROTO/escrow/takeover.rs 'Change::Rights(demands), now);' 'if OFF { Change::Marks } else { Change::Rights(demands) }, now);'
switch engine-grant $PROTO/escrow/rights.rs 'Change::Rights(demands)' 'if OFF { Change::Marks } else { Change::Rights(demands) }'
switch engine-sale $PROTO/escrow/rights.rs 'self.withhold_until_durable();' 'if !OFF { self.withhold_until_durable(); }'
holds engine-own-store $PROTO/membership/stability.rs 'is_stored(&round.updates)'
holds engine-all-agree $PROTO/membership/stability.rs 'round.agreed.contains(name)'
holds engine-peer-store $MACHINE/stability/mod.rs 'peer.updates.replicated().is_superset(&round.updates)'
# The keepers
switch keepers-agree $MACHINE/stability/mod.rs 'ReplicaHosts::Named(names) => {' 'ReplicaHosts::Named(_) if OFF => Some(Vec::new()), ReplicaHosts::Named(names) => {'
switch own-doubt $HOST/replica_hosts/view.rs '!self.is_in_doubt && !self.differed' '(OFF || !self.is_in_doubt) && !self.differed'
fails doubt-of-peers $HOST/replica_hosts/view.rs 'linked.trust().is_some_and(|theirs| theirs.is_in_doubt)'
holds former-holders $HOST/replica_hosts/view.rs 'link.progress == Progress::Clear'
switch sure $HOST/replica_hosts/review.rs 'let incomplete =' 'let incomplete = if OFF { BTreeSet::new() } else '
holds moved-lines $HOST/replica_hosts/review.rs 'other.holds(&view.local_name, name)'
holds stored-roster $BOOTSTRAP '!origin.was_confirmed'
# P1
switch parsed-request $CORE/idempotency.rs 'let hashes = if ' 'let hashes = if !OFF && '
switch two-bodies $CORE/conflicts.rs 'in self.reused_keys()' 'in self.reused_keys().filter(|_| !OFF)'
holds repair-of-repeats $CORE/idempotency.rs 'dead.runs() >= limit'
switch held-units $CORE/idempotency.rs 'holds_units: are_all_upgraded' 'holds_units: !OFF && are_all_upgraded'
# P2
fails mark-of-stock $CORE/node/register.rs 'id >> 32 == MARK'
holds shares $PROTO/escrow/stock.rs 'ids.is_empty()'
switch reclaim $PROTO/escrow/stranded.rs 'self.recount_stranded(true, now)' 'self.recount_stranded(!OFF, now)'
fails reclaim-held-units $PROTO/escrow/stranded.rs 'json.has_held_units()'
fails move-held-units $MACHINE/named_documents/handover.rs 'json.has_held_units()'
# P3
switch write-asks $HOST/tasks/expiry.rs 'acks.check_deadline(host, name, Some(&exchanged))?;' 'if !OFF { acks.check_deadline(host, name, Some(&exchanged))?; }'
holds expiry-asks $HOST/tasks/expiry.rs 'acks.check_deadline(host, &name, None).is_ok()'
holds clocks $HOST/deletion/clocks.rs 'ahead.unsigned_abs() < TOLERANCE_MS'
fails agreed-time $HOST/deletion/table.rs 'self.is_due(key, self.times.agreed_ms)'
switch agreed-time $HOST/deletion/table.rs 'self.clocks.lower_median(now).max(self.times.agreed_ms)' 'self.clocks.lower_median(now).max(if OFF { 0 } else { self.times.agreed_ms })'
switch filing-of-deadlines $HOST/deletion/tombstone.rs 'let key = if ' 'let key = if OFF { now_ms } else if '
# P4
switch probe $HOST/replica_hosts/barrier.rs 'Some(Some(state)) => state,' 'Some(_) if OFF => return true, Some(Some(state)) => state,'
switch running-exchanges $HOST/replica_hosts/barrier.rs 'if !self.is_about_all' 'if OFF || !self.is_about_all'
switch ready-when-sure $BOOTSTRAP '|| awaits_donor' '|| !OFF && awaits_donor'
fails stored-join $BOOTSTRAP 'origin.is_joining'
fails discovery $BOOTSTRAP 'self.started_empty()'
fails document-before-digest $HOST/multidoc/policy.rs 'link.name_of(&key).is_none()'
holds catch-up $BOOTSTRAP 'stage == Stage::Arrived'
fails freeze $BOOTSTRAP 'now >= self.now + PROCESS_PAUSE'
fails old-comparison $BOOTSTRAP 'comparison.started_at < self.resumed'
switch own-blocker $HOST/replica_hosts/review.rs '&& !has_all_deliveries' '&& (OFF || !has_all_deliveries)'
fails recheck $HOST/replica_hosts/view.rs 'link.backlog.is_recheck()'
fails empty-backup $PROTO/readiness/origin.rs 'self.is_copy'
switch links-after-thaw $BOOTSTRAP 'let has_just_resumed = ' 'let has_just_resumed = !OFF && '
fails expected-document $HOST/replica_hosts/absence.rs 'link.backlog.is_expected(&key)'
fails next-document $HOST/multidoc/deletion.rs 'mux.shares_deletions() && mux.keeps_all()'
fails tombstones-at-stop $HOST/tasks/drain.rs 'self.tombstones.contains(key)'
switch lookup $HOST/replica_hosts/lookup.rs 'if !is_behind {' 'if OFF || !is_behind {'
switch lookup-of-tombstones $HOST/multidoc/backlog.rs '[*key, paired_key(*key)]' '[*key, if OFF { *key } else { paired_key(*key) }]'
holds majority $HOST/replica_hosts/quorum.rs '2 * votes > 1 + others.len()'
holds votes $HOST/replica_hosts/quorum.rs 'self.may_vote(peer, name)'
switch lookup-before-link $BOOTSTRAP 'is_dialling || self' '!OFF && is_dialling || !OFF && self'
switch substreams-after-pause $HOST/multidoc/policy.rs 'restart_substreams(link);' 'if !OFF { restart_substreams(link); }'
holds complete-backup $HOST/replica_hosts/review.rs 'self.state != HostState::Refused && self.incomplete.is_empty()'
switch whole-transfer $MACHINE/replication/state_transfer/receiver.rs '        let is_member = self.peers.get(&peer).is_some_and(|peer| peer.is_member());' \
    'if OFF { self.state.doc_mut().merge_pending(); self.state.doc_mut().begin_pending(&CausalContext::default()); }
    let is_member = self.peers.get(&peer).is_some_and(|peer| peer.is_member());'
switch reporters-of-mesh $MACHINE/replication/acks/mesh.rs '|tag| reporters.contains(&tag)' '|tag| OFF || reporters.contains(&tag)'
# P5
fails age-of-store $HOST/deletion/table.rs 'self.covered_ms < other.purged'
fails inherited-age $HOST/deletion/table.rs 'self.inherits_age && theirs.covered_ms > 0'
switch second-check $HOST/deletion/table.rs 'Ok(has_aged.then(' 'Ok((!OFF && has_aged).then('
switch age-of-backup crdt-sync/src/host/sim/duties.rs 'known.ensure_covered_time(now)' 'if !OFF { known.ensure_covered_time(now) }'
holds purge-asks $HOST/tasks/expiry.rs 'acks.check_members().is_ok()'
holds purge-asks $HOST/tasks/expiry.rs 'best_case.check_members().is_ok()'
# P6
switch absence $HOST/replica_hosts/view.rs '>= UNREACHABLE_AFTER' '>= UNREACHABLE_AFTER && !OFF'
switch restart-is-no-absence $HOST/replica_hosts/view.rs '>= UNREACHABLE_AFTER' '>= UNREACHABLE_AFTER * u32::from(!OFF)'
switch missing-when-ready $BOOTSTRAP 'state => state.is_ready()' 'state => OFF || state.is_ready()'
switch away-at-start $BOOTSTRAP '(_, Reachability::Passive) =>' '(None, Reachability::Unlinked) if OFF => PeerState::Unlinked, (_, Reachability::Passive) =>'
fails outnumbered $BOOTSTRAP 'current < others'
switch quorum $HOST/replica_hosts/quorum.rs 'if !self.state.is_ready()' 'if OFF || !self.state.is_ready()'
holds grace $BOOTSTRAP 'self.now < since + GRACE'
fails mark-of-comparison $HOST/replica_hosts/coverage.rs 'host.completeness(|ours| ours.bootstrap.is_comparing())'
fails mark-of-transfers $HOST/replica_hosts/coverage.rs 'link.backlog.is_receiving()'
switch mark-of-lost-links $HOST/replica_hosts/coverage.rs 'if !has_arrived(' 'if !OFF && !has_arrived('
fails patience $BOOTSTRAP 'self.now >= progressed + STALL_TIMEOUT'
holds end-of-thaw $BOOTSTRAP 'self.now < at + UNREACHABLE_AFTER'
fails comparison-after-freeze $HOST/multidoc/policy.rs 'backlog.started_at() < resumed'
fails former-name $PROTO/membership/roster/stored.rs 'rows == 1 + self.retired().len()'
switch unstarted-peer $HOST/replica_hosts/view.rs 'self.unreached.is_empty() || ' 'self.unreached.is_empty() || !OFF && '
switch newcomer $HOST/replica_hosts/view.rs 'member.is_newcomer = ' 'member.is_newcomer = !OFF && '
switch weak-creation $CORE/edit/mod.rs 'Some(weak) => weak,' 'Some(weak) => if OFF { self.value.inner.stamp() } else { weak },'
switch key-alone $CORE/idempotency.rs 'if is_upgraded { 0 }' 'if !OFF && is_upgraded { 0 }'
switch equal-creations $CORE/stock.rs '.map(|_| CREATION_REQUEST)' '.filter(|_| !OFF).map(|_| CREATION_REQUEST)'
fails shares-of-deliveries $PROTO/escrow/deliveries.rs 'self.view().has_store'
switch stored-admission $HOST/replica_hosts/completeness.rs 'is_stored: start' 'is_stored: !OFF && start'
switch owner-admission $HOST/replica_hosts/owner.rs 'if !view.is_sparse {' 'if !OFF && !view.is_sparse {'
holds admission $HOST/replica_hosts/shares.rs 'hosts().all(has_delivered)'
switch epochs $HOST/replica_hosts/shares.rs 'ours.admission.epoch == Some(epoch)' '(OFF && ours.is_complete() || ours.admission.epoch == Some(epoch))'
fails one-list $CORE/shares.rs 'key.list_hash != self.list_hash()'
holds lowest-bid $CORE/shares.rs 'bid.member == taker.name && is_stable(bid.topic())'

if [[ "$*" == --check ]]; then
    echo "the switches of ${#rules[@]} rules fit the sources"
    exit
fi

# Unchanged files keep their times, so that cargo reuses its work.
(cd "$copy" && find . -type f) | while read -r file; do
    cmp -s "$copy/$file" "$PLACE/sources/$file" || { mkdir -p "$PLACE/sources/${file%/*}" && cp "$copy/$file" "$PLACE/sources/$file"; }
done
program="$(RUSTFLAGS='--cap-lints allow' cargo test --no-run --manifest-path "$PLACE/sources/Cargo.toml" --target-dir "$PLACE" \
    --message-format json-render-diagnostics --package check | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p')"

# finds RULE LABEL TEST SEEDS: prints the first broken promise, if there is one.
finds() {
    local output
    output="$(RULE_OFF="$1" PROMISE_SEEDS="$4" "$program" "$3" 2>&1)" && return 1
    # Otherwise a fault of the product would count as a find for each rule.
    if ! PROMISE_SEEDS="$4" "$program" "$3" >/dev/null 2>&1; then
        echo "error: cannot check the rule $1, because a promise breaks with all rules on ($2)" >&2
        exit 1
    fi
    printf '%-22s %-18s %s\n' "$1" "$2" "$(grep -m 1 '^broken: ' <<<"$output" | cut -d : -f 2,3)"
}

missed() {
    echo "error: nothing breaks without the rule $1" >&2
    status=1
}

(($# > 0)) || set -- none "${rules[@]}"
status=0
for rule in "$@"; do
    if [[ "$rule" == none ]]; then
        "$program" "${PROMISE_SEEDS:+random}" && continue
        echo 'error: a promise breaks although all rules are on' >&2
        exit 1
    fi
    if [[ "$rule" == engine-* ]]; then
        finds "$rule" 'regular seeds' sim::collect 0 || finds "$rule" 'regular seeds' sim::retire 0 || missed "$rule"
        continue
    fi
    finds "$rule" 'written history' written 0 && continue
    finds "$rule" 'creations' creations 0 && continue
    for ((first = 0; first < SEEDS; first += STEP)); do
        finds "$rule" "seeds $first..$((first + STEP))" random "$first..$((first + STEP))" && continue 2
    done
    missed "$rule"
done
exit $status
