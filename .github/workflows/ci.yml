name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "0 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}-${{ github.event_name }}
  cancel-in-progress: true

env:
  CARGO_INCREMENTAL: "0"

defaults:
  run:
    shell: bash

jobs:
  # Each change gets `.ci/run`.
  run:
    strategy:
      fail-fast: false
      matrix:
        group: [sources, programs]
    uses: ./.github/workflows/group.yml
    with:
      script: run
      group: ${{ matrix.group }}

  # All steps of `.ci/full`, also those of its group `release`, run each night and on request.
  full:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        group: [files, guides, large, histories, releases, builds, emulators, fuzzing, rivals, rules, seeds, models, mutations]
    uses: ./.github/workflows/group.yml
    with:
      script: full
      group: ${{ matrix.group }}

  # The README's commands, and the packages. Many tests of the programs need Linux.
  others:
    strategy:
      fail-fast: false
      matrix:
        system: [macos-15, windows-2025]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup default stable
      - run: cargo run --locked --bin gossip-demo
      - run: cargo test --locked --test laws --test real
      - run: cargo test --locked -p crdt-core -p crdt-core-tests
      - run: bash .ci/pack.sh --profile dev crates host
      - run: bash .ci/install.sh target/dist crates host
