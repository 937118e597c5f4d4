"""Compares crdt-host with TCP and MariaDB Galera over distance, and prints Markdown tables.

It needs Linux, root, `ip` and `cc`. The table `sites` also needs Debian's mariadb-server and galera-4. The command
starts its own servers, so their service need not run.

Each measurement has network namespaces of its own. A relay carries all their packets, so UDP and TCP get equal links.
Unless a row says otherwise, a link has 100 Mbit/s, a round trip of 150 ms, and a queue of one round trip. Loss affects
both directions, and a late packet takes 3 ms longer. TCP has the buffers of the system and no TLS, and stores nothing.
No system compresses.

sites        Site 1 is 80 ms from site 2 and 150 ms from site 3, which are 220 ms apart. Clients use their own site.
             Both systems sync each commit to the disk. Galera also orders all transactions, which crdt-host never
             does, so each of its writes waits for all sites. TCP shows an echo and a download from the nearest site.
             Single writes are medians. The hot counter has 8 clients at each site, with up to 20 writes a second each.
             Site 3 joins, and is later cut off for 25 s. A join lasts from the start of the process until it is ready.
             Galera copies its whole data directory with rsync, which takes long even with little data.
links        One link, beside TCP. The ratio refers to TCP CUBIC, and with loss to TCP BBR. The rows long, late and loss
             are joins with one document. A copy is a write with `copies=1`, or for TCP an echo on a second connection.
             Behind bulk, the longest copy of 6 s counts, and otherwise the median. Bytes include lost packets.
controllers  The same rows and four more, with each congestion controller. The trickle has 40 kB/s.

The command compares the documents and counters at the receivers with the written ones, except in the row `competing`,
which ends midway. A wrong value or another error gives the cell "failed" and the exit status 1. A dagger marks a figure
if the machine was so busy that the relay delivered over 1 % of the packets 10 ms too late.
"""

import argparse
import datetime
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import traceback
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from multiprocessing.pool import ThreadPool
from pathlib import Path

import links
import sites
from contenders import GALERA, Galera, Hosts
from network import Network, Unfinished

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
TABLES = ["sites", "links", "controllers"]
CONTROLLERS = ["cubic", "bbr"]
# A case, "ours" or "TCP", and a controller.
Job = tuple[str, str, str]


@dataclass(frozen=True)
class Figure:
    text: str
    value: float = float("inf")


