"""Calls each route with a client from the OpenAPI file: `python3 crdt-host/tests/generated.py PATH/crdt-host`.

It needs the package openapi-python-client.
"""

import contextlib
import importlib
import io
import json
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import httpx
from launcher import Host, running

DESCRIPTION = Path(__file__).resolve().parents[1] / "openapi.json"
# This generator writes invalid code for a body with several media types, so PATCH keeps only one of them.
SETTINGS = """
post_hooks: []
content_type_overrides: {application/merge-patch+json: text/skipped, application/json-patch+json: text/skipped}
"""


class Opened(Exception):
    """A generated client reads an answer to its end, and a stream has none."""


def stop_at_stream(answer):
    if answer.headers.get("content-type", "").startswith("text/event-stream"):
        raise Opened(next(line for line in answer.iter_lines() if line.startswith("data: ")))


def generate(folder):
    (folder / "settings.yml").write_text(SETTINGS)
    command = [sys.executable, "-m", "openapi_python_client", "generate", "--path", DESCRIPTION, "--meta", "none"]
    command += ["--config", "settings.yml", "--output-path", "host_api"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0 and done.stderr.count("WARNING") <= 2, done.stderr
    sys.path.append(str(folder))


def documents(call, models):
    name = "posts/é 1"
    assert call("replaceDocument", name, body={"title": "Tea", "n": 1}).stored
    assert call("patchDocument", name, body={"title": "Green tea"}).stored
    addition = {"op": "add", "at": "/n", "amount": 2}
    operations = []
    for model in (getattr(models, model) for model in dir(models) if re.fullmatch(r"OperationType\d", model)):
        with contextlib.suppress(KeyError, ValueError):
            operations.append(model.from_dict(addition))
    assert call("operate", name, body=operations).stored
    assert call("readDocument", name) == {"title": "Green tea", "n": 3}
    assert call("listDocuments", prefix="posts/") == [name]
    assert [change.name for change in call("listChanges").changes] == [name]
    assert "Green tea" in call("followDocument", name)
    query = {"prefix": "posts/", "selector": {"n": {"$gt": 2}}, "sort": [{"n": "desc"}]}
    assert [doc.name for doc in call("queryDocuments", body=models.Query.from_dict(query)).docs] == [name]
    assert "Green tea" in call("followQuery", q=json.dumps(query))
    batch = [models.Change.from_dict({"method": "PUT", "name": "other", "body": 1})]
    assert [result.status for result in call("changeMany", body=batch).results] == [200]
    assert call("deleteDocument", name).stored
    assert call("explainAbsence", body=[name]).deleted == [name]
    # The generated client has no WebSocket, so the host refuses it.
    call("attachReplica", name, status=400)


def yjs(call):
    # Client 3 puts the text "tea" into the root "x".
    update = bytes([1, 1, 3, 0, 4, 1, 1, *b"x", 3, *b"tea", 0])
    assert call("updateYjs", "pages/7", body=importlib.import_module("host_api.types").File(io.BytesIO(update))).stored
    assert call("readYjs", "pages/7").payload.read() == update
    call("attachHocuspocus", status=400)


def operation(call, peer):
    for name in ["ready", "live", "status", "metrics", "backup", "describe", "index", "reclaim", "cutAll", "heal"]:
        assert call(name) not in (None, b""), name
    call("addPeer", peer)
    end = time.monotonic() + 60
    while "oslo" not in [member["name"] for member in call("status").to_dict()["members"]]:
        assert time.monotonic() < end, "the hosts did not link in a minute"
        time.sleep(0.05)
    call("removePeer", peer)
    for name in ["cut", "revoke", "reinstate", "retire"]:
        call(name, "oslo")


def check(folder, url, token, peer):
    package, models = importlib.import_module("host_api"), importlib.import_module("host_api.models")
    client = package.AuthenticatedClient(url, token, timeout=httpx.Timeout(60), raise_on_unexpected_status=True)
    client.get_httpx_client().event_hooks["response"].append(stop_at_stream)
    paths = json.loads(DESCRIPTION.read_text())["paths"].values()
    missing = {route["operationId"] for path in paths for route in path.values() if "operationId" in route}

    def call(name, *arguments, status=200, **options):
        missing.discard(name)
        [file] = folder.glob("host_api/api/*/" + re.sub("([A-Z])", r"_\1", name).lower() + ".py")
        module = importlib.import_module(f"host_api.api.{file.parent.name}.{file.stem}")
        try:
            answer = module.sync_detailed(*arguments, client=client, **options)
        except Opened as stream:
            return stream.args[0]
        assert answer.status_code == status, (name, answer)
        return answer.content if name == "backup" else answer.parsed

    documents(call, models)
    yjs(call)
    operation(call, peer)
    assert not missing, f"no call for {missing}"


def main():
    program = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:

        def run(arguments):
            return subprocess.check_output([program, *arguments.split()], cwd=folder, text=True).strip()

        def start(name):
            options = f"--name {name} --data {name} --certs certs --tokens tokens --yjs pages/ --http 127.0.0.1:0"
            command = [program, *options.split(), "--listen", "127.0.0.1:0"]
            return Host(cleanup.enter_context(running(command, cwd=folder)))

        generate(Path(folder))
        run("certs --dir certs tokyo oslo")
        token = run("token --tokens tokens tester *=write admin")
        check(Path(folder), start("tokyo").url, token, start("oslo").links)
    print("a generated client has called each route")


if __name__ == "__main__":
    main()
