"""Prints the processor time of a host for each small request, at 100 and at 10,000 records. It needs Linux.

A time is the median of nine runs. The script fails if the ratio of both sizes exceeds 3, unless the row gives a reason.
"""

import argparse
import http.client
import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "crdt-host/tests"))
import launcher  # noqa: E402

RUNS = 9
RECORD = "?at=/list/LAST"
BY_ID = "?at=/list/id=LAST"
ENTRY = "?at=/map/kLAST"
FIELD = "?at=/list/LAST/name"
JSON_PATCH = {"content-type": "application/json-patch+json"}
KEY = {"idempotency-key": "key-RUN"}
EXISTS = {"if-match": "*"}
MINIMAL = {**EXISTS, **KEY, "prefer": "return=minimal, key=short"}
TAG = {"if-match": "etag"}
SEEN = {"crdt-seen": "crdt-seen"}
NEW = '{"id": LAST, "name": "nRUN", "done": false, "tags": ["a", "b"]}'
NAME = '{"name": "nRUN"}'
ADDITION = '{"kRUN": 1}'
TITLE = '{"title": "tRUN"}'
ADD = '[{"op": "add", "at": "/n", "amount": 1}]'
APPEND = '[{"op": "insert", "at": "/list/-", "value": {"name": "new"}}]'
SCHEMA = {"type": "object", "properties": {"list": {"type": "array", "maxItems": 10**6, "items": {"type": "object"}}}}
RULES = {"documents": {"exact:d": {"schema": SCHEMA, "maxBytes": 10**9}}}


@dataclass(frozen=True)
class Row:
    """One request. `LAST` stands for the index and id of the last record, and `RUN` for a new number."""

    label: str
    method: str
    # A query for the document, or another route.
    target: str = ""
    body: str = ""
    # A value that names a header of the earlier read stands for that header.
    headers: dict[str, str] = field(default_factory=dict)
    # The query of an earlier read, and a merge patch of another client there after that read.
    read: str | None = None
    theirs: str = ""
    status: int = 200
    # The reason why the time must grow with the document.
    grows: str = ""


def patch(label: str, operations: str, status: int = 200) -> Row:
    """Returns a row with a JSON Patch at the root."""
    return Row(f"JSON Patch: {label}", "PATCH", "", f"[{operations}]", JSON_PATCH, status=status)


def batch(label: str, item: str) -> Row:
    """Returns a row with a batch of one item."""
    return Row(f"batch: {label}", "POST", "/batch", f'[{{"name": "d", {item}}}]')


