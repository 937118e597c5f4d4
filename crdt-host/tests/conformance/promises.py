"""Tests each row of "While a host is unreachable" in docs/http/guarantees.md. `pair.py` has the column for two hosts.

Usage: `python3 crdt-host/tests/conformance/promises.py PATH/crdt-host [stopped] [frozen] [cut]`. It needs tsc, php and
nginx. A test is a generator that yields the phase in which it continues, so all tests share one outage.
"""

import contextlib
import enum
import re
import signal
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cases import edit, equal, failure, names, op
from outages import OUTAGES, Cluster
from rig import ROOT, Driver, Proxy, lose_answer, until
from run import adapter

# In LEAVING, tokyo still answers, but its packets are lost. In RETURNING, it has not caught up.
Phase = enum.Enum("Phase", "LINKED LEAVING AWAY RETURNING BACK")
STOCK = {"/n": "stock"}
WAIT_SECONDS = 10  # a host waits this long for a member that does not count as away
TESTS = []


class Site:
    """One client of the cluster."""

    def __init__(self, title, cluster, driver, urls):
        self.title, self.cluster, self.driver = title, cluster, driver
        self.visitor = driver.visitor(*urls).other
        self.new_client = lambda: driver.visitor(*urls)
        self.is_cut, self.is_php, self.is_balanced = cluster.outage == "cut", driver.language == "php", len(urls) == 1

    def check_everywhere(self, name, expected):
        for host in (self.cluster.tokyo, *self.cluster.others):
            equal(host.get(name), expected)


def row(beginning, tests=TESTS):
    """Registers a test for the row with this beginning. It gets a site, and a name of its own."""
    return lambda test: tests.append((beginning, test)) or test


def fails_at_once(expected, call, *arguments, **options):
    begun = time.monotonic()
    error = failure(call, *arguments, **options)
    assert [error.error, getattr(error, "unsure", None)] == expected, error
    assert time.monotonic() - begun < WAIT_SECONDS, error


def is_unavailable(call, *arguments, **options):
    fails_at_once(["Unavailable", False], call, *arguments, **options)


@row("`get`, `find`")
def ordinary_calls_work(site, name):
    site.visitor().put(name, {"n": 0}, copies=2)
    yield Phase.AWAY
    db = site.visitor()
    assert db.change(name, [op("add", "n", 1)], key="k", expires=3600, copies=1)
    db.put(f"{name}/new", {"n": 5}, copies=1)
    equal([site.visitor().get(name), names(site.visitor().find(f"{name}/", {"n": 5}))], [{"n": 1}, [f"{name}/new"]])
    if site.is_php:
        db.delete(name)
    else:
        equal(db.next(site.visitor().follow(f"{name}/new")), {"n": 5})
        equal(site.visitor().update(name, edit(["set", "m", 2]), copies=1), {"n": 1, "m": 2})
        site.visitor().delete(name, copies=1)
    yield Phase.BACK
    site.check_everywhere(name, None)
    site.check_everywhere(f"{name}/new", {"n": 5})


@row("`get`, `find`")
def a_logout_and_a_cancellation_last(site, name):
    site.visitor().put(name, {"n": 9, "tickets": []}, kinds=STOCK, copies=2)
    yield Phase.AWAY
    # A new client begins with the cut-off host.
    login, buyer = (site.new_client() if site.is_cut else site.visitor() for _ in range(2))
    login.put(f"{name}/login", {"user": 7}, expires=3600, copies=1)
    login.delete(f"{name}/login")
    assert buyer.change(name, [op("add", "n", -1), op("append", "tickets", {"id": "t"})], copies=1)
    assert buyer.change(name, [op("add", "n", 1), op("remove", ["tickets", "id=t"])], copies=1)
    yield Phase.BACK
    site.check_everywhere(f"{name}/login", None)
    site.check_everywhere(name, {"n": 9, "tickets": []})


