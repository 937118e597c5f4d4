# Runs one group of steps of a script in `.ci`.
name: Group

on:
  workflow_call:
    inputs:
      script: { type: string, required: true }
      group: { type: string, required: true }

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  # The scripts install Debian's packages, as root.
  steps:
    runs-on: ubuntu-24.04
    container: rust:1-bookworm
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The checks against earlier releases need the history.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - run: git config --global --add safe.directory '*'
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ inputs.group }}
          cache-directories: ~/.cache/crdt-ci
      - if: inputs.group == 'fuzzing'
        run: rustup toolchain install nightly --profile minimal
      - run: bash ".ci/$SCRIPT" "$GROUP"
        env:
          SCRIPT: ${{ inputs.script }}
          GROUP: ${{ inputs.group }}
