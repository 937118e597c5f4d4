#!/usr/bin/env bash
# A runner for Cargo: `once.sh LOG PROGRAM ARGUMENT...` runs a test program, unless this log of `cargo test` names it.
set -euo pipefail

# The hash after the name depends on the optimisation.
program="${2##*/}"
if ! grep -qF "/deps/${program%-*}-" "$1"; then
    exec "${@:2}"
fi
echo 'ci: these tests have run already'