@row("`get`, `find`")
def open_streams_move_to_a_linked_host(site, name):
    db = site.visitor()
    db.put(name, {"n": 1}, copies=2)
    value, query = db.follow(name), db.follow_query(name)
    equal([db.next(value), db.next(query)["docs"]], [{"n": 1}, [[name, {"n": 1}]]])
    yield Phase.AWAY
    site.driver.visitor(site.cluster.oslo).put(name, {"n": 2}, copies=1)
    equal([db.next(value), db.next(query)["docs"]], [{"n": 2}, [[name, {"n": 2}]]])


@row("`create`")
def only_the_names_of_the_absent_host_cannot_be_created(site, name):
    yield Phase.AWAY
    near, created, rejected = site.driver.visitor(site.cluster.oslo), [], []
    while not (created and rejected):
        candidate = f"{name}/{len(created) + len(rejected)}"
        status, _ = site.cluster.oslo.request("PUT", f"/documents/{candidate}", "first", {"if-none-match": "*"})
        {200: created, 503: rejected}[status].append(candidate)
    assert not site.visitor().create(created[0], "second")
    is_unavailable(near.create, rejected[0], "second")
    yield Phase.BACK
    assert site.visitor().create(rejected[0], "third")
    site.check_everywhere(created[0], "first")
    site.check_everywhere(rejected[0], "third")


@row("a call after a write in the same session")
def a_session_needs_a_host_with_its_write(site, name):
    yield Phase.LEAVING
    writer = site.driver.visitor(site.cluster.tokyo)
    writer.put(name, {"n": 1})
    yield Phase.AWAY
    db = site.visitor(writer.cookie)
    if site.is_cut:
        assert db.change(name, [op("add", "n", 1)])
        equal(db.get(name), {"n": 2})
    else:
        is_unavailable(db.get, name)
        equal([db.cookie, db.get(name)], ["", None])


@row("a write with `copies=2`")
def an_unconfirmed_change_stays(site, name):
    yield Phase.AWAY
    fails_at_once(["Unconfirmed", True], site.visitor().change, name, [op("add", "n", 1)], upsert=True, copies=2)
    yield Phase.BACK
    site.check_everywhere(name, {"n": 1})


@row("a delivery")
def two_thirds_of_new_units_sell(site, name):
    site.visitor().put(name, {"n": 0}, kinds=STOCK, copies=2)
    yield Phase.AWAY
    db = site.visitor()
    assert db.change(name, [op("add", "n", 30)])
    db.put(f"{name}/new", {"n": 30}, kinds=STOCK)
    for stock in (name, f"{name}/new"):
        assert db.change(stock, [op("add", "n", -20)], copies=1)
        is_unavailable(site.visitor().change, stock, [op("add", "n", -1)])
    yield Phase.BACK
    assert db.change(name, [op("add", "n", -10)]) and db.change(f"{name}/new", [op("add", "n", -10)])


@row("a sale")
def the_units_of_the_linked_hosts_sell(site, name):
    site.visitor().put(name, {"n": 30}, kinds=STOCK, copies=2)
    yield Phase.AWAY
    assert site.visitor().change(name, [op("add", "n", -20)], copies=1)
    is_unavailable(site.visitor().change, name, [op("add", "n", -1)], copies=1)
    reaches_rest = site.is_cut and not site.is_balanced
    if reaches_rest:
        assert site.visitor().change(name, [op("add", "n", -10)])
    yield Phase.BACK
    site.check_everywhere(name, {"n": 0 if reaches_rest else 10})


