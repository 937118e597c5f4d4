"""Checks clients against three hosts: `python3 crdt-host/tests/conformance/run.py PATH/crdt-host LANGUAGE...`.

The languages are `python`, `typescript` and `php`. TypeScript needs `tsc` on the PATH. The variable CASES selects cases
by a regular expression.

An adapter reads one call from each line: `id`, `client`, `urls`, `token`, `timeout`, `cookie`, `call`, `arguments` and
`options`. It answers with `id`, the new `cookie`, and `result` or `error`.
"""

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import absence  # noqa: F401 (it adds its cases)
import conditions  # noqa: F401 (it adds its cases)
import lists  # noqa: F401 (it adds its cases)
import publishing  # noqa: F401 (it adds its case)
from cases import ALONE, TOGETHER
from rig import ROOT, Rig

HERE = Path(__file__).resolve().parent


def adapter(language, folder):
    if language == "typescript":
        subprocess.run(
            ["tsc", "--noCheck", "-p", ROOT / "crdt-host/clients/typescript", "--outDir", folder / "dist"], check=True
        )
        (folder / "package.json").write_text('{"type": "module"}')
        return ["node", HERE / "adapter.mjs", folder / "dist/index.js"]
    if language == "php":
        client = ROOT / "crdt-host/clients/php/Crdt.php"
        return ["php", "-d", "curl.cainfo=cert.pem", "-d", "display_errors=stderr", HERE / "adapter.php", client]
    return {"python": [sys.executable, "-B", HERE / "adapter.py"]}[language]


def check(program, language, cleanup):
    """Returns the result of each case."""

    def passes(case):
        begun = time.monotonic()
        try:
            case(rig)
        except Exception:
            print(f"FAILED {language}: {case.__name__}\n{traceback.format_exc()}", flush=True)
            return False
        print(f"ok {language}: {case.__name__} ({time.monotonic() - begun:.1f} s)\n", end="", flush=True)
        return True

    def selected(cases):
        return [c for c in cases if re.search(os.environ.get("CASES", ""), c.__name__) and (c.php or language != "php")]

    folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
    rig = Rig(program, folder, language, adapter(language, folder), cleanup)
    # The adapter for PHP makes one call at a time.
    with ThreadPoolExecutor(1 if language == "php" else 8) as pool:
        results = list(pool.map(passes, selected(TOGETHER)))
    return results + [passes(case) for case in selected(ALONE)]


def main():
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    program = Path(sys.argv[1]).resolve()
    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as cleanup:
        results = sum(pool.map(lambda language: check(program, language, cleanup), sys.argv[2:]), [])
    print(f"{sum(results)} of {len(results)} cases passed")
    sys.exit(0 if results and all(results) else 1)


if __name__ == "__main__":
    main()
