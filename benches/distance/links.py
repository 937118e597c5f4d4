"""The same work for crdt-host and TCP on one slow, long or lossy link."""

import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from multiprocessing.pool import ThreadPool

from contenders import Documents, Flow, Hosts, echo, expect, pages, size
from network import Network, timed, wait

RTT_MS = 150


class OverHosts:
    """Moves documents from the host at site 0 to that at a later site."""

    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.net = hosts.net
        self.documents: Documents = {}
        self.counters: dict[str, int] = {}
        self.source = self.target = hosts.client(0)
        hosts.start(0)

    def send(self, documents: Documents) -> None:
        self.source.load(documents)
        for name, fields in documents.items():
            self.documents.setdefault(name, {}).update(fields)

    def join(self, site: int, limit: float = 60) -> None:
        self.hosts.start(site, limit)
        self.target = self.hosts.client(site)

    def copy(self, name: str = "orders") -> None:
        """Writes again if the host stops waiting for the copy, which it does after ten seconds."""

        def is_copied() -> bool:
            self.counters[name] = self.counters.get(name, 0) + 1
            return self.source.add(name, copies=1)

        wait(is_copied, 60)

    def has_arrived(self) -> bool:
        return self.target.count() == len(self.documents)

    def check(self) -> None:
        """Cuts the link first, so that no data can arrive after the measurement."""
        self.net.cut(self.target.site)
        expect(self.target.has(self.documents), "a document is missing or wrong")
        expect(all(self.target.read(name) == n for name, n in self.counters.items()), "a counter is wrong")


class OverTcp:
    """Moves as many bytes on one connection. A copy is an echo on a second connection."""

    def __init__(self, net: Network, congestion: str) -> None:
        self.net = net
        self.congestion = congestion
        self.stored = 0
        self.flows: list[Flow] = []
        self.small: Callable[[], None] | None = None

    def send(self, documents: Documents) -> None:
        self.stored += size(documents)
        for flow in self.flows:
            flow.send(size(documents))

    def join(self, site: int, limit: float = 60) -> None:
        self.flows.append(Flow(self.net, 0, site, self.congestion))
        self.flows[-1].send(self.stored)
        wait(self.has_arrived, limit)

    def copy(self, name: str = "orders") -> None:
        self.small = self.small or partial(echo, self.net.tcp(0, 1, self.congestion))
        self.small()

    def has_arrived(self) -> bool:
        return all(flow.has_arrived() for flow in self.flows)

    def check(self) -> None:
        expect(self.has_arrived(), "bytes are missing")


Carrier = OverHosts | OverTcp


@dataclass(frozen=True)
class Case:
    title: str
    unit: str
    measure: Callable[[Carrier], float]
    # The highest good figure. Seconds count in multiples of TCP. A case without a target only compares controllers.
    target: float | None = None
    # The controller of both contenders for the target.
    congestion: str = "cubic"
    # Whether other measurements at the same time would change the figure.
    runs_alone: bool = False


