# A tag such as v0.2.0 makes a draft of a release. Nothing goes to a registry.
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
          # A program needs at least the glibc of its build, so it is built in a container with Ubuntu 22.04.
          - { system: ubuntu-24.04, container: "buildpack-deps:jammy", parts: crates npm host python typescript }
          - { system: ubuntu-24.04-arm, container: "buildpack-deps:jammy", parts: host }
          - { system: macos-15, parts: host }
          - { system: windows-2025, parts: host }
    runs-on: ${{ matrix.system }}
    container: ${{ matrix.container }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - if: contains(matrix.parts, 'python')
        run: apt-get update && apt-get install -y --no-install-recommends python3-pip python3-venv
      - name: The tag names the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install rustup in the container, whose user does not own the checkout
        if: matrix.container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          curl --proto '=https' --fail --silent --show-error https://sh.rustup.rs | sh -s -- -y --profile minimal
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
      - run: rustup default stable
      - run: bash .ci/pack.sh ${{ matrix.parts }}
      - run: bash .ci/install.sh target/dist ${{ matrix.parts }}
      - if: contains(matrix.parts, 'crates')
        run: bash .ci/install.sh target/dist sources
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.system }}
          path: target/dist/crdt*
          if-no-files-found: error

  # Only this job can write, and it runs no code of the repository.
  draft:
    needs: pack
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - run: sha256sum crdt[-_]* > SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md. The archive for Windows is untested.' crdt[-_]* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
