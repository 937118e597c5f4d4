"""Three hosts, proxies with faults, and a client in another process."""

import contextlib
import http.client
import itertools
import json
import os
import socket
import ssl
import subprocess
import sys
import threading
import time
from concurrent.futures import Future
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote

ROOT = Path(__file__).resolve().parents[3]
sys.path += [str(ROOT / "crdt-examples/shop"), str(ROOT / "crdt-host/tests")]
import launcher  # noqa: E402
from regions import NAMES, Relay, until  # noqa: E402


class Host(launcher.Host):
    """The oracle: it asks a host directly, and shares no code with a client."""

    def ask(self, method, path, body=None, **headers):
        status, text = self.request(method, path, body, headers)
        assert status in (200, 204, 404), (method, path, status, text)
        return json.loads(text) if status == 200 else None

    def get(self, name, after="all"):
        return self.ask("GET", f"/documents/{quote(name, safe='')}", **{"crdt-after": after})

    def write(self, method, name, body=None):
        self.ask(method, f"/documents/{quote(name, safe='')}", body)


class Proxy(ThreadingHTTPServer):
    """Passes requests to its hosts in turn, and lists them in `seen`. `faults` has the next faults for each method."""

    request_queue_size = 128

    def __init__(self, *hosts, tls=None, **faults):
        super().__init__(("127.0.0.1", 0), Passage)
        self.hosts, self.faults, self.seen, self.turns = hosts, faults, [], itertools.count()
        self.url = f"http{'s' if tls else ''}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=[60], daemon=True).start()

    def handle_error(self, request, address):
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, address)


class Passage(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.seen.append(
            SimpleNamespace(method=self.command, path=self.path, headers=self.headers, body=self.body)
        )
        faults = self.server.faults.get(self.command)
        (faults.pop(0) if faults else Passage.relay)(self)

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = serve

    def forward(self):
        host = self.server.hosts[next(self.server.turns) % len(self.server.hosts)]
        link = http.client.HTTPConnection("127.0.0.1", host.port, timeout=60)
        link.request(self.command, self.path, self.body or None, {**self.headers, "connection": "close"})
        return link.getresponse()

    def relay(self):
        with self.forward() as answer:
            skipped = ("connection", "content-length", "transfer-encoding")
            headers = {name: value for name, value in answer.getheaders() if name not in skipped}
            if "event-stream" not in headers.get("content-type", ""):
                return self.reply(answer.status, answer.read(), headers)
            self.reply(200, None, headers)
            with contextlib.suppress(http.client.HTTPException):
                while chunk := answer.read1():
                    self.wfile.write(chunk)

    def reply(self, status, body, headers):
        self.send_response_only(status)
        for header in (headers | ({"connection": "close"} if body is None else {"content-length": len(body)})).items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body or b"")

    def log_message(self, *_):
        pass


def lose_request(passage):
    passage.close_connection = True


def lose_answer(then=lambda: None):
    def fault(passage):
        passage.forward().read()
        then()
        passage.close_connection = True

    return fault


def cut_answer(passage):
    passage.forward().read()
    passage.wfile.write(b'HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 99\r\n\r\n{"st')
    passage.close_connection = True


def freeze(passage):
    passage.rfile.read(1)
    passage.close_connection = True


def drip(passage):
    passage.reply(200, None, {"content-type": "application/json"})
    while True:
        passage.wfile.write(b" ")
        time.sleep(0.05)


def crawl(passage):
    """Takes five seconds for an answer, at 10 kB/s."""
    body = passage.forward().read()
    passage.reply(200, None, {"content-type": "application/json"})
    for _ in range(50):
        passage.wfile.write(b" " * 1000)
        time.sleep(0.1)
    passage.wfile.write(body)


def status(number, body=None, **headers):
    """Answers like a host with a body, and like a proxy without one."""
    kind = {"content-type": "application/json" if body else "text/html", "retry-after": "0"}
    return lambda passage: passage.reply(number, json.dumps(body).encode(), kind | headers)


def before(action):
    return lambda passage: (action(), passage.relay())


def as_browser(passage):
    passage.headers["referer"] = passage.server.url
    passage.relay()


class Failure(Exception):
    def __init__(self, reply):
        super().__init__(reply)
        vars(self).update(reply)


