"""Checks a host against its OpenAPI file with schemathesis: `python3 crdt-host/tests/openapi.py PATH/crdt-host`.

Schemathesis also loads this file for its hook.
"""

import itertools
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import schemathesis

SETTINGS = """
[generation]
deterministic = true
max-examples = 10

# A schema cannot tell all valid requests: some depend on the document or on earlier answers.
[checks.positive_data_acceptance]
expected-statuses = ["2xx", "304", "400", "404", "409", "412", "415", "422"]

# A list above its `maxItems` is too large.
[checks.negative_data_rejection]
expected-statuses = ["400", "401", "403", "404", "405", "406", "409", "413", "415", "422", "428", "429", "5xx"]

# Each write creates its document, also after a deletion. A write without effect creates none.
[checks.use_after_free]
enabled = false
[checks.ensure_resource_availability]
enabled = false
"""
# With `addPeer`, the host would dial generated addresses. An event stream has no end.
EXCLUDED = ["addPeer", "followDocument", "followQuery"]
# Generated values of these headers are almost never valid. The hook replaces most of them, so that requests succeed.
HEADERS = {
    "crdt-after": "all",
    "crdt-seen": None,
    "crdt-kinds": '{"/visits": "counter", "/cards": {"id": "name"}}',
    "Idempotency-Key": None,
    "If-Match": None,
    "If-None-Match": '"other"',
}
calls = itertools.count()


@schemathesis.hook
def before_call(context: object, case: schemathesis.Case, kwargs: object) -> None:
    # A host without peers would wait ten seconds for each request that asks for copies. A quiet feed waits too.
    if isinstance(case.query, dict) and re.fullmatch(r"\[?'?\+?\d+'?\]?", str(case.query.get("copies"))):
        case.query["copies"] = 0
    if isinstance(case.query, dict) and re.fullmatch(r"\[?'?\+?0*[1-4]?\d'?\]?|50", str(case.query.get("wait"))):
        case.query["wait"] = 0
    # In turn, one of the headers keeps its generated value, or none does.
    kept = next(calls) % (4 * len(HEADERS))
    for number, (name, valid) in enumerate(HEADERS.items()):
        if number != kept and case.headers.pop(name, None) is not None and valid:
            case.headers[name] = valid


def main() -> None:
    # When schemathesis loads this file, its folder is not on the path.
    from launcher import Host, running

    program = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "schemathesis.toml").write_text(SETTINGS)
        users = ["--tokens", f"{folder}/tokens"]
        token = subprocess.check_output([program, "token", *users, "tester", "*=write", "admin"], text=True).strip()
        options = ["--data", f"{folder}/data", "--http", "127.0.0.1:0", "--commit", "gathered", "--max-rate", "100000"]
        options += ["--yjs", "pages/"]
        quiet = {**os.environ, "RUST_LOG": "error"}
        with running([program, *users, *options], env=quiet) as process:
            url = Host(process).url
            command = ["schemathesis", "run", f"{url}/openapi.json", "--url", url, "--no-color"]
            command += ["--header", f"Authorization: Bearer {token}", "--max-redirects", "0"]
            command += [f"--exclude-operation-id={name}" for name in EXCLUDED]
            hooks = {"SCHEMATHESIS_HOOKS": str(Path(__file__).resolve()), "PYTHONDONTWRITEBYTECODE": "1"}
            status = subprocess.run(command, cwd=folder, env={**os.environ, **hooks}, timeout=600).returncode
    sys.exit(status)


if __name__ == "__main__":
    main()
