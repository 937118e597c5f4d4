#!/usr/bin/env bash
# Tests the page of `gossip-demo --web` in Chromium: `bash crdt-examples/tests/web/run.sh PROGRAM [OPTION]...`.
#
# PROGRAM is the built `gossip-demo`. The options go to Node.js, such as `--test-name-pattern=phone`.
#
#   CHROMIUM=PATH         the browser, if it is not `chromium` on the PATH
#   SCREENSHOTS=FOLDER    the full path of a folder for pictures; `demo.png` is the picture of the README,
#                         with the font Inter installed, and shrunk with `pngquant`
set -euo pipefail
GOSSIP_DEMO="$(realpath "$1")"
CHROMIUM="$(command -v "${CHROMIUM:-chromium}")" || { echo 'install Chromium, or set CHROMIUM' >&2 && exit 1; }
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
export GOSSIP_DEMO CHROMIUM REPOSITORY="$PWD"

# The tests run in a copy, so that the installed packages stay out of the sources.
mkdir -p target/demo-page-tests
cp crdt-examples/tests/web/{package.json,page.test.mjs} target/demo-page-tests
cd target/demo-page-tests
npm install --no-audit --no-fund --prefer-offline --loglevel=error
timeout 900 node --test --test-reporter=spec "${@:2}" page.test.mjs