def cases(is_quick: bool, documents: int | None) -> dict[str, Case]:
    def edited(mbit: int) -> Case:
        count = documents or mbit * (75 if is_quick else 350)
        title = f"join of {count:,} edited documents of 20 kB at {mbit} Mbit/s"
        return Case(title, "s", partial(join, count=count, mbit=mbit), 1.3)

    large = 10 if is_quick else 50
    seconds = 10 if is_quick else 60
    long = partial(fetch, megabytes=large, rtt_ms=300)
    lossy = partial(fetch, mbit=10, loss=0.01)
    trips = "round trips"
    return {
        "join-1": edited(1),
        "join-4": edited(4),
        "long": Case(f"{large} MB at 300 ms", "s", long, 1.3, runs_alone=True),
        "late": Case("5 MB with 2 % of the packets late", "s", partial(fetch, late=0.02), 1.3, runs_alone=True),
        "loss": Case("5 MB with 1 % loss at 10 Mbit/s", "s", lossy, 3, "bbr"),
        "behind": Case("copy of a small write behind 5 MB at 4 Mbit/s", trips, behind_bulk, 5),
        "new": Case("copy of a new document", trips, partial(single, name="orders/{}"), 1.2, runs_alone=True),
        "two": Case("bytes of a join from two peers", "× the data", join_from_two, 1.2),
        "single": Case("copy of a single write", trips, partial(single, name="orders"), 1.12, runs_alone=True),
        "trickle": Case(f"copy behind 5 MB after a trickle of {seconds} s", trips, partial(behind_bulk, after=seconds)),
        "falling": Case("8 MB while the rate falls from 20 to 2 Mbit/s", "s", falling_bulk),
        "falling-write": Case("copy of a small write after that fall", trips, falling_write),
        "competing": Case("share of 10 Mbit/s left to a TCP CUBIC flow", "%", partial(compete, seconds=seconds // 2)),
    }


def join(carrier: Carrier, count: int, mbit: float) -> float:
    documents = pages(count, 20_000)
    carrier.send(documents)
    carrier.send({name: {"status": "published"} for name in documents})
    carrier.net.link(0, 1, RTT_MS, mbit)
    seconds = timed(lambda: carrier.join(1, 10 + 2 * size(documents) / (mbit * 125e3)))
    carrier.check()
    return seconds


def fetch(carrier: Carrier, megabytes: int = 5, rtt_ms: float = RTT_MS, mbit: float = 100, **faults: float) -> float:
    carrier.send(pages(1, 10_000, 100 * megabytes))
    carrier.net.link(0, 1, rtt_ms, mbit, **faults)
    seconds = timed(lambda: carrier.join(1, 90))
    carrier.check()
    return seconds


def join_from_two(carrier: Carrier) -> float:
    documents = pages(400, 10_000)
    carrier.join(1)
    carrier.send(documents)
    wait(carrier.has_arrived)
    for donor in 0, 1:
        carrier.net.link(donor, 2, RTT_MS, 10)
    carrier.join(2)
    # Duplicates can follow the last document.
    time.sleep(4)
    sent = carrier.net.total("bytes", to=2)
    carrier.check()
    return sent / size(documents)


def single(carrier: Carrier, name: str) -> float:
    connect(carrier, 100)
    trips = statistics.median(round_trips(carrier, name.format(i)) for i in range(15))
    carrier.check()
    return trips


def behind_bulk(carrier: Carrier, after: float = 0) -> float:
    connect(carrier, 4)
    end = time.monotonic() + after
    while time.monotonic() < end:
        carrier.send(pages(1, 4_000))
        time.sleep(0.1)
    carrier.send(pages(500, 10_000))
    return longest_copy(carrier)


def falling_bulk(carrier: Carrier) -> float:
    connect(carrier, 20)
    seconds = timed(lambda: fall(carrier)) + timed(lambda: wait(carrier.has_arrived, step=0.2))
    carrier.check()
    return seconds


def falling_write(carrier: Carrier) -> float:
    connect(carrier, 20)
    fall(carrier)
    return longest_copy(carrier)


def compete(carrier: Carrier, seconds: int) -> float:
    rate = 10 * 125_000
    warm_up = 5
    # Each flow has enough data to fill the link alone.
    count = rate * (warm_up + seconds + 5)
    connect(carrier, 10)
    rival = Flow(carrier.net, 0, 1, "cubic")
    rival.send(4 * count)
    carrier.send(pages(count // 100_000, 100_000))
    time.sleep(warm_up)
    before = rival.received
    time.sleep(seconds)
    return 100 * (rival.received - before) / (rate * seconds)


def connect(carrier: Carrier, mbit: float) -> None:
    carrier.net.link(0, 1, RTT_MS, mbit)
    carrier.join(1)
    carrier.copy()


def fall(carrier: Carrier) -> None:
    """Sends 8 MB, and returns when the rate has fallen after the first half."""

    def lower() -> None:
        wait(lambda: carrier.net.total("bytes", to=1) > 4e6, step=0.005)
        carrier.net.link(0, 1, RTT_MS, 2)

    with ThreadPool(1) as pool:
        lowered = pool.apply_async(lower)
        carrier.send(pages(800, 10_000))
        lowered.get()


def longest_copy(carrier: Carrier) -> float:
    end = time.monotonic() + 6
    longest = 0.0
    while time.monotonic() < end:
        longest = max(longest, round_trips(carrier, "orders"))
    wait(carrier.has_arrived, step=0.2)
    carrier.check()
    return longest


def round_trips(carrier: Carrier, name: str) -> float:
    return timed(lambda: carrier.copy(name)) / (RTT_MS / 1e3)