class Bench:
    """One run. Tables share the measurements that they have in common."""

    def __init__(self, host: Path, options: argparse.Namespace) -> None:
        self.stack = ExitStack()
        self.host = host
        self.options = options
        self.cases = links.cases(options.quick, options.documents)
        self.figures: dict[Job, Figure] = {}
        self.has_failed = False
        # A thread holds it while it creates or ends a network.
        self.lock = threading.Lock()
        self.relay = Path(self.stack.enter_context(tempfile.TemporaryDirectory())) / "relay"
        subprocess.run(["cc", "-O2", "-o", self.relay, HERE / "relay.c"], check=True)

    def close(self) -> None:
        """Ends the networks of all threads, and keeps the lock so that none follows."""
        self.lock.acquire()
        self.stack.close()

    def sites_table(self) -> Iterator[list[str]]:
        columns = {name: self._column(name) for name in ("ours", "Galera", "TCP")}
        yield ["", "unit", *columns]
        for row, (title, unit) in sites.ROWS.items():
            title = title.format(megabytes=sites.megabytes(self.options.quick))
            yield [title, unit, *(column.get(row, "") for column in columns.values())]

    def links_table(self, names: list[str]) -> Iterator[list[str]]:
        jobs = [(name, "ours", self.options.congestion or self.cases[name].congestion) for name in names]
        self._measure_all(jobs + [(name, "TCP", controller) for name in names for controller in CONTROLLERS])
        yield ["", "unit", "ours", "TCP CUBIC", "TCP BBR", "ours / TCP", "target"]
        for name, _, controller in jobs:
            case = self.cases[name]
            ours = self.figures[name, "ours", controller]
            ratio = ours.value / self.figures[name, "TCP", case.congestion].value
            judged, unit = (ratio, " × TCP") if case.unit == "s" else (ours.value, "")
            verdict = "met" if 0 < judged <= (case.target or 0) else "**missed**"
            yield [
                case.title + (", with BBR" if controller == "bbr" else ""),
                case.unit,
                ours.text,
                *(self.figures[name, "TCP", other].text for other in CONTROLLERS),
                f"{ratio:.2f} ×" if 0 < ratio < float("inf") else "",
                f"{case.target}{unit}, {verdict}" if case.target else "",
            ]

    def controllers_table(self, names: list[str]) -> Iterator[list[str]]:
        own = [self.options.congestion] if self.options.congestion else CONTROLLERS
        columns = [("ours", controller) for controller in own] + [("TCP", controller) for controller in CONTROLLERS]
        self._measure_all([(name, *column) for name in names for column in columns])
        yield ["", "unit", *(f"{carrier} {controller.upper()}" for carrier, controller in columns)]
        for name in names:
            case = self.cases[name]
            yield [case.title, case.unit, *(self.figures[(name, *column)].text for column in columns)]

    def _column(self, name: str) -> dict[str, str]:
        cells = {} if name == "TCP" else dict.fromkeys(sites.ROWS, "failed")
        with self._network() as net:
            if name == "TCP":
                rows = sites.measure_tcp(net, self.options.quick)
            else:
                system = Galera(net) if name == "Galera" else Hosts(net, self.host, self.options.congestion or "cubic")
                rows = sites.measure(system, self.options.quick)
            for row, cell in rows:
                cells[row] = cell + dagger(net)
                print(f"distance: {row} {name}: {cells[row]}", file=sys.stderr)
        return cells

    def _measure_all(self, jobs: list[Job]) -> None:
        for runs_alone, threads in (True, 1), (False, self.options.jobs):
            due = [job for job in jobs if job not in self.figures and self.cases[job[0]].runs_alone == runs_alone]
            with ThreadPool(threads) as pool:
                figures = pool.map(self._measure, due * self.options.runs, 1)
            for place, job in enumerate(due):
                self.figures[job] = sorted(figures[place :: len(due)], key=lambda f: f.value)[self.options.runs // 2]

    def _measure(self, job: Job) -> Figure:
        name, kind, controller = job
        figure = Figure("failed")
        with self._network() as net:
            is_tcp = kind == "TCP"
            carrier = links.OverTcp(net, controller) if is_tcp else links.OverHosts(Hosts(net, self.host, controller))
            try:
                value = self.cases[name].measure(carrier)
                figure = Figure(f"{value:.{2 if value < 10 else 1}f}{dagger(net)}", value)
            except Unfinished as limit:
                figure = Figure(str(limit))
        print(f"distance: {' '.join(job)}: {figure.text}", file=sys.stderr)
        return figure

    @contextmanager
    def _network(self) -> Iterator[Network]:
        """Reports an error, so that the other measurements continue."""
        with self.lock:
            stack = self.stack.enter_context(ExitStack())
            net = Network(stack, self.relay)
        try:
            yield net
        except Exception:
            traceback.print_exc()
            self.has_failed = True
        with self.lock:
            stack.close()


def dagger(net: Network) -> str:
    return " †" if net.total("overdue") > 0.01 * net.total("packets") else ""


def show(name: str, rows: Iterator[list[str]]) -> None:
    head, *body = rows
    lines = [head, [":---", ":---", *["---:"] * (len(head) - 2)], *body]
    print(f"## {name}\n", *(f"| {' | '.join(line)} |" for line in lines), "", sep="\n", flush=True)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("distance", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    rows = list(links.cases(False, None))
    add = parser.add_argument
    add("tables", nargs="*", metavar="TABLE", default=TABLES, help=f"{', '.join(TABLES)}; default all")
    add("--rows", nargs="+", metavar="ROW", choices=rows, help=f"of links and controllers: {', '.join(rows)}")
    add("--host", default=os.getenv("CRDT_HOST"), metavar="PROGRAM", help="default $CRDT_HOST, or else a new build")
    add("--congestion", choices=CONTROLLERS, help="run all hosts with this controller")
    add("--documents", type=int, metavar="N", help="of join-1 and join-4, such as 1500; default a minute's worth")
    add("--jobs", type=int, default=4, metavar="N", help="concurrent measurements on slow links; default 4")
    add("--runs", type=int, default=1, metavar="N", help="links and controllers show the median of N runs; default 1")
    add("--quick", action="store_true", help="smaller and shorter runs, with other ratios")
    options = parser.parse_args()
    if not set(options.tables) <= set(TABLES):
        parser.error(f"choose tables from {', '.join(TABLES)}")
    if min(options.jobs, options.runs) < 1:
        parser.error("--jobs and --runs take positive numbers")
    if os.geteuid() != 0 or not (shutil.which("ip") and shutil.which("cc")):
        parser.error("install iproute2 and a C compiler, and run this command as root")
    if "sites" in options.tables and not (shutil.which("mariadbd") and GALERA.exists()):
        parser.error("install mariadb-server and galera-4, or name only the other tables")
    return options


def main() -> None:
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if not options.host:
        build = "cargo build --profile release-lto --locked --target-dir target -p crdt-host"
        subprocess.run(build.split(), cwd=ROOT, check=True)
    host = Path(options.host or ROOT / "target/release-lto/crdt-host").resolve()
    versions = [subprocess.check_output([host, "--version"], text=True).strip()]
    with closing(Bench(host, options)) as bench:
        if "sites" in options.tables:
            versions.append("MariaDB " + subprocess.check_output(["mariadbd", "--version"], text=True).split()[2])
            show("sites", bench.sites_table())
        if "links" in options.tables:
            with_target = [name for name, case in bench.cases.items() if case.target]
            show("links", bench.links_table(options.rows or with_target))
        if "controllers" in options.tables:
            show("controllers", bench.controllers_table(options.rows or list(bench.cases)))
    print(f"{', '.join(versions)}, {os.cpu_count()} cores, {datetime.date.today()}.")
    sys.exit(int(bench.has_failed))


if __name__ == "__main__":
    main()
