"""Measures `import` and `export`, beside a script that sends the same batches. It needs Linux."""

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
from pathlib import Path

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


@contextmanager
def host(program: str) -> Iterator[str]:
    """Runs an empty host whose rate limit has no effect, and yields its URL."""
    with tempfile.TemporaryDirectory() as data:
        command = [program, "--data", data, "--http", "127.0.0.1:0", "--max-rate", "1000000"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
            try:
                assert process.stdout
                yield process.stdout.readline().split()[2]
            finally:
                process.kill()


def measure(command: list[str], output: Path) -> tuple[float, float]:
    """Returns the seconds and the peak megabytes of a command. The peak is at least the size of this script."""
    start = time.monotonic()
    with output.open("w") as out, subprocess.Popen(command, stdout=out) as process:
        _, status, usage = os.wait4(process.pid, 0)
    assert status == 0, command
    return time.monotonic() - start, usage.ru_maxrss * 1024 / 1e6


def item(line: str) -> dict[str, object]:
    """Returns the change that an import makes for a line."""
    record = json.loads(line)
    key = hashlib.sha256(line.encode()).hexdigest()[:24]
    headers = {"if-none-match": "*", "idempotency-key": key, "prefer": "return=minimal"}
    return {"method": "PUT", "name": record["id"], "headers": headers, "body": record}


def plain_script(url: str, file: Path) -> float:
    """Returns the seconds for one batch after the other."""
    start = time.monotonic()
    connection = http.client.HTTPConnection(url.removeprefix("http://"))
    with file.open() as lines:
        while items := [item(line) for line in itertools.islice(lines, BATCH)]:
            connection.request("POST", "/batch", json.dumps(items), {"content-type": "application/json"})
            answer = connection.getresponse()
            body = answer.read()
            assert answer.status == 200, body[:200]
    return time.monotonic() - start


def main() -> int:
    """Prints each figure with its limit, and returns 1 if one exceeds it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="a release build of crdt-host")
    parser.add_argument("--records", type=int, default=200_000)
    options = parser.parse_args()
    program, count = options.program, options.records
    with tempfile.TemporaryDirectory() as scratch:
        file, output = Path(scratch, "records.jsonl"), Path(scratch, "output")
        write_records(file, count // 10)
        with host(program) as url:
            tenth, _ = measure([program, "import", "--url", url, str(file)], output)
        write_records(file, count)
        with host(program) as url:
            imported, import_peak = measure([program, "import", "--url", url, str(file)], output)
            exported, export_peak = measure([program, "export", "--url", url], output)
        with output.open() as lines:
            assert sum(1 for _ in lines) == count + 2
        with host(program) as url:
            plain = plain_script(url, file)
    print(f"{count} records: import {imported:.1f} s, plain script {plain:.1f} s, export {exported:.1f} s")
    rows = [
        ("time of the import, over that of the script", imported / plain, 1.2),
        ("time for each record, over that with a tenth", imported / tenth / 10, 1.3),
        ("memory of the import in MB", import_peak, 100),
        ("memory of the export in MB", export_peak, 100),
    ]
    for label, figure, limit in rows:
        print(f"{label:<46} {figure:6.2f}  limit {limit}")
    return int(any(figure > limit for _, figure, limit in rows))


if __name__ == "__main__":
    sys.exit(main())
