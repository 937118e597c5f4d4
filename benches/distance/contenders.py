"""The systems at the sites: crdt-host, MariaDB Galera and plain TCP."""

import base64
import http.client
import json
import queue
import random
import shutil
import socket
import struct
import subprocess
import time
import zlib
from contextlib import closing
from pathlib import Path
from typing import Any

from network import PATIENCE, SITES, Network, address, background

GALERA = Path("/usr/lib/galera/libgalera_smm.so")
# Texts by their names and fields.
Documents = dict[str, dict[str, str]]


def pages(count: int, field_bytes: int, fields: int = 1) -> Documents:
    """Returns random texts, so that compression cannot hide a slow transfer."""

    def noise() -> str:
        return base64.b64encode(random.randbytes(field_bytes * 3 // 4)).decode()

    return {f"pages/{i}": {"status": "draft"} | {f"f{j}": noise() for j in range(fields)} for i in range(count)}


def size(documents: Documents) -> int:
    return sum(len(text) for fields in documents.values() for text in fields.values())


def expect(is_right: bool, fault: str) -> None:
    if not is_right:
        raise RuntimeError(fault)


class Http:
    """A client of the host at its site."""

    def __init__(self, net: Network, site: int) -> None:
        self.net = net
        self.site = site
        self.link = net.stack.enter_context(closing(http.client.HTTPConnection("127.0.0.1", 8080, timeout=PATIENCE)))
        self.used = 0.0

    def send(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        # The host ends idle connections.
        if time.monotonic() - self.used > 30:
            self.link.close()
            with self.net.at(self.site):
                self.link.connect()
            # A connection that the library opens by itself would be outside the site.
            self.link.auto_open = 0
        text = None if body is None else json.dumps(body).encode()
        self.link.request(method, path, text, {"content-type": "application/json"})
        answer = self.link.getresponse()
        data = answer.read()
        self.used = 0 if answer.will_close else time.monotonic()
        return answer.status, json.loads(data) if "json" in answer.getheader("content-type", "") else data

    def is_ready(self) -> bool:
        try:
            return self.send("GET", "/ready")[0] == 200
        except ConnectionRefusedError:
            return False

    def add(self, name: str, copies: int = 0) -> bool:
        change = [{"op": "add", "at": "/n", "amount": 1}]
        return self.send("POST", f"/documents/{name}?copies={copies}", change)[0] == 200

    def read(self, name: str) -> int | None:
        status, value = self.send("GET", f"/documents/{name}")
        return int(value["n"]) if status == 200 else None

    def load(self, documents: Documents) -> None:
        batches: list[Documents] = [{}]
        for name, fields in documents.items():
            items = list(fields.items())
            for at in range(0, len(items), 25):
                if size(batches[-1]) > 200_000 or len(batches[-1]) == 500:
                    batches.append({})
                batches[-1].setdefault(name, {}).update(items[at : at + 25])
        for batch in batches:
            changes = [{"method": "PATCH", "name": name, "body": body} for name, body in batch.items()]
            status, answer = self.send("POST", "/batch", changes)
            expect(status == 200, f"a batch got {status}: {str(answer)[:300]}")

    def count(self) -> int:
        status, names = self.send("GET", "/documents?prefix=pages/")
        return len(names) if status == 200 else 0

    def has(self, documents: Documents) -> bool:
        return all(self.send("GET", f"/documents/{name}") == (200, value) for name, value in documents.items())


class Hosts:
    """A cluster of crdt-host with default settings, except for the rate of requests and compression.

    The texts are Base64, which would shrink by a quarter, and the rivals do not compress.
    """

    def __init__(self, net: Network, program: Path, congestion: str = "cubic") -> None:
        self.net = net
        certs = str(net.folder / "certs")
        names = [f"site{site}" for site in SITES]
        subprocess.run([program, "certs", "--dir", certs, *names], check=True, capture_output=True, timeout=PATIENCE)
        self.words = [str(program), "--certs", certs, "--max-rate", "1000000", "--no-link-compression"]
        if congestion != "cubic":
            self.words += ["--congestion", congestion]

    def start(self, site: int, limit: float = PATIENCE) -> None:
        """Starts an empty host, and waits until it has joined the earlier sites."""
        own = ["--data", f"data{site}", "--name", f"site{site}", "--listen", f"{address(site)}:4433"]
        peers = [f"--peer={address(peer)}:4433" for peer in range(site)]
        words = [*self.words, *own, *peers, *(["--must-join"] if peers else [])]
        self.net.start(site, words, self.client(site).is_ready, limit)

    def client(self, site: int) -> Http:
        return Http(self.net, site)


class Sql:
    """A client of the MariaDB at its site. It has only the part of the protocol for results with one short value."""

    def __init__(self, path: Path) -> None:
        with socket.socket(socket.AF_UNIX) as link:
            link.settimeout(PATIENCE)
            link.connect(str(path))
            self.file = link.makefile("rwb")
        self._receive()
        # Protocol 4.1, UTF-8, and an empty password.
        self._send(1, struct.pack("<IIB23x", 0x8201, 1 << 24, 33) + b"root\0\0")
        expect(self._receive()[0] == 0, "MariaDB refused the login")

    def close(self) -> None:
        self.file.close()

    def ask(self, statement: str) -> str | None:
        """Returns the value, an empty text if there is none, or `None` after an error."""
        self._send(0, b"\3" + statement.encode())
        if (kind := self._receive()[0]) in (0, 0xFF):
            return None if kind else ""
        _column, _end = self._receive(), self._receive()
        value = ""
        while (row := self._receive())[0] < 0xFE:
            value = row[1:].decode()
        return value if row[0] == 0xFE else None

    def add(self, name: str, copies: int = 0) -> bool:
        """Ignores `copies`, because each commit waits for all sites."""
        return self.ask(f"insert into test.counters values ('{name}', 1) on duplicate key update n = n + 1") == ""

    def read(self, name: str) -> int | None:
        value = self.ask(f"select n from test.counters where name = '{name}'")
        return int(value) if value else None

    def load(self, documents: Documents) -> None:
        rows = [f"('{name}', '{json.dumps(value)}')" for name, value in documents.items()]
        for at in range(0, len(rows), 20):
            expect(self.ask(f"insert into test.pages values {','.join(rows[at : at + 20])}") == "", "an insert failed")

    def has(self, documents: Documents) -> bool:
        total = sum(zlib.crc32((name + json.dumps(value)).encode()) for name, value in documents.items())
        return self.ask("select sum(crc32(concat(name, body))) from test.pages") == str(total)

    def _send(self, number: int, data: bytes) -> None:
        self.file.write(struct.pack("<I", number << 24 | len(data)) + data)
        self.file.flush()

    def _receive(self) -> bytes:
        if data := self.file.read(int.from_bytes(self.file.read(4)[:3], "little")):
            return data
        raise ConnectionError("MariaDB closed the connection")


class Galera:
    """A cluster of MariaDB with a segment for each site, larger windows and four appliers. It reads no option file."""

    def __init__(self, net: Network) -> None:
        self.net = net
        shutil.chown(net.folder, "mysql")

    def start(self, site: int, limit: float = PATIENCE) -> None:
        """Starts an empty server, and waits until it has joined the earlier sites."""
        data = self.net.folder / f"data{site}"
        data.mkdir()
        shutil.chown(data, "mysql")
        # A join copies the redo log too, so it is small.
        base = ["--no-defaults", "--user=mysql", f"--datadir={data}", "--innodb-log-file-size=8M"]
        base += ["--skip-name-resolve"]
        if site == 0:
            install = ["mariadb-install-db", *base, "--force", "--auth-root-authentication-method=normal"]
            with self.net.at(site):
                subprocess.run(install, check=True, capture_output=True, timeout=PATIENCE)
        windows = "evs.send_window=512;evs.user_send_window=256;gcs.fc_limit=256"
        settings = {
            "socket": f"{data}.sock",
            "bind-address": "127.0.0.1",
            "binlog-format": "ROW",
            "innodb-autoinc-lock-mode": 2,
            "wsrep-on": "ON",
            "wsrep-provider": GALERA,
            "wsrep-provider-options": f"gmcast.segment={site};{windows}",
            "wsrep-slave-threads": 4,
            "wsrep-node-name": f"site{site}",
            "wsrep-node-address": address(site),
            "wsrep-cluster-address": "gcomm://" + ",".join(map(address, range(site))),
            "wsrep-sst-donor": "site0,",
        }
        words = ["mariadbd", *base, *(f"--{name}={value}" for name, value in settings.items())]
        self.net.start(site, words, lambda: self._is_synced(site), limit)
        if site == 0:
            for table, column in ("counters", "n bigint"), ("pages", "body mediumtext"):
                self.client(0).ask(f"create table test.{table} (name varchar(40) primary key, {column})")

    def client(self, site: int) -> Sql:
        return self.net.stack.enter_context(closing(Sql(self.net.folder / f"data{site}.sock")))

    def _is_synced(self, site: int) -> bool:
        state = "select variable_value from information_schema.global_status where variable_name = 'wsrep_local_state'"
        try:
            with closing(Sql(self.net.folder / f"data{site}.sock")) as client:
                return client.ask(state) == "4"
        except OSError:
            return False


class Flow:
    """A TCP connection that carries bytes in the background. The receiver opens it."""

    def __init__(self, net: Network, source: int, target: int, congestion: str) -> None:
        self.sender, self.receiver = net.tcp(source, target, congestion)
        self.sent = self.received = 0
        self.pieces: queue.SimpleQueue[int] = queue.SimpleQueue()
        net.stack.callback(self.pieces.put, 0)
        background(self._write)
        background(self._read)

    def send(self, count: int) -> None:
        self.sent += count
        for at in range(0, count, 1 << 18):
            self.pieces.put(min(1 << 18, count - at))

    def has_arrived(self) -> bool:
        return self.received == self.sent

    def _write(self) -> None:
        while count := self.pieces.get():
            self.sender.sendall(bytes(count))

    def _read(self) -> None:
        buffer = bytearray(1 << 18)
        while count := self.receiver.recv_into(buffer):
            self.received += count


def echo(ends: tuple[socket.socket, socket.socket]) -> None:
    """Sends a byte over an open connection and back."""
    for source, target in ends, ends[::-1]:
        source.sendall(b"1")
        expect(target.recv(1) == b"1", "a TCP connection has closed")