class Visitor:
    """Has the calls of a session. As in a web site, only the cookie lasts from one call to the next."""

    def __init__(self, rig, settings, cookie=""):
        self.rig, self.settings, self.cookie = rig, settings, cookie

    def other(self, cookie=""):
        """Returns another visitor of the same client."""
        return Visitor(self.rig, self.settings, cookie)

    def __getattr__(self, call):
        def send(*arguments, **options):
            line = {**self.settings, "cookie": self.cookie, "call": call, "arguments": arguments, "options": options}
            reply = self.rig.exchange(line)
            self.cookie = reply["cookie"]
            if "error" in reply:
                raise Failure(reply)
            return reply["result"]

        return send


class Driver:
    """Makes calls through the adapter of one language. All programs end with `cleanup`."""

    def __init__(self, folder, language, cleanup, token=""):
        self.folder, self.language, self.cleanup, self.token = folder, language, cleanup, token
        self.numbers, self.waiting, self.lock = itertools.count(), {}, threading.Lock()

    def start_adapter(self, command, **variables):
        variables |= {"PYTHONPATH": str(ROOT / "crdt-host/clients/python"), "TMPDIR": str(self.folder), "no_proxy": "*"}
        self.adapter = self.spawn(*command, **variables)
        threading.Thread(target=self.receive, daemon=True).start()

    def run(self, *command):
        return subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=True).stdout.strip()

    def spawn(self, *command, **variables):
        process = launcher.running(command, cwd=self.folder, env=os.environ | variables, stdin=subprocess.PIPE)
        return self.cleanup.enter_context(process)

    def closed_url(self):
        """Returns an address that refuses connections, and that no other program can take."""
        closed = self.cleanup.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))
        return f"http://127.0.0.1:{closed.getsockname()[1]}"

    def visitor(self, *targets, timeout=30, cookie="", token=None):
        """Returns a visitor of a new client for these proxies, hosts or URLs."""
        urls = [getattr(to, "url", to) for to in targets]
        settings = {"client": next(self.numbers), "urls": urls, "token": token or self.token, "timeout": timeout}
        return Visitor(self, settings, cookie)

    def exchange(self, line):
        number = next(self.numbers)
        reply = self.waiting[number] = Future()
        with self.lock:
            print(json.dumps({**line, "id": number}), file=self.adapter.stdin, flush=True)
        return reply.result(90)

    def receive(self):
        for text in self.adapter.stdout:
            reply = json.loads(text, object_hook=lambda value: int(value["$big"]) if "$big" in value else value)
            self.waiting.pop(reply["id"]).set_result(reply)


class Rig(Driver):
    """`oslo` alone holds `slugs/`, and is reached through the proxy `holder`."""

    def __init__(self, program, folder, language, adapter, cleanup):
        super().__init__(folder, language, cleanup)
        self.run(program, "certs", "--dir", "certs", *NAMES)
        self.token = self.run(program, "token", "--tokens", "tokens", "site", "*=write", "admin")
        self.holder = Proxy()
        (folder / "placement").write_text(f"slugs/ = oslo\nhost oslo {self.holder.url}\n")
        self.hosts = []
        for name in NAMES:
            options = f"--name {name} --data {name} --certs certs --tokens tokens --placement placement --only-peers"
            options += " --http 127.0.0.1:0 --listen 127.0.0.1:0 --max-rate 100000"
            options += "".join(f" --peer {Relay(host.link_port).address}" for host in self.hosts)
            self.hosts.append(Host(self.spawn(program, *options.split(), RUST_LOG="error"), self.token))
        self.tokyo, self.oslo, self.lima = self.hosts
        self.holder.hosts = [self.oslo]
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=proxy"
        self.run("openssl", "req", "-x509", *key.split(), "-addext", "subjectAltName=IP:127.0.0.1")
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(folder / "cert.pem", folder / "key.pem")
        trust = dict.fromkeys(["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"], str(folder / "cert.pem"))
        self.start_adapter(adapter, **trust)
        self.wait_for_links()

    def wait_for_links(self):
        until(lambda: all(host.ask("GET", "/status")["connections"]["open"] == 2 for host in self.hosts))
