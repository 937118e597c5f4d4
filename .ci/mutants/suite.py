"""Runs each test in a process of its own, to find the mutants that it reaches and those that it catches."""

import json
import os
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

# Many tests wait for timers and sockets.
WORKERS = 3 * (os.cpu_count() or 1)
MAX_SECONDS = 900
# A mutant can allocate without end.
LIMITS = ["prlimit", f"--data={6 << 30}", "--core=0"]
# A saved failure of one mutant would become a test case for the next.
ENVIRONMENT = {"PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1", "PROPTEST_MAX_SHRINK_ITERS": "0", "RUST_BACKTRACE": "0"}


class Outcome(Enum):
    PASSED = "missed"
    FAILED = "caught"
    TIMED_OUT = "timeout"


@dataclass(frozen=True)
class Test:
    package: str
    program: str
    folder: str
    name: str


@dataclass(frozen=True)
class Baseline:
    """A run of a test without a mutant."""

    test: Test
    outcome: Outcome
    seconds: float
    reached: frozenset[int]


def build(tree: Path, packages: list[str]) -> Iterator[Test]:
    """Returns the unit tests and the integration tests of these libraries."""
    selection = [f"--package={package}{suffix}" for package in packages for suffix in ("", "-tests")]
    command = ["cargo", "test-optimised", "--locked", "--tests", "--no-run", "--message-format=json-render-diagnostics"]
    for line in subprocess.check_output([*command, *selection], cwd=tree).splitlines():
        artifact = json.loads(line)
        if program := artifact.get("executable"):
            folder = Path(artifact["manifest_path"]).parent
            names = subprocess.check_output([program, "--list", "--format=terse"], text=True).splitlines()
            for name in names:
                yield Test(folder.relative_to(tree).parts[0], program, str(folder), name.removesuffix(": test"))


def run(test: Test, variables: dict[str, str], seconds: float, cancelled: threading.Event | None = None) -> Outcome:
    """Runs a test. It also counts as timed out if it is cancelled."""
    deadline = time.monotonic() + seconds
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        process = subprocess.Popen(
            [*LIMITS, test.program, "--exact", test.name],
            cwd=test.folder,
            env={**os.environ, **ENVIRONMENT, **variables, "CARGO_MANIFEST_DIR": test.folder, "TMPDIR": scratch},
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        try:
            while time.monotonic() < deadline and not (cancelled and cancelled.is_set()):
                with suppress(subprocess.TimeoutExpired):
                    return Outcome.PASSED if process.wait(0.2) == 0 else Outcome.FAILED
            return Outcome.TIMED_OUT
        finally:
            # Some tests start other processes.
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def baseline(test: Test) -> Baseline:
    with tempfile.TemporaryDirectory() as folder:
        begin = time.monotonic()
        outcome = run(test, {"MUTANTS_REACHED": folder}, MAX_SECONDS)
        return Baseline(test, outcome, time.monotonic() - begin, frozenset(map(int, os.listdir(folder))))


def judge(mutant: int, baselines: list[Baseline]) -> tuple[Outcome, Test | None]:
    """Runs these tests with a mutant, the quickest first, until one of them notices it."""
    noticed: list[tuple[Outcome, Test]] = []
    is_noticed = threading.Event()

    def attempt(base: Baseline) -> None:
        if is_noticed.is_set():
            return
        seconds = 30 + 5 * base.seconds
        outcome = run(base.test, {"MUTANT": str(mutant)}, seconds, is_noticed)
        if outcome is Outcome.FAILED:
            # A flaky test must not raise the score.
            outcome = run(base.test, {"MUTANT": str(mutant)}, seconds, is_noticed)
        if outcome is not Outcome.PASSED and not is_noticed.is_set():
            noticed.append((outcome, base.test))
            is_noticed.set()

    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(attempt, sorted(baselines, key=lambda base: base.seconds)))
    return noticed[0] if noticed else (Outcome.PASSED, None)
