"""Tests the column for two hosts of "While a host is unreachable" in docs/http/guarantees.md.

Usage: `python3 crdt-host/tests/conformance/pair.py PATH/crdt-host [stopped] [frozen] [cut]`. It needs tsc and php.
"""

import promises
from cases import edit, equal, failure, names, op
from promises import STOCK, Phase, fails_at_once, is_unavailable
from rig import Proxy, lose_answer, until

SALE = [op("add", "n", -1)]
TESTS = []


def row(beginning):
    return promises.row(beginning, TESTS)


@row("`get`, `find`")
def ordinary_calls_work_without_copies(site, name):
    site.visitor().put(name, {"n": 0}, copies=1)
    yield Phase.AWAY
    db = site.visitor()
    assert db.change(name, [op("add", "n", 1)], key="k", expires=3600)
    db.put(f"{name}/new", {"n": 5})
    equal([db.get(name), names(db.find(f"{name}/", {"n": 5}))], [{"n": 1}, [f"{name}/new"]])
    if not site.is_php:
        equal(db.next(db.follow(f"{name}/new")), {"n": 5})
        equal(db.update(name, edit(["set", "m", 2])), {"n": 1, "m": 2})
    db.delete(name)
    yield Phase.RETURNING
    equal(names(db.find(f"{name}/", {"n": 5})), [f"{name}/new"])
    db.put(f"{name}/later", 1)
    yield Phase.BACK
    site.check_everywhere(name, None)
    site.check_everywhere(f"{name}/later", 1)
    site.check_everywhere(f"{name}/new", {"n": 5})


row("`create`")(promises.only_the_names_of_the_absent_host_cannot_be_created)
row("a call after a write in the same session")(promises.a_session_needs_a_host_with_its_write)


@row("a write with `copies=2`")
def a_write_with_one_copy_is_unconfirmed_and_stays(site, name):
    yield Phase.AWAY
    fails_at_once(["Unconfirmed", True], site.visitor().change, name, [op("add", "n", 1)], upsert=True, copies=1)
    yield Phase.BACK
    site.check_everywhere(name, {"n": 1})


@row("a delivery")
def half_of_the_new_units_sell(site, name):
    site.visitor().put(name, {"n": 0}, kinds=STOCK, copies=1)
    yield Phase.AWAY
    db = site.visitor()
    assert db.change(name, [op("add", "n", 30)])
    db.put(f"{name}/new", {"n": 30}, kinds=STOCK)
    for stock in (name, f"{name}/new"):
        assert db.change(stock, [op("add", "n", -15)])
        is_unavailable(site.visitor().change, stock, SALE)
    yield Phase.BACK
    assert db.change(name, [op("add", "n", -15)]) and db.change(f"{name}/new", [op("add", "n", -15)])


@row("a sale")
def each_host_in_reach_sells_its_half_and_confirms_no_copy(site, name):
    site.visitor().put(name, {"n": 30}, kinds=STOCK, copies=1)
    yield Phase.AWAY
    assert site.visitor().change(name, [op("add", "n", -14)])
    fails_at_once(["Unconfirmed", True], site.visitor().change, name, SALE, copies=1)
    if site.is_cut:
        assert site.visitor().change(name, [op("add", "n", -15)])
    is_unavailable(site.visitor().change, name, SALE)
    yield Phase.BACK
    site.check_everywhere(name, {"n": 0 if site.is_cut else 15})


@row("a call for a document or for units")
def a_missing_document_or_unit_is_taken_from_the_other_host(site, name):
    site.visitor().put(name, {"n": 0}, kinds=STOCK, copies=1)
    yield Phase.AWAY
    far = site.driver.visitor(site.cluster.oslo)
    assert far.change(name, [op("add", "n", 30)])
    far.put(f"{name}/new", 1)
    equal([site.visitor().get(f"{name}/new"), site.visitor().change(name, SALE)], [1, True])
    if site.is_cut:
        region = site.driver.visitor(site.cluster.tokyo, site.driver.closed_url())
        equal([region.get(f"{name}/new"), failure(region.change, name, SALE).status], [None, 409])


@row("a retry after a lost response")
def a_repeat_counts_once_or_is_unsure(site, name):
    def unlucky():
        lossy = Proxy(site.cluster.oslo, POST=[lose_answer()])
        return site.driver.visitor(lossy, *([site.cluster.tokyo] if site.is_cut else []))

    site.visitor().put(name, {"n": 30, "note": ""}, kinds={**STOCK, "/note": "text"}, copies=1)
    yield Phase.AWAY
    assert unlucky().change(name, SALE)
    fails_at_once(["Unavailable", True], unlucky().change, name, [{"op": "text", "at": "/note", "insert": "hi"}])
    yield Phase.BACK
    site.check_everywhere(name, {"n": 29, "note": "hi"})


@row("a write to an expired name")
def a_deletion_frees_an_expired_name(site, name):
    yield Phase.AWAY
    db = site.driver.visitor(site.cluster.oslo)
    db.put(name, 1, expires=2)
    until(lambda: site.cluster.oslo.get(name, "") is None)
    is_unavailable(db.other().put, name, 2)
    db.delete(name)
    db.put(name, 3)
    yield Phase.BACK
    site.check_everywhere(name, 3)


@row("`claim`")
def a_claim_needs_its_holder(site, name):
    yield Phase.AWAY
    equal([site.visitor().claim(f"oslo/{name}", user) for user in (1, 2)], [True, False])
    if site.is_cut:
        assert site.visitor().claim(f"tokyo/{name}", 1)
    else:
        is_unavailable(site.visitor().claim, f"tokyo/{name}", 1)


row("`crdt-after: all`")(promises.a_read_of_all_changes_names_the_absent_host)


@row("`get` of a missing document")
def a_returning_host_misses_no_document(site, name):
    yield Phase.AWAY
    logins = [f"{name}/{number}" for number in range(20)]
    site.cluster.oslo.ask("POST", "/batch", [{"method": "PUT", "name": login, "body": 1} for login in logins])
    yield Phase.RETURNING
    equal([site.new_client().get(login) for login in logins], [1] * 20)


row("a backup")(promises.a_backup_names_the_absent_host)
row("a backup")(promises.an_export_names_the_absent_host)

promises.main(__doc__, 2, TESTS)
