#!/usr/bin/env bash
# Builds the npm package: `bash crdt-web/build.sh`. Then install it with `npm install --install-links PATH/crdt-web/npm`.
# `npm pack` runs this script first, so a packed module is never missing or stale.
#
# It needs the Rust target wasm32-unknown-unknown. `wasm-opt` makes the module smaller, but not its compressed form.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

readonly TARGET=wasm32-unknown-unknown
target_dir="$(cargo metadata --format-version 1 --no-deps | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')"
readonly module="$target_dir/$TARGET/web/crdt_web.wasm"

rustup target add "$TARGET" 2>/dev/null || true
# A page is no member of a cluster, so the flag leaves out that part of the protocol.
RUSTFLAGS="${RUSTFLAGS:-} --cfg crdt_client_only" cargo rustc --locked --package crdt-web --lib --crate-type cdylib --profile web --target "$TARGET"
rm -rf npm/wasm
cargo run --locked --quiet --manifest-path bindgen/Cargo.toml -- "$module" npm/wasm

# Servers can send these files to browsers.
gzip -9 --keep --force --no-name npm/wasm/crdt_web_bg.wasm
echo "crdt-web: the module takes $(wc -c <npm/wasm/crdt_web_bg.wasm.gz) bytes with gzip"
if command -v node >/dev/null; then
    node -e 'fs.writeFileSync(process.argv[1] + ".br", zlib.brotliCompressSync(fs.readFileSync(process.argv[1])))' \
        npm/wasm/crdt_web_bg.wasm
    echo "crdt-web: the module takes $(wc -c <npm/wasm/crdt_web_bg.wasm.br) bytes with Brotli"
fi
