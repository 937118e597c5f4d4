"""Three hosts on this machine, with a delay between them and nginx in front."""

import contextlib
import json
import queue
import re
import selectors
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
    """Delays the UDP packets to and from one host. The other hosts dial `address` instead."""

    def __init__(self, target_port: int = 0) -> None:
        self.target_port = target_port
        self.selector = selectors.DefaultSelector()
        self.front = self.open_socket(None)
        self.address = f"{LOOPBACK}:{self.front.getsockname()[1]}"
        self.waiting: queue.Queue[tuple[float, socket.socket, bytes, int]] = queue.Queue()
        for work in (self.receive, self.deliver):
            threading.Thread(target=work, daemon=True).start()

    def open_socket(self, dialler_port: int | None) -> socket.socket:
        opened = socket.socket(type=socket.SOCK_DGRAM)
        opened.bind((LOOPBACK, 0))
        self.selector.register(opened, selectors.EVENT_READ, (opened, dialler_port))
        return opened

    def receive(self) -> None:
        """Each dialler gets a socket of its own, on which the answers for it arrive."""
        sockets: dict[int, socket.socket] = {}
        while True:
            for key, _ in self.selector.select():
                source, dialler_port = key.data
                packet, (_, port) = source.recvfrom(65536)
                due = time.monotonic() + DELAY_SECONDS
                if dialler_port:
                    self.waiting.put((due, self.front, packet, dialler_port))
                elif self.target_port:
                    sockets[port] = sockets.get(port) or self.open_socket(port)
                    self.waiting.put((due, sockets[port], packet, self.target_port))

    def deliver(self) -> None:
        while True:
            due, sender, packet, port = self.waiting.get()
            time.sleep(max(0, due - time.monotonic()))
            sender.sendto(packet, (LOOPBACK, port))


class Regions:
    """`url` is the load balancer, and `hosts` has the address of each region. All programs end with `cleanup`."""

    def __init__(self, program: Path, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.program = program
        self.folder = folder
        self.cleanup = cleanup
        self.hosts: dict[str, str] = {}
        self.relays = {name: Relay() for name in NAMES}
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
        options += ["--advertise", self.relays[name].address]
        for other in self.hosts:
            options += ["--peer", self.relays[other].address]
        output = self.spawn(name, self.program, *options).stdout
        found = re.search(r"(http://\S+) and links on \S+:(\d+)", output.readline() if output else "")
        if not found:
            raise RuntimeError(f"{name} did not start")
        self.hosts[name] = found[1]
        self.relays[name].target_port = int(found[2])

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
