#!/usr/bin/env bash
# Mutation testing: measures how many small bugs the tests of crdt-core and crdt-sync catch.
#
#   bash .ci/mutants.sh [--commit COMMIT] [--seed SEED] [--count COUNT] [PACKAGE...]
#
# `--help` describes the method. A missed mutant does not fail the script, because it can be equivalent to the original.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source .ci/common.sh

# Another version would generate other mutants.
readonly GENERATOR=27.1.0

if [[ "$(cargo mutants --version 2>/dev/null)" != "cargo-mutants $GENERATOR" ]]; then
    install_cargo_tool "cargo-mutants@$GENERATOR"
fi
python_tools
python3 -B .ci/mutants/score.py "$@"
