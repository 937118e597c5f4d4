"""Measures a shop while its nearest host is cut off, and during a rolling restart.

Usage: `python3 crdt-host/tests/outage.py PATH/crdt-host`. It fails if a call fails during the restart, or if a payment
is lost or counts twice. A PYTHONPATH with another `crdt_client` measures that one.
"""

import contextlib
import json
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher import Host, reserve_port, running

ROOT = Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "crdt-examples/shop"), str(ROOT / "crdt-host/clients/python")]
from crdt_client import Client, Refused, Unavailable  # noqa: E402
from regions import NAMES, until  # noqa: E402
from shop import Shop  # noqa: E402

VISITORS = 4
PAUSE_SECONDS = 0.2  # between two calls of a visitor
PHASE_SECONDS = 15
DETECTION_SECONDS = 11


class Cluster:
    def __init__(self, program, folder, cleanup):
        self.program, self.folder, self.cleanup, self.hosts = program, folder, cleanup, {}
        self.addresses = {name: f"127.0.0.1:{reserve_port()}" for name in NAMES}
        subprocess.run([program, "certs", "--dir", "certs", *NAMES], cwd=folder, check=True, capture_output=True)
        for name in NAMES:
            self.start(name)
        self.wait_until_ready()
        urls = [host.url for host in self.hosts.values()]
        self.near, self.far = Client(urls), Client(urls[::-1])

    def start(self, name):
        own = self.addresses[name]
        options = f"--name {name} --data {name} --certs certs --http {own} --listen {own}"
        options += "".join(f" --peer {address}" for address in self.addresses.values())
        process = running([self.program, *options.split()], cwd=self.folder, stderr=subprocess.DEVNULL)
        self.hosts[name] = Host(self.cleanup.enter_context(process))

    def ask(self, name, method, path, **headers):
        status, text = self.hosts[name].request(method, path, headers=headers)
        assert status == 200, (method, path, status, text)
        return json.loads(text)

    def wait_until_ready(self):
        def is_ready(name):
            status = self.ask(name, "GET", "/status")
            return status["ready"] and status["connections"]["open"] == 2

        until(lambda: all(map(is_ready, NAMES)))

    def restart_each(self):
        for name in NAMES:
            self.hosts[name].process.terminate()
            self.hosts[name].process.wait()
            time.sleep(2)
            self.start(name)
            self.wait_until_ready()


def visit(cluster, paid):
    """Yields the calls of one visit. It begins in another region, so the nearest host must get the cart."""
    name = uuid.uuid4().hex
    shop = Shop(cluster.far.session(), name)
    yield lambda: shop.add_to_cart("tea", 1)
    shop.db = cluster.near.session(shop.db.token)
    yield lambda: shop.count_view("tea", name)
    yield lambda: shop.cart() == {"tea": 1}
    yield lambda: shop.change_profile({"name": "Ann"})
    yield lambda: shop.sell("tea", name, 1)
    yield lambda: shop.book_payment(name, 100) or paid.append(name)
    yield shop.delete_cart


def serve(title, cluster, paid, event):
    """Returns the number of calls that succeed during the event, and the errors of all others."""
    served, errors, over = [], [], threading.Event()

    def visitor():
        while True:
            for call in visit(cluster, paid):
                try:
                    assert call() is not False, "a cart or the stock is missing"
                    served.append(not over.is_set())
                except (Refused, Unavailable) as error:
                    errors.append(error)
                if over.wait(PAUSE_SECONDS):
                    return

    with ThreadPoolExecutor(VISITORS) as pool:
        visitors = [pool.submit(visitor) for _ in range(VISITORS)]
        try:
            event()
        finally:
            over.set()
    for done in visitors:
        done.result()
    print(f"{title}: {sum(served)} calls served, {len(errors)} failed", *errors[:1], flush=True)
    return sum(served), errors


def main():
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
        cluster, paid = Cluster(Path(sys.argv[1]).resolve(), folder, cleanup), []
        cluster.near.session().create("stock/tea", {"units": 3000}, kinds={"/units": "stock"}, copies=2)
        Shop(cluster.near.session(), "manager").sell("tea", "first", 1)
        usual, _ = serve("all linked", cluster, paid, lambda: time.sleep(PHASE_SECONDS))
        cluster.ask(NAMES[0], "POST", "/admin/cut")
        time.sleep(DETECTION_SECONDS)
        cut, _ = serve("nearest host cut off", cluster, paid, lambda: time.sleep(PHASE_SECONDS))
        print(f"with the cut, over without: {cut / usual:.2f}")
        cluster.ask(NAMES[0], "POST", "/admin/heal")
        cluster.wait_until_ready()
        _, errors = serve("rolling restart", cluster, paid, cluster.restart_each)
        assert not errors, errors
        for name in paid:
            assert cluster.ask(NAMES[0], "GET", f"/documents/accounts/{name}", **{"crdt-after": "all"})["paid"] == 100


main()
