"""Starts hosts and other programs for the tests and benchmarks in Python."""

import http.client
import json
import os
import random
import re
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

LOOPBACK = "127.0.0.1"
# `crdt-web/tests/launcher.mjs` reserves the same ports in the same way.
PORTS = range(12_000, 20_000, 2)
reservations: list[socket.socket] = []


def until(what: str, holds: Callable[[], object], seconds: float = 120) -> None:
    """Waits for a condition. The time limit only ends a run that has failed."""
    end = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < end, f"waited in vain for {what}"
        time.sleep(0.05)


def reserve_port(addresses: Sequence[str] = (LOOPBACK,)) -> int:
    """Returns a port for TCP and UDP that stays free through a restart.

    It is below the ports of outgoing sockets, and a listener on the next port keeps other tests away.
    """
    for port in random.sample(PORTS, len(PORTS)):
        with suppress(OSError), ExitStack() as probes:
            reservations.append(socket.create_server((LOOPBACK, port + 1)))
            for address in addresses:
                for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                    probes.enter_context(socket.socket(type=kind)).bind((address, port))
            return port
    raise AssertionError("no free port")


@contextmanager
def running(command: Sequence[str | Path], **settings: Any) -> Iterator[subprocess.Popen[str]]:
    """Runs a program until the end of the block. Its output is a pipe, unless the settings for `Popen` differ.

    With `start_new_session`, the children of the program end too.
    """
    settings.setdefault("stdout", subprocess.PIPE)
    with subprocess.Popen(command, encoding="utf-8", **settings) as process:
        try:
            yield process
        finally:
            if settings.get("start_new_session"):
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            process.kill()


class Host:
    """The addresses of a running `crdt-host`, and requests to it. It shares no code with a client."""

    def __init__(self, process: subprocess.Popen[str], token: str = "") -> None:
        """Waits until the program prints its addresses."""
        assert process.stdout
        printed = re.search(r"http://(\S+:(\d+)) and links on (\S+:(\d+))", process.stdout.readline())
        assert printed, f"the host did not start: {process.args!r}"
        self.process = process
        self.address, self.port = printed[1], int(printed[2])
        self.links, self.link_port = printed[3], int(printed[4])
        self.url = f"http://{self.address}"
        self.headers = {"content-type": "application/json"}
        if token:
            self.headers["authorization"] = f"Bearer {token}"

    def send(
        self, method: str, path: str, value: object = None, headers: Mapping[str, str] | None = None
    ) -> http.client.HTTPConnection:
        """Sends a request with a JSON value, and returns its connection before the answer."""
        connection = http.client.HTTPConnection(self.address, timeout=60)
        body = None if value is None else json.dumps(value)
        connection.request(method, path, body, {**self.headers, **(headers or {})})
        return connection

    def request(
        self, method: str, path: str, value: object = None, headers: Mapping[str, str] | None = None
    ) -> tuple[int, str]:
        """Returns the status and the body of the answer."""
        with closing(self.send(method, path, value, headers)) as connection:
            answer = connection.getresponse()
            return answer.status, answer.read().decode()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