SCAN = "one scan of the list"
ROWS = [
    Row("GET of a record", "GET", RECORD),
    Row("HEAD of a record", "HEAD", RECORD),
    Row("GET, If-None-Match", "GET", RECORD, headers={"if-none-match": "etag"}, read=RECORD, status=304),
    Row("GET, crdt-after", "GET", RECORD, headers={"crdt-after": "crdt-session"}, read=RECORD),
    Row("GET, crdt-after: all", "GET", RECORD, headers={"crdt-after": "all"}),
    Row("GET of conflicts in a record", "GET", RECORD + "&conflicts=true"),
    Row("GET of kinds in a record", "GET", RECORD + "&kinds=true"),
    Row("GET of an absent value", "GET", "?at=/none", status=404),
    Row("list of names", "GET", "/documents"),
    Row("feed", "GET", "/changes"),
    Row("PUT of a record", "PUT", RECORD, NEW),
    Row("PUT of a field", "PUT", FIELD, '"nRUN"'),
    Row("PUT, If-Match", "PUT", RECORD, NEW, TAG, RECORD),
    Row("PUT, outdated If-Match", "PUT", RECORD, NEW, TAG, RECORD, NAME, 412),
    Row("PUT, If-None-Match: *", "PUT", "", "1", {"if-none-match": "*"}, status=412),
    Row("PUT, unique", "PUT", "?unique=true", "1", status=412),
    Row("PUT, initial", "PUT", "?initial=true", "{}"),
    Row("PUT, crdt-seen", "PUT", RECORD, NEW, SEEN, RECORD),
    Row("PUT, crdt-seen, after a change", "PUT", RECORD, NEW, SEEN, RECORD, NAME, 409),
    Row("PATCH, crdt-seen, after an addition", "PATCH", RECORD, NAME, SEEN, RECORD, ADDITION),
    Row("PATCH, crdt-seen, after a change", "PATCH", RECORD, NAME, SEEN, RECORD, NAME, 409),
    Row("PATCH in a map, crdt-seen, after an addition", "PATCH", ENTRY, NAME, SEEN, ENTRY, ADDITION),
    Row("PATCH of the root", "PATCH", "", TITLE),
    Row("PATCH of the root, key", "PATCH", "", TITLE, KEY),
    Row("PATCH of the root, If-Match: *, key, Prefer", "PATCH", "", TITLE, MINIMAL),
    Row("PATCH of the root, crdt-seen", "PATCH", "", TITLE, SEEN, ""),
    Row("PATCH of the root, outdated crdt-seen", "PATCH", "", TITLE, SEEN, "", '{"other": RUN}'),
    Row("PATCH of the root, expires", "PATCH", "?expires=9999", TITLE),
    Row("PATCH of the root, crdt-kinds", "PATCH", "", '{"note": "nRUN"}', {"crdt-kinds": '{"/note": "text"}'}),
    Row("PATCH of the root, return", "PATCH", "?return=/title", TITLE),
    Row("PATCH of a key in a long map", "PATCH", "", '{"map": {"kLAST": {"name": "nRUN"}}}'),
    Row("addition", "POST", "", ADD),
    Row("addition, outdated crdt-seen", "POST", "", ADD, SEEN, "", TITLE),
    Row("append", "POST", "", APPEND),
    Row("append, outdated crdt-seen", "POST", "", APPEND, SEEN, "", TITLE),
    Row("move", "POST", "", '[{"op": "move", "at": "/list", "from": 1, "to": 50}]'),
    patch("test", '{"op": "test", "path": "/list/LAST/id", "value": LAST}'),
    patch("replace", '{"op": "replace", "path": "/list/LAST/name", "value": "nRUN"}'),
    patch("failed test of the root", '{"op": "test", "path": "", "value": {}}', 409),
    patch("move", '{"op": "move", "from": "/list/1", "path": "/list/50"}'),
    patch("copy", '{"op": "copy", "from": "/list/1", "path": "/copy"}'),
    Row("DELETE of a key, If-Match: *", "DELETE", ENTRY + "/gone", "", EXISTS, ENTRY, '{"gone": 1}'),
    Row("DELETE of the document, If-None-Match: *", "DELETE", headers={"if-none-match": "*"}, status=412),
    batch("GET", '"method": "GET", "at": "/list/LAST"'),
    batch("PUT, If-Match: *", '"method": "PUT", "at": "/title", "body": "tRUN", "headers": {"if-match": "*"}'),
    Row("GET at id=N", "GET", BY_ID, grows=SCAN),
    Row("PUT at id=N", "PUT", BY_ID, NEW, grows=SCAN),
    Row("PUT at id=N, If-Match", "PUT", BY_ID, NEW, TAG, BY_ID, grows=SCAN),
    Row("set at id=N", "POST", "", '[{"op": "set", "at": "/list/id=LAST/name", "value": "nRUN"}]', grows=SCAN),
    Row("PUT, crdt-seen, after an addition", "PUT", RECORD, NEW, SEEN, RECORD, ADDITION, grows=SCAN),
    Row("PUT, crdt-seen of the document", "PUT", RECORD, NEW, SEEN, "", grows="the hash of all that was read"),
    Row("PATCH of the root, If-Match: *", "PATCH", "", TITLE, EXISTS, grows="the ETag of the answer"),
    Row("HEAD of the document", "HEAD", grows="the ETag of the answer"),
]