@row("a call for a document or for units")
def only_a_cut_off_region_misses_new_data(site, name):
    site.visitor().put(name, {"n": 0}, kinds=STOCK, copies=2)
    yield Phase.AWAY
    far, sale = site.driver.visitor(site.cluster.oslo), [op("add", "n", -1)]
    assert far.change(name, [op("add", "n", 30)], copies=1)
    far.put(f"{name}/new", 1, copies=1)
    equal([site.visitor().get(f"{name}/new"), site.visitor().change(name, sale)], [1, True])
    if site.is_cut:
        region = site.driver.visitor(site.cluster.tokyo, site.driver.closed_url())
        equal([region.get(f"{name}/new"), failure(region.change, name, sale).status], [None, 409])
        assert region.change(f"{name}/own", [op("add", "n", 1)], upsert=True)
        equal(region.get(f"{name}/own"), {"n": 1})


@row("a retry after a lost response")
def a_repeat_counts_once_or_is_unsure(site, name):
    def unlucky():
        lossy = Proxy(site.cluster.oslo, POST=[lose_answer()], PUT=[lose_answer()])
        return site.driver.visitor(lossy, site.cluster.lima, *([site.cluster.tokyo] if site.is_cut else []))

    site.visitor().put(name, {"n": 30, "note": ""}, kinds={**STOCK, "/note": "text"}, copies=2)
    yield Phase.AWAY
    assert unlucky().change(name, [op("add", "n", -1)])
    fails_at_once(["Unavailable", True], unlucky().create, name, {})
    fails_at_once(["Unavailable", True], unlucky().change, name, [{"op": "text", "at": "/note", "insert": "hi"}])
    yield Phase.BACK
    site.check_everywhere(name, {"n": 29, "note": "hi"})


@row("a write to an expired name")
def a_deletion_frees_an_expired_name(site, name):
    yield Phase.AWAY
    db = site.visitor()
    db.put(name, 1, expires=2, copies=1)
    until(lambda: all(host.get(name, "") is None for host in (site.cluster.oslo, site.cluster.lima)))
    is_unavailable(site.visitor().put, name, 2)
    db.delete(name)
    db.put(name, 3)
    yield Phase.BACK
    site.check_everywhere(name, 3)


@row("`claim`")
def a_claim_needs_its_holder(site, name):
    yield Phase.AWAY
    equal([site.visitor().claim(f"lima/{name}", user) for user in (1, 2)], [True, False])
    if site.is_cut:
        assert site.visitor().claim(f"tokyo/{name}", 1)
    else:
        is_unavailable(site.visitor().claim, f"tokyo/{name}", 1)
        is_unavailable(site.visitor().get, f"tokyo/{name}")
    yield Phase.BACK
    equal(site.visitor().get(f"tokyo/{name}"), 1 if site.is_cut else None)


@row("`crdt-after: all`")
def a_read_of_all_changes_names_the_absent_host(site, _):
    yield Phase.AWAY
    equal(site.cluster.ask_all(site.cluster.oslo), [503, "away", ["tokyo"]])


@row("`get` of a missing document")
def a_returning_host_misses_no_document(site, name):
    yield Phase.AWAY
    logins = [f"{name}/{number}" for number in range(40)]
    site.cluster.oslo.ask("POST", "/batch?copies=1", [{"method": "PUT", "name": login, "body": 1} for login in logins])
    yield Phase.RETURNING
    for kept, ended in zip(logins[:10], logins[-10:], strict=True):
        site.new_client().delete(ended)
        equal(site.new_client().get(kept), 1)
    yield Phase.BACK
    equal([site.cluster.oslo.get(login) for login in logins[-10:]], [None] * 10)


@row("a backup")
def a_backup_names_the_absent_host(site, _):
    yield Phase.AWAY
    cluster, file = site.cluster, site.cluster.folder / f"{site.title}.redb"
    done = cluster.command("backup", "--url", cluster.urls[1], f"--token={cluster.token}", file)
    equal([done.returncode, "tokyo" in done.stderr, file.stat().st_size > 0], [3, True, True])


