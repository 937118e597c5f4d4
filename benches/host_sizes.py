"""Measures the resident memory of JSON shapes in `crdt-host`, and the bytes of a commit. It needs Linux and npm."""

import argparse
import json
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "crdt-host/tests"))
import launcher  # noqa: E402

SHAPES = [
    ("map of records", "mime-db@1.54.0", "db.json"),
    ("list of records", "emojibase-data@17.0.0", "en/data.json"),
    ("list of records", "world-countries@5.1.0", "countries.json"),
    ("coordinates with fractions", "world-countries@5.1.0", "data/can.geo.json"),
    ("pairs of small integers", "world-atlas@2.0.2", "countries-110m.json"),
]
COMMITS = 20


class Host(launcher.Host):
    """A running host."""

    def call(self, method: str, name: str, value: object = None) -> object:
        """Returns the response to a request for a document."""
        status, body = self.request(method, f"/documents/{name}", value)
        assert status < 300, body
        return json.loads(body)

    def bytes_of(self, file: str, field: str) -> int:
        """Returns a size that the kernel reports for the process."""
        words = Path(f"/proc/{self.process.pid}/{file}").read_text().split(f"\n{field}:")[1].split()
        return int(words[0]) * (1024 if words[1] == "kB" else 1)


@contextmanager
def start(program: str, data: str) -> Iterator[Host]:
    """Runs a host. A first small document pages in the code, which would count as memory of the next one."""
    options = ["--http", "127.0.0.1:0", "--listen", "127.0.0.1:0", "--max-request", "4000000", "--stop-notice", "0"]
    with launcher.running([program, "--data", data, *options], stderr=subprocess.DEVNULL) as process:
        host = Host(process)
        host.call("PUT", "small", {"list": [1, 0.5, {"a": "b"}]})
        host.call("GET", "small")
        yield host
        process.terminate()
        process.wait()


def download(package: str, file: str) -> object:
    """Returns a JSON file of an npm package."""
    with tempfile.TemporaryDirectory() as folder:
        name = subprocess.check_output(["npm", "pack", "--silent", package], cwd=folder, text=True)
        with tarfile.open(Path(folder, name.strip())) as archive:
            content = archive.extractfile(f"package/{file}")
            assert content, file
            return json.load(content)


def print_memory(program: str, shape: str, example: str, value: object) -> None:
    """Prints the growth by the first read after a restart, and by the write, as multiples of the compact JSON."""
    size = len(json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode())
    with tempfile.TemporaryDirectory() as data:
        with start(program, data) as host:
            before = host.bytes_of("status", "VmRSS")
            host.call("PUT", "large", value)
            peak = host.bytes_of("status", "VmHWM") - before
        with start(program, data) as host:
            before = host.bytes_of("status", "VmRSS")
            assert host.call("GET", "large") == value, "the host has changed the document"
            used = host.bytes_of("status", "VmRSS") - before
    print(f"| {shape} | {example} | {used / size:.0f} × | {peak / size:.0f} × |", flush=True)


def print_small_host(program: str) -> None:
    """Prints the memory of a host, and its bytes for commits that are too rare for the journal."""
    with tempfile.TemporaryDirectory() as data, start(program, data) as host:
        print(f"\nmemory with one small document: {host.bytes_of('status', 'VmRSS') / 1e6:.0f} MB")
        before = host.bytes_of("io", "wchar")
        for number in range(COMMITS):
            time.sleep(0.5)
            host.call("PUT", "small", number)
        print(f"written for a commit: {(host.bytes_of('io', 'wchar') - before) / COMMITS / 1e3:.0f} kB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="an optimised crdt-host")
    parser.add_argument("--quick", action="store_true", help="only the first shape, and a short list")
    options = parser.parse_args()
    print("| shape | example from npm | while in use | peak of the first `PUT` |\n|---|---|---:|---:|")
    for shape, package, file in SHAPES[:1] if options.quick else SHAPES:
        print_memory(options.program, shape, f"`{file}` of `{package}`", download(package, file))
    print_memory(options.program, "list of zeros", "", [0] * (10_000 if options.quick else 500_000))
    print_small_host(options.program)


if __name__ == "__main__":
    main()
