#!/usr/bin/env bash
# Mutation testing: measures how many small bugs the tests of crdt-core catch in the committed code.
#
#   bash .ci/mutants.sh [SEED [COUNT]]
#
# The sample depends on the seed, on the sources and on the version of cargo-mutants. target/mutants keeps all logs.
# A missed mutant does not fail the script, because it can be equivalent to the original.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source .ci/common.sh

readonly SEED="${1:-1}" COUNT="${2:-60}" LOGS="$ROOT/target/mutants"
# The five basic types, the causal context and the merge.
readonly FILES=(
    crdt-core/src/counter/{grow,pn,of_runs,runs,records,sums}.rs
    crdt-core/src/{register/lww,register/stamped,view/place,set/or,map/lww}.rs
    crdt-core/src/clock/{context,intervals,bits,packed}.rs
    crdt-core/src/doc/{merge,delta}.rs
)
readonly OUTCOMES=(caught missed timeout unviable)

mutants() {
    cargo mutants --package crdt-core "${FILES[@]/#/--file=}" "$@"
}

# Prints the mutants with the lowest hashes, because the shuffle of cargo-mutants takes no seed.
sample() {
    local name
    mutants --list | while read -r name; do
        echo "$(sha256sum <<<"$SEED $name" | cut -c -64) $name"
    done | LC_ALL=C sort | sed -n "1,${COUNT}s/^[^ ]* //p"
}

# stage PROGRAM: runs a test program on the mutants that are still missed.
stage() {
    local package=crdt-core-tests options=(--locked "--test=$1") patterns begin outcome status=0
    if [[ "$1" == unit ]]; then
        package=crdt-core
        options=(--locked --lib)
    fi
    # The baseline of cargo-mutants would test the mutated package, but most tests are in another one.
    cargo nextest run --package "$package" "${options[@]}" --no-run
    begin=$SECONDS
    cargo nextest run --package "$package" "${options[@]}" --status-level fail

    mapfile -t patterns < <(sed 's/[][\\.*+?(){}|^$]/\\&/g; s/.*/--re=^&$/' "$LOGS/missed.txt")
    # Nextest stops at the first failed test.
    mutants "${patterns[@]}" --in-place --baseline skip --timeout $((60 + 5 * (SECONDS - begin))) --output "$LOGS/$1" \
        --test-tool nextest --test-package "$package" "${options[@]/#/--cargo-arg=}" || status=$?
    # The status is 2 for a missed mutant, and 3 for a timeout.
    if ((status != 0 && status != 2 && status != 3)); then
        return "$status"
    fi
    # cargo-mutants 27.1 also runs deletions of struct fields that match no pattern. They must not count.
    mv "$LOGS/missed.txt" "$scratch/selected"
    for outcome in "${OUTCOMES[@]}"; do
        comm -12 <(sort "$scratch/selected") <(sort "$LOGS/$1/mutants.out/$outcome.txt") >>"$LOGS/$outcome.txt"
    done
}

cargo_tool cargo-mutants
cargo_tool cargo-nextest
# A saved failure of one mutant would become a test case for the next.
export CARGO_INCREMENTAL=1 PROPTEST_DISABLE_FAILURE_PERSISTENCE=1 PROPTEST_MAX_SHRINK_ITERS=0
rm -rf "$LOGS"
mkdir -p "$LOGS"
# All stages share one copy and its builds. An interrupted run then leaves no mutant in the clone.
git archive --prefix=tree/ HEAD | tar -x -C "$scratch"
cd "$scratch/tree"

sample | tee "$LOGS/sample.txt" >"$LOGS/missed.txt"
# The program that compiles for longest gets the fewest mutants.
for program in unit laws api; do
    if [[ -s "$LOGS/missed.txt" ]]; then
        stage "$program"
    fi
done
echo "ci: $(cargo mutants --version), seed $SEED"
for outcome in "${OUTCOMES[@]}"; do
    echo "ci: $outcome: $(wc -l <"$LOGS/$outcome.txt")"
done
cat "$LOGS/missed.txt"
