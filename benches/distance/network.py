"""Three sites in unnamed network namespaces. Only `relay.c` joins them, so they reach no other machine."""

import ctypes
import fcntl
import itertools
import mmap
import os
import signal
import socket
import struct
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

SITES = range(3)
FIELDS = ["delay", "rate", "queue", "loss", "late", "bytes", "packets", "overdue", "busy_until"]
CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001
LIBC = ctypes.CDLL(None, use_errno=True)
# The seconds for one request or one step of a setup.
PATIENCE = 120


class Unfinished(Exception):
    """A contender has exceeded a time limit. The text goes into its cell."""


def timed(action: Callable[[], object]) -> float:
    start = time.monotonic()
    action()
    return time.monotonic() - start


def wait(condition: Callable[[], object], limit: float = PATIENCE, step: float = 0.05) -> None:
    end = time.monotonic() + limit
    while not condition():
        if time.monotonic() > end:
            raise Unfinished(f"over {limit:.0f} s")
        time.sleep(step)


def background(action: Callable[[], object]) -> None:
    """Runs an action until it ends or its socket closes."""

    def run() -> None:
        with suppress(OSError):
            action()

    threading.Thread(target=run, daemon=True).start()


def address(site: int) -> str:
    return f"192.0.2.{site + 1}"


def checked(status: int) -> None:
    if status != 0:
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")


class Network:
    """The sites of one measurement, at first with short links. `stack` ends their processes, sockets and files."""

    def __init__(self, stack: ExitStack, relay: Path) -> None:
        self.stack = stack
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="crdt-distance-")))
        self.home = self._open("/proc/thread-self/ns/net", os.O_RDONLY)
        self.spaces: list[int] = []
        table = os.memfd_create("links")
        stack.callback(os.close, table)
        os.ftruncate(table, len(SITES) ** 2 * len(FIELDS) * 8)
        self.table = memoryview(mmap.mmap(table, 0)).cast("d")
        for a, b in itertools.combinations(SITES, 2):
            self.link(a, b, rtt_ms=2, mbit=1000)
        files = [table, *map(self._add_site, SITES)]
        process = subprocess.Popen([relay, *map(str, files)], pass_fds=files, stdin=subprocess.PIPE)
        stack.enter_context(process)
        # A relay that waits for a processor distorts the link.
        with suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, process.pid, -10)

    def link(self, a: int, b: int, rtt_ms: float, mbit: float, loss: float = 0, late: float = 0) -> None:
        """Sets both directions. `loss` and `late` are shares of the packets."""
        self.change(a, b, delay=rtt_ms / 2e3, rate=mbit * 125e3, queue=max(rtt_ms, 50) / 1e3, loss=loss, late=late)

    def change(self, a: int, b: int, **values: float) -> None:
        for field, value in values.items():
            self.table[self._index(a, b, field)] = self.table[self._index(b, a, field)] = value

    def cut(self, site: int, is_cut: bool = True) -> None:
        for other in SITES:
            self.change(site, other, loss=float(is_cut))

    def total(self, field: str, to: int | None = None) -> float:
        return sum(self.table[self._index(a, b, field)] for a in SITES for b in SITES if to in (None, b))

    @contextmanager
    def at(self, site: int) -> Iterator[None]:
        """Puts the sockets and processes that this thread creates meanwhile at a site."""
        checked(LIBC.setns(self.spaces[site], CLONE_NEWNET))
        try:
            yield
        finally:
            checked(LIBC.setns(self.home, CLONE_NEWNET))

    def start(self, site: int, words: list[str], is_ready: Callable[[], bool], limit: float) -> None:
        """Starts a server, and waits until it is ready."""
        log = self.folder / f"{site}.log"
        with self.at(site), log.open("w") as file:
            process = subprocess.Popen(words, cwd=self.folder, stdout=file, stderr=file, start_new_session=True)

        @self.stack.callback
        def end() -> None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

        wait(lambda: process.poll() is not None or is_ready(), limit)
        if process.poll() is not None:
            raise RuntimeError(f"{words[0]} has ended: {log.read_text(errors='replace')[-3000:]}")

    def tcp(self, server: int, client: int, congestion: str) -> tuple[socket.socket, socket.socket]:
        """Returns both ends of a new connection, in the order of the arguments."""
        ends = []
        for site in server, client:
            with self.at(site):
                end = self.stack.enter_context(socket.socket())
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, congestion.encode())
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            end.settimeout(PATIENCE)
            ends.append(end)
        listener, caller = ends
        listener.bind((address(server), 0))
        listener.listen()
        caller.connect(listener.getsockname())
        accepted = self.stack.enter_context(listener.accept()[0])
        accepted.settimeout(PATIENCE)
        for end in accepted, caller:
            self.stack.callback(self._wake, end)
        return accepted, caller

    def _add_site(self, site: int) -> int:
        checked(LIBC.unshare(CLONE_NEWNET))
        self.spaces.append(self._open("/proc/thread-self/ns/net", os.O_RDONLY))
        with self.at(site):
            device = self._open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wan", TUN_WITHOUT_HEADER))
            lines = f"link set lo up\nlink set wan txqueuelen 20000 up\naddr add {address(site)}/29 dev wan\n"
            subprocess.run(["ip", "-batch", "-"], input=lines, text=True, check=True, timeout=PATIENCE)
        return device

    def _open(self, path: str, flags: int) -> int:
        file = os.open(path, flags)
        self.stack.callback(os.close, file)
        return file

    @staticmethod
    def _wake(end: socket.socket) -> None:
        with suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)

    @staticmethod
    def _index(a: int, b: int, field: str) -> int:
        return (a * len(SITES) + b) * len(FIELDS) + FIELDS.index(field)
