"""Runs the guides in docs/http with curl and requests: `python3 crdt-host/tests/clients.py PATH/crdt-host`."""

import ast
import json
import re
import shlex
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import requests
from launcher import Host, running


def check(address):
    folder = Path(__file__).parents[2] / "docs/http"
    guide = (folder / "requests.md").read_text() + (folder / "following.md").read_text()
    guide = guide.replace("http://127.0.0.1:8080", address)
    shell = next(block for block in re.findall(r"```sh\n(.*?)```", guide, re.S) if block.startswith("url="))
    write, follow = re.findall(r"```python\n(.*?)```", guide, re.S)
    changes, events = shell.strip().rsplit("\n", 1)

    assert '"dig"' in subprocess.run(["sh", "-ec", changes], capture_output=True, text=True, check=True).stdout
    board = {"cards": [{"id": 1, "name": "dig"}], "open": True, "visits": 1, "note": "Hello"}
    with running([*shlex.split(events), "--silent"]) as curl:
        lines = curl.stdout
        assert json.loads(next(line for line in lines if line.startswith("data: "))[6:]) == board

    batch = next(block for block in re.findall(r"```sh\n(.*?)```", guide, re.S) if "/batch" in block)
    for _ in range(2):
        answer = json.loads(subprocess.run(["sh", "-ec", batch], capture_output=True, check=True).stdout)
        assert [result["status"] for result in answer["results"]] == [200] * 3, answer
    assert requests.get(f"{address}/documents/cities/lima").json() == {"users": 1}

    with running([sys.executable, "-u", "-X", "utf8", "-c", follow]) as follower:
        values = follower.stdout
        assert ast.literal_eval(next(values)) == board
        board["title"] = "Garden"
        assert ast.literal_eval(subprocess.check_output([sys.executable, "-c", write], text=True)) == board
        assert ast.literal_eval(next(values)) == board
        for typed in [" wörld 🌱", "\n\ndata: x", "\u2028\x85!"]:
            operations = [{"op": "text", "at": "/note", "insert": typed}]
            requests.post(f"{address}/documents/boards/42", json=operations).raise_for_status()
            board["note"] += typed
            assert ast.literal_eval(next(values)) == board, typed


signal.signal(signal.SIGALRM, lambda *_: sys.exit("the clients did not finish in two minutes"))
signal.alarm(120)
with tempfile.TemporaryDirectory() as data:
    with running([sys.argv[1], "--data", data, "--http", "127.0.0.1:0", "--listen", "127.0.0.1:0"]) as host:
        check(Host(host).url)
print("curl and requests read, changed and followed a document")