@row("a backup")
def an_export_names_the_absent_host(site, name):
    site.visitor().put(f"{name}/order", 1, copies=len(site.cluster.others))
    yield Phase.AWAY
    cluster = site.cluster
    done = cluster.command("export", "--plain", "--url", cluster.urls[1], f"--token={cluster.token}", "--prefix", name)
    equal([done.returncode, "tokyo" in done.stderr, len(done.stdout.splitlines())], [3, True, 1])


class Run:
    """One test with one site. `phase` is `None` after its end."""

    def __init__(self, test, site):
        self.name = f"{site.cluster.outage}/{site.title}/{test.__name__}"
        self.steps, self.phase, self.has_failed = test(site, self.name), Phase.LINKED, False

    def advance(self, phase):
        try:
            if self.phase == phase:
                self.phase = next(self.steps, None)
        except Exception:
            print(f"FAILED {self.name}\n{traceback.format_exc()}", flush=True)
            self.phase, self.has_failed = None, True


def sites_of(cluster, adapters):
    tokyo, oslo, *more = cluster.urls
    is_frozen = cluster.outage == "frozen"
    # PHP and the load balancer remember no frozen host, so each of their calls would wait for it.
    routes = [
        ("python", "python", cluster.urls),
        ("typescript", "typescript", cluster.urls),
        ("php", "php", [oslo, tokyo, *more] if is_frozen else cluster.urls),
        *([("nginx", "python", cluster.proxies)] if more else []),
        *([("balancer", "python", [cluster.balancer])] if more and not is_frozen else []),
    ]
    for title, language, urls in routes:
        driver = Driver(cluster.folder.parent, language, cluster.cleanup, cluster.token)
        driver.start_adapter(adapters[language])
        yield Site(title, cluster, driver, urls)


def check(cluster, adapters, tests):
    """Takes all tests through one outage, and returns their runs."""
    sites = list(sites_of(cluster, adapters))
    # The class for PHP has no streams.
    runs = [Run(test, site) for _, test in tests for site in sites if not (site.is_php and "streams" in test.__name__)]

    def advance(phase):
        for run in runs:
            run.advance(phase)

    advance(Phase.LINKED)
    cluster.network.blocked = "tokyo"
    advance(Phase.LEAVING)
    cluster.begin_outage()
    with ThreadPoolExecutor(len(sites)) as pool:
        if cluster.outage == "frozen":
            # A client needs one attempt to notice that.
            list(pool.map(lambda site: site.visitor().get("none"), sites))
        advance(Phase.AWAY)
        cluster.end_outage()
        list(pool.map(lambda run: run.advance(Phase.RETURNING), runs))
    cluster.wait_for_links()
    advance(Phase.BACK)
    assert all(run.phase is None for run in runs)
    print(f"{cluster.outage}: {sum(not run.has_failed for run in runs)} of {len(runs)} tests passed", flush=True)
    return runs


def check_that_each_row_has_a_test(tests):
    page = (ROOT / "docs/http/guarantees.md").read_text()
    section = page.split("## While a host is unreachable")[1].split("\n## ")[0]
    rows = re.findall(r"^\| (.*?) \|", section, re.MULTILINE)[1:]
    for call, beginning in zip(rows, dict(tests), strict=True):
        assert call.startswith(beginning), f"the row {call!r} has no test"


def main(usage, count, tests):
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(OUTAGES):
        sys.exit(usage)
    check_that_each_row_has_a_test(tests)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    runs = []
    with tempfile.TemporaryDirectory() as root:
        adapters = {language: adapter(language, Path(root)) for language in ("python", "typescript", "php")}
        for outage in sys.argv[2:] or OUTAGES:
            folder = Path(root, outage)
            folder.mkdir()
            with contextlib.ExitStack() as cleanup:
                runs += check(Cluster(Path(sys.argv[1]).resolve(), folder, outage, cleanup, count), adapters, tests)
    sys.exit(any(run.has_failed for run in runs))


if __name__ == "__main__":
    main(__doc__, 3, TESTS)
