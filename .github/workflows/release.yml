# A tag such as v0.1.3 makes a draft of a release. Nothing goes to a registry.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  pack:
    strategy:
      matrix:
        include:
          # A program needs at least the glibc of its build, so these systems are old.
          - { system: ubuntu-22.04, parts: crates npm host }
          - { system: ubuntu-22.04-arm, parts: host }
          - { system: macos-15, parts: host }
          - { system: windows-2025, parts: host }
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - name: The tag names the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup default stable
      - run: bash .ci/pack.sh ${{ matrix.parts }}
      - run: bash .ci/install.sh target/dist ${{ matrix.parts }}
      - if: contains(matrix.parts, 'crates')
        run: bash .ci/install.sh target/dist sources
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.system }}
          path: target/dist/crdt-*
          if-no-files-found: error

  # Only this job can write, and it runs no code of the repository.
  draft:
    needs: pack
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true
      - run: sha256sum crdt-* > SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md.' crdt-* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