class Host:
    """A running host with one document."""

    def __init__(self, pid: int, address: str, records: int) -> None:
        self.pid = pid
        self.connection = http.client.HTTPConnection(address)
        self.last = records - 1
        self.run = 0
        items = [{"id": at, "name": f"name {at}", "done": False, "tags": ["a", "b"]} for at in range(records)]
        keys = {f"k{at}": {"name": "old"} for at in range(records)}
        self.send(Row("fill", "PUT", "?commit=now", json.dumps({"title": "old", "list": items, "map": keys})), {})

    def seconds(self) -> float:
        """Returns the processor time of the process, with its ended threads."""
        # This is the clock of `clock_getcpuclockid`, which Python lacks.
        return time.clock_gettime(~self.pid << 3 | 2)

    def send(self, row: Row, read: dict[str, str]) -> dict[str, str]:
        """Sends a request, checks its status, and returns the headers of the answer."""
        self.run += 1

        def fill(text: str) -> str:
            return text.replace("LAST", str(self.last)).replace("RUN", str(self.run))

        target = row.target if row.target.startswith("/") else "/documents/d" + row.target
        headers = {name: read.get(value, fill(value)) for name, value in row.headers.items()}
        self.connection.request(
            row.method, fill(target), fill(row.body), {"content-type": "application/json", **headers}
        )
        answer = self.connection.getresponse()
        body = answer.read()
        if answer.status != row.status:
            sys.exit(f"{row.label}: {answer.status} {body.decode()}")
        return dict(answer.getheaders())

    def measure(self, row: Row) -> float:
        """Returns the median time of a request in seconds."""
        times = []
        for _ in range(RUNS):
            read = {} if row.read is None else self.send(Row("read", "GET", row.read), {})
            if row.theirs:
                self.send(Row("another client", "PATCH", row.read or "", row.theirs), {})
            before = self.seconds()
            self.send(row, read)
            times.append(self.seconds() - before)
        return statistics.median(times)


@contextmanager
def started(program: str, records: int, options: list[str]) -> Iterator[Host]:
    """Runs a host on a free port of this machine."""
    with tempfile.TemporaryDirectory() as data:
        limits = ["--max-request", "33554432", "--max-rate", "1000000", "--commit", "gathered"]
        command = [program, "--data", data, "--http", "127.0.0.1:0", *limits, *options]
        with launcher.running(command, stderr=subprocess.DEVNULL) as process:
            yield Host(process.pid, launcher.Host(process).address, records)


def main() -> int:
    """Prints the table. Returns 1 if a request grows without a known reason."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the path of crdt-host")
    parser.add_argument("--only", default="", help="run only the rows with this text")
    parser.add_argument("--records", type=int, default=10_000, help="the size of the larger document")
    parser.add_argument("--most", type=float, default=3, help="the largest ratio that passes")
    parser.add_argument("--rules", action="store_true", help="check each change against a schema")
    arguments = parser.parse_args()
    failed = False
    with tempfile.TemporaryDirectory() as folder:
        rules = Path(folder, "rules.json")
        rules.write_text(json.dumps(RULES))
        options = ["--rules", str(rules)] if arguments.rules else []
        with (
            started(arguments.program, 100, options) as small,
            started(arguments.program, arguments.records, options) as large,
        ):
            print(f"| request | 100 records, ms | {arguments.records:,} records, ms | ratio | |")
            print("|---|---:|---:|---:|---|")
            for row in (row for row in ROWS if arguments.only in row.label):
                few, many = small.measure(row), large.measure(row)
                fails = many / few > arguments.most and not row.grows
                failed |= fails
                note = "**grows**" if fails else row.grows
                print(f"| {row.label} | {few * 1e3:.2f} | {many * 1e3:.2f} | {many / few:.1f} | {note} |", flush=True)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
