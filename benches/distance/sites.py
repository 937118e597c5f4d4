"""The same work for each system at three sites."""

import statistics
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from multiprocessing.pool import ThreadPool

from contenders import Flow, Galera, Hosts, Http, Sql, echo, expect, pages, size
from network import SITES, Network, timed, wait

RTT_MS = {(0, 1): 80, (0, 2): 150, (1, 2): 220}
NEAREST = [1, 0, 0]
FAR = 2
ROWS = {
    "write": ("a write, at each site", "ms"),
    "copy": ("a write with one copy, at each site", "ms"),
    "new": ("the same for a new document or row", "ms"),
    "hot": ("hot counter: confirmed writes", "per s"),
    "failed": ("hot counter: failed writes", "%"),
    "cut": ("cut-off site: its confirmed writes", "%"),
    "others": ("cut-off site: longest write at the other sites", "ms"),
    "healed": ("cut-off site: all values agree after its return", "s"),
    "join": ("an empty site joins, with {megabytes} MB", "s"),
}
# Pairs of a key of `ROWS` and a cell.
Cells = Iterator[tuple[str, str]]
System = Hosts | Galera


@dataclass(frozen=True)
class Write:
    seconds: float
    is_confirmed: bool


def megabytes(is_quick: bool) -> int:
    return 3 if is_quick else 30


def measure_tcp(net: Network, is_quick: bool) -> Cells:
    spread(net)
    links = [net.tcp(site, NEAREST[site], "cubic") for site in SITES]
    cell = medians([timed(partial(echo, ends)) for _ in range(9)] for ends in links)
    yield from [("copy", cell), ("new", cell)]
    count = size(pages(50 * megabytes(is_quick), 20_000))
    start = time.monotonic()
    flow = Flow(net, NEAREST[FAR], FAR, "cubic")
    flow.send(count)
    wait(flow.has_arrived)
    yield "join", f"{time.monotonic() - start:.1f}"


def measure(system: System, is_quick: bool) -> Cells:
    yield from join(system, 50 * megabytes(is_quick))
    # The transports learn the round trips.
    crowd(system, ["warm0", "warm1", "warm2"], 1, 5)
    yield from writes(system, 5 if is_quick else 21)
    yield from hot_counter(system, 3 if is_quick else 10)
    yield from cut_off(system, 12 if is_quick else 25)


def join(system: System, count: int) -> Cells:
    documents = pages(count, 20_000)
    system.start(0)
    system.client(0).load(documents)
    system.start(1)
    expect(system.client(1).has(documents), "the second site lacks data")
    spread(system.net)
    seconds = timed(lambda: system.start(FAR, 300))
    expect(system.client(FAR).has(documents), "the new site is ready, but lacks data")
    yield "join", f"{seconds:.1f}"


def writes(system: System, count: int) -> Cells:
    clients = [system.client(site) for site in SITES]
    for row, pattern, copies in ("write", "write{}", 0), ("copy", "copy{}", 1), ("new", "new{}-{}", 1):
        names = [[pattern.format(site, i) for i in range(count)] for site in SITES]
        done = [[write(clients[site], name, copies) for name in names[site]] for site in SITES]
        expect(all(one.is_confirmed for site in done for one in site), "a single write failed")
        agree(system, {name: range(own.count(name), own.count(name) + 1) for own in names for name in own})
        yield row, medians([one.seconds for one in site] for site in done)


def hot_counter(system: System, seconds: float) -> Cells:
    start = time.monotonic()
    done = [one for client in crowd(system, ["hot"] * 3, 8, seconds) for one in client]
    rate = confirmed(done) / (time.monotonic() - start)
    agree(system, {"hot": range(confirmed(done), confirmed(done) + 1)})
    yield "hot", f"{rate:.1f}"
    yield "failed", f"{100 - 100 * confirmed(done) / len(done):.0f}"


def cut_off(system: System, seconds: float) -> Cells:
    names = [f"own{site}" for site in SITES]
    for site in SITES:
        system.client(site).add(names[site])
    agree(system, dict.fromkeys(names, range(1, 2)))
    system.net.cut(FAR)
    done = crowd(system, names, 1, seconds)
    system.net.cut(FAR, False)
    # A write that fails during a partition can still take effect.
    allowed = {names[site]: range(1 + confirmed(done[site]), 2 + len(done[site])) for site in SITES}
    yield "healed", f"{timed(lambda: agree(system, allowed)):.1f}"
    yield "cut", f"{100 * confirmed(done[FAR]) / len(done[FAR]):.0f}"
    yield "others", f"{1e3 * max(one.seconds for site in done[:FAR] for one in site):,.0f}"


def crowd(system: System, names: list[str], clients: int, seconds: float) -> list[list[Write]]:
    """Returns the writes of each client. A client adds to the counter of its site, at most 20 times a second."""
    end = time.monotonic() + seconds

    def work(site: int) -> list[Write]:
        client = system.client(site)
        done = []
        while time.monotonic() < end:
            done.append(write(client, names[site]))
            time.sleep(max(0, 0.05 - done[-1].seconds))
        return done

    with ThreadPool(len(SITES) * clients) as pool:
        return pool.map(work, list(SITES) * clients, 1)


def write(client: Http | Sql, name: str, copies: int = 0) -> Write:
    start = time.monotonic()
    is_confirmed = client.add(name, copies)
    return Write(time.monotonic() - start, is_confirmed)


def agree(system: System, allowed: dict[str, range]) -> None:
    """Waits until each counter has the same allowed value at all sites."""
    clients = [system.client(site) for site in SITES]

    def is_right(name: str) -> bool:
        values = {client.read(name) for client in clients}
        return len(values) == 1 and values.pop() in allowed[name]

    wait(lambda: all(map(is_right, allowed)))


def spread(net: Network) -> None:
    for (a, b), rtt_ms in RTT_MS.items():
        net.link(a, b, rtt_ms, mbit=100)


def confirmed(done: list[Write]) -> int:
    return sum(one.is_confirmed for one in done)


def medians(seconds: Iterable[list[float]]) -> str:
    values = [1e3 * statistics.median(site) for site in seconds]
    return " / ".join(f"{value:.{int(value < 10)}f}" for value in values)
