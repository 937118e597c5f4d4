"""Measures `import` and `export`, beside a script with the same batches and an earlier release. It needs Linux.

The script imports and exports 200,000 records of 1 kB. Its CPU time covers the command and the host, until all
documents are evicted. Smaller records need more space per byte of JSON.
"""

import argparse
import hashlib
import http.client
import itertools
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "crdt-host/tests"))
import launcher  # noqa: E402

# This many records fill a request of 1 MiB.
BATCH = 880


def write_records(file: Path, count: int) -> None:
    """Writes JSON Lines of 1 kB each."""
    draw = random.Random(1)
    with file.open("w") as out:
        for index in range(count):
            text = draw.randbytes(468).hex()
            record = {"id": f"t{index:07}", "open": index % 2 == 0, "tags": ["a", "b"], "text": text}
            print(json.dumps(record), file=out)


class Host(launcher.Host):
    """A running host."""

    def cpu(self) -> float:
        """Returns its processor time so far, in seconds."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def loaded(self) -> int:
        """Returns the number of documents in its memory."""
        status = json.loads(self.request("GET", "/status")[1])
        return int(status["documents"] - status["documents_resting"])


@dataclass
class Cost:
    """The figures of one command."""

    seconds: float
    peak_mb: float
    # Of the command and the host, until all documents have left memory.
    cpu: float
    # Five seconds after the command.
    loaded: int


@contextmanager
def start(program: str, data: Path) -> Iterator[Host]:
    """Runs a host whose rate limit has no effect."""
    command = [program, "--data", str(data), "--http", "127.0.0.1:0", "--max-rate", "1000000", "--stop-notice", "0"]
    with launcher.running(command, stderr=subprocess.DEVNULL) as process:
        yield Host(process)
        # The size of the store counts after an orderly stop.
        process.terminate()
        process.wait()


def measure(host: Host, command: list[str], output: Path) -> Cost:
    """Runs a command against a host. The peak is at least the size of this script."""
    begin, cpu_before = time.monotonic(), host.cpu()
    with output.open("w") as out, subprocess.Popen([*command, "--url", host.url], stdout=out) as process:
        _, status, usage = os.wait4(process.pid, 0)
    assert status == 0, command
    seconds = time.monotonic() - begin
    time.sleep(5)
    loaded = host.loaded()
    while host.loaded():
        time.sleep(2)
    cpu = usage.ru_utime + usage.ru_stime + host.cpu() - cpu_before
    return Cost(seconds, usage.ru_maxrss * 1024 / 1e6, cpu, loaded)


def round_trip(program: str, file: Path, count: int) -> tuple[Cost, Cost, float]:
    """Returns the costs of an import and an export, and the size of the store over that of the file."""
    with tempfile.TemporaryDirectory() as scratch:
        data, output = Path(scratch, "data"), Path(scratch, "output")
        with start(program, data) as host:
            imported = measure(host, [program, "import", str(file)], output)
            exported = measure(host, [program, "export"], output)
        with output.open() as lines:
            assert sum(1 for _ in lines) == count + 2
        store = sum(part.stat().st_blocks * 512 for part in data.iterdir())
    return imported, exported, store / file.stat().st_size


def item(line: str) -> dict[str, object]:
    """Returns the change that an import makes for a line."""
    record = json.loads(line)
    key = hashlib.sha256(line.encode()).hexdigest()[:24]
    headers = {"if-none-match": "*", "idempotency-key": key, "prefer": "return=minimal, key=short"}
    return {"method": "PUT", "name": record["id"], "headers": headers, "body": record}


def plain_script(url: str, file: Path) -> float:
    """Returns the seconds for one batch after the other."""
    begin = time.monotonic()
    connection = http.client.HTTPConnection(url.removeprefix("http://"))
    with file.open() as lines:
        while items := [item(line) for line in itertools.islice(lines, BATCH)]:
            connection.request("POST", "/batch", json.dumps(items), {"content-type": "application/json"})
            answer = connection.getresponse()
            body = answer.read()
            assert answer.status == 200, body[:200]
    return time.monotonic() - begin


def main() -> int:
    """Prints each figure with its limit, and returns 1 if one exceeds it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="a release build of crdt-host")
    parser.add_argument("--records", type=int, default=200_000)
    parser.add_argument("--beside", metavar="PROGRAM", help="a release build of version 0.1.4")
    options = parser.parse_args()
    program, count = options.program, options.records
    with tempfile.TemporaryDirectory() as scratch:
        file = Path(scratch, "records.jsonl")
        write_records(file, count // 10)
        tenth, _, _ = round_trip(program, file, count // 10)
        write_records(file, count)
        imported, exported, store = round_trip(program, file, count)
        earlier = round_trip(options.beside, file, count) if options.beside else None
        with start(program, Path(scratch, "data")) as host:
            plain = plain_script(host.url, file)
    print(f"{count} records, plain script {plain:.1f} s\nimport: {imported}\nexport: {exported}")
    rows: list[tuple[str, float, float]] = [
        ("time of the import, over that of the script", imported.seconds / plain, 1.2),
        ("time for each record, over that with a tenth", imported.seconds / tenth.seconds / 10, 1.3),
        ("memory of the import in MB", imported.peak_mb, 100),
        ("memory of the export in MB", exported.peak_mb, 100),
        ("documents in memory after the import", imported.loaded, 0),
        ("documents in memory after the export", exported.loaded, 0),
        ("store, over the JSON", store, 2.5),
    ]
    if earlier:
        print(f"0.1.4, import: {earlier[0]}\n0.1.4, export: {earlier[1]}\n0.1.4, store over the JSON: {earlier[2]:.2f}")
        rows.append(("processor time of the import, over 0.1.4", imported.cpu / earlier[0].cpu, 0.7))
        rows.append(("processor time of the export, over 0.1.4", exported.cpu / earlier[1].cpu, 0.5))
    for label, figure, limit in rows:
        print(f"{label:<46} {figure:6.2f}  limit {limit}")
    return int(any(figure > limit for _, figure, limit in rows))


if __name__ == "__main__":
    sys.exit(main())
