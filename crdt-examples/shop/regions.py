"""Three hosts on this machine, with a delay between them and nginx in front."""

import contextlib
import json
import queue
import re
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

NAMES = ["tokyo", "oslo", "lima"]
DELAY_SECONDS = 0.04  # in each direction
LOOPBACK = "127.0.0.1"


class Relay:
    """Delays the UDP packets between two hosts. One host dials `address` instead of the other."""

    def __init__(self, target_port: int) -> None:
        self.target = (LOOPBACK, target_port)
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((LOOPBACK, 0))
        self.address = f"{LOOPBACK}:{self.socket.getsockname()[1]}"
        self.waiting: queue.Queue[tuple[float, bytes, tuple[str, int]]] = queue.Queue()
        for work in (self.receive, self.deliver):
            threading.Thread(target=work, daemon=True).start()

    def receive(self) -> None:
        dialler = None
        while True:
            packet, sender = self.socket.recvfrom(65536)
            if sender != self.target:
                dialler = sender
            if dialler:
                receiver = dialler if sender == self.target else self.target
                self.waiting.put((time.monotonic() + DELAY_SECONDS, packet, receiver))

    def deliver(self) -> None:
        while True:
            due, packet, receiver = self.waiting.get()
            time.sleep(max(0, due - time.monotonic()))
            self.socket.sendto(packet, receiver)


class Regions:
    """`url` is the load balancer, and `hosts` has the address of each region. All programs end with `cleanup`."""

    def __init__(self, program: Path, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.program = program
        self.folder = folder
        self.cleanup = cleanup
        self.hosts: dict[str, str] = {}
        self.link_ports: dict[str, int] = {}
        self.command("certs", "--dir", "certs", *NAMES)
        self.token = self.command("token", "--tokens", "tokens", "shop", "*=write", "admin")
        self.headers = {"Authorization": f"Bearer {self.token}"}
        for name in NAMES:
            self.start_host(name)
        self.url = self.start_nginx()
        self.wait_for_links()

    def command(self, *arguments: str) -> str:
        done = subprocess.run([self.program, *arguments], cwd=self.folder, capture_output=True, text=True, check=True)
        return done.stdout.strip()

    def spawn(self, name: str, *command: str | Path) -> "subprocess.Popen[str]":
        with (self.folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=self.folder, stdout=subprocess.PIPE, stderr=log, text=True)
        self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)
        return process

    def start_host(self, name: str) -> None:
        options = ["--name", name, "--data", name, "--certs", "certs", "--tokens", "tokens", "--http", f"{LOOPBACK}:0"]
        # Without this option, the hosts would find the short way around the relays.
        options.append("--only-peers")
        for port in self.link_ports.values():
            options += ["--peer", Relay(port).address]
        output = self.spawn(name, self.program, *options).stdout
        found = re.search(r"(http://\S+) and links on \S+:(\d+)", output.readline() if output else "")
        if not found:
            raise RuntimeError(f"{name} did not start")
        self.hosts[name] = found[1]
        self.link_ports[name] = int(found[2])

    def start_nginx(self) -> str:
        with socket.create_server((LOOPBACK, 0)) as probe:
            address = f"{LOOPBACK}:{probe.getsockname()[1]}"
        site = Path(__file__).with_name("nginx.conf").read_text().replace("127.0.0.1:8000", address)
        for name, url in self.hosts.items():
            site = site.replace(f"{name}.internal:8080", url.removeprefix("http://"))
        kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        paths = "".join(f"{kind}_temp_path {self.folder};" for kind in kinds)
        log = f"log_format regions '$upstream_addr $uri'; access_log {self.folder}/visits regions;"
        head = f"daemon off; master_process off; pid {self.folder}/nginx.pid; events {{}}"
        (self.folder / "nginx.conf").write_text(f"{head} http {{ {log} {paths}\n{site}}}")
        program = shutil.which("nginx") or "/usr/sbin/nginx"
        nginx = self.spawn("nginx", program, "-e", "stderr", "-c", self.folder / "nginx.conf")
        # nginx writes this file after it has opened its port.
        until(lambda: (self.folder / "nginx.pid").exists() or nginx.poll() is not None)
        if nginx.poll() is not None:
            raise RuntimeError("nginx did not start")
        return f"http://{address}"

    def wait_for_links(self) -> None:
        until(lambda: all(self.ask(name, "GET", "/status")["connections"]["open"] == 2 for name in NAMES))

    def ask(self, name: str, method: str, path: str, headers: dict[str, str] | None = None) -> Any:
        request = Request(self.hosts[name] + path, method=method, headers=self.headers | (headers or {}))
        with urlopen(request, timeout=30) as answer:
            return json.load(answer)

    def visited(self, prefix: str, count: int) -> list[str]:
        """Returns the hosts that got the first requests for a prefix from the load balancer."""

        def hosts() -> list[str]:
            return re.findall(rf"(\S+) /documents/{prefix}", (self.folder / "visits").read_text())

        until(lambda: len(hosts()) >= count)
        return hosts()[:count]


def until(holds: Callable[[], bool]) -> None:
    """The time limit only ends a run that has failed."""
    end = time.monotonic() + 60
    while not holds():
        if time.monotonic() > end:
            raise TimeoutError("the regions did not reach the expected state in a minute")
        time.sleep(0.05)
