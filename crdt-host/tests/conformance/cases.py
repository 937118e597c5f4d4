"""The rules that each client keeps. The cases of `TOGETHER` run at once, and those of `ALONE` disturb the hosts."""

import base64
import json
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from rig import (
    Failure,
    Proxy,
    as_browser,
    before,
    crawl,
    cut_answer,
    drip,
    freeze,
    lose_answer,
    lose_request,
    status,
    until,
)

TOGETHER, ALONE = [], []


def case(group=TOGETHER, php=True):
    """The recipe for PHP has fewer calls, and no memory between requests."""

    def register(function):
        function.php = php
        group.append(function)
        return function

    return register


def op(*parts):
    return {"$operation": parts}


def edit(*steps):
    return {"$edit": steps}


def equal(found, expected):
    assert json.dumps(found, sort_keys=True) == json.dumps(expected, sort_keys=True), f"{found} is not {expected}"


def failure(call, *arguments, **options):
    try:
        result = call(*arguments, **options)
    except Failure as error:
        return error
    raise AssertionError(f"the call returned {result}")


def names(page):
    return [name for name, _ in page["docs"]]


def at_once(function, count):
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(function, range(count)))


# These three cases wait longest, so they start first.
@case(php=False)
def a_large_request_gets_more_time(rig):
    slow = Proxy(rig.tokyo, PUT=[before(lambda: time.sleep(12.5))])
    assert rig.visitor(slow, timeout=80).create("slow/up", "x" * 50_000)
    equal(len(slow.seen), 1)


@case(php=False)
def a_slow_answer_continues_and_a_trickling_one_does_not(rig):
    rig.tokyo.write("PUT", "slow/down", 1)
    for fault, attempts in (crawl, 1), (drip, 2):
        proxy = Proxy(rig.tokyo, GET=[fault])
        equal([rig.visitor(proxy, timeout=10).get("slow/down"), len(proxy.seen)], [1, attempts])


@case(php=False)
def a_frozen_host_goes_last_until_it_answers_a_probe(rig):
    frozen, second = Proxy(rig.tokyo, PUT=[freeze], GET=[freeze] * 99), Proxy(rig.oslo)
    db = rig.visitor(rig.closed_url(), frozen, second, timeout=10)
    assert db.create("frozen", 1)
    until(lambda: db.get("frozen") == 1 and len(frozen.seen) > 1)
    equal([request.path for request in frozen.seen], ["/documents/frozen", "/ready"])
    frozen.faults.clear()
    until(lambda: db.get("frozen") == 1 and frozen.seen[-1].path != "/ready")


@case()
def a_visitor_reads_its_own_writes_on_each_host(rig):
    db = rig.visitor(Proxy(*rig.hosts))
    for number in range(3):
        equal([db.create("own/1", number), db.get("own/1"), db.create("own/1", 9)], [True, number, False])
        equal([db.delete("own/1"), db.get("own/1")], [None, None])


@case()
def the_cookie_keeps_the_last_16_writes_in_2_kb(rig):
    proxy = Proxy(rig.tokyo)
    db = rig.visitor(proxy)
    for number in [*range(17), 1, 17]:
        db.put(f"jar/{number}", number, commit="gathered")
    for number in range(18):
        db.get(f"jar/{number}")
    equal([number for number, read in enumerate(proxy.seen[-18:]) if not read.headers["crdt-after"]], [0, 2])
    for number in range(8):
        db.put(f"jar/{number}{'é' * 120}", number, commit="gathered")
        assert len(db.cookie) <= 2000 and re.fullmatch(r"[\w.~-]+", db.cookie, re.ASCII), db.cookie
    assert db.get(f"jar/7{'é' * 120}") == 7 and proxy.seen[-1].headers["crdt-after"]


def spoiled_cookies(db, name):
    db.put(f"{name}/other", {"n": 2})
    foreign, entry = db.cookie.partition(".")[2], base64.urlsafe_b64encode(name.encode()).decode().rstrip("=")
    tokens = ["all", "", foreign, f"{foreign}\r\nx: y", f"{foreign}\n", "é" * 9, "A" * 9]
    return [None, 7 * "~", "%", "a.b", f"_w.{foreign}", "x" * 9000, *(f"{entry}.{token}" for token in tokens)]


@case()
def a_spoiled_cookie_has_no_effect(rig):
    proxy = Proxy(rig.tokyo)
    db = rig.visitor(proxy)
    db.put("spoiled", {"n": 0})
    for count, cookie in enumerate(spoiled_cookies(db.other(), "spoiled"), 1):
        assert db.other(cookie).change("spoiled", [op("add", "n", 1)], commit="gathered")
        reader = db.other(cookie)
        equal([reader.get("spoiled"), reader.cookie], [{"n": count}, ""])
    assert not any(request.headers["crdt-after"] == "all" or request.headers["x"] for request in proxy.seen)
    cookie = db.cookie
    equal([failure(db.put, "spoiled", 1, expires="soon").status, bool(db.cookie)], [400, bool(cookie)])


@case()
def a_spoiled_cookie_has_no_effect_on_a_query(rig):
    db = rig.visitor(rig.tokyo)
    db.put("stale", {"n": 1})
    odd = [base64.urlsafe_b64encode(name).decode().rstrip("=") + ".AAAAAAA" for name in (b"stale/..", b"stale" * 51)]
    for cookie in spoiled_cookies(db.other(), "stale") + odd:
        equal(names(db.other(cookie).find("stale", {"n": 1})), ["stale"])


@case()
def a_repeat_has_the_same_bytes_and_key_and_counts_once(rig):
    faults = [lose_request, lose_answer(), cut_answer, status(429), status(502), status(503), status(504)]
    proxy = Proxy(*rig.hosts, POST=faults)
    db = rig.visitor(proxy, proxy.url + "/")
    db.put("once", {"n": 0, "list": []})
    assert db.change("once", [op("add", "n", 1), op("append", "list", "x")])
    posts = [(request.body, request.headers["idempotency-key"]) for request in proxy.seen if request.method == "POST"]
    equal([len(posts), len(set(posts)), rig.oslo.get("once")], [8, 1, {"n": 1, "list": ["x"]}])


@case()
def calls_with_one_key_count_once(rig):
    db = rig.visitor(Proxy(*rig.hosts))
    for key in ["pay é\r\n1", "pay é\r\n1", "pay 2"]:
        assert db.other().change("paid", [op("add", "n", 5)], upsert=True, key=key)
    equal(rig.oslo.get("paid"), {"n": 10})


@case()
def an_error_tells_whether_the_change_may_be_written(rig):
    def change(*faults, **settings):
        away = status(503, {"error": "no answer", "reason": "away", "members": ["lima"]})
        db = rig.visitor(rig.closed_url(), Proxy(rig.tokyo, POST=[*faults, status(429), away]), **settings)
        error = failure(db.change, "unsure", [op("add", "n", 1)], upsert=True)
        equal(error.error, "Unavailable")
        return error

    equal([change(status(503, {"error": "nothing was written"})).unsure, change(status(503)).unsure], [False, True])
    equal(change(lose_request, status(401, {"error": "expired"})).unsure, True)
    equal(change(lose_request, *[status(429, **{"retry-after": "3600"})] * 9, timeout=2.5).unsure, True)
    lost = change(lose_answer())
    assert lost.unsure and rig.visitor(rig.tokyo).change("unsure", [op("add", "n", 1)], upsert=True, key=lost.key)
    equal(rig.tokyo.get("unsure"), {"n": 1})


@case()
def a_refusal_is_not_repeated_and_no_missing_document(rig):
    proxy = Proxy(rig.tokyo, GET=[status(404)], PUT=[status(202, {"waiting": "1 of 2 copies"})])
    db = rig.visitor(proxy)
    equal(failure(db.get, "refused").error, "Refused")
    equal(failure(db.put, "refused", 1, copies=2).error, "Unconfirmed")
    equal(failure(rig.visitor(proxy, token="wrong").put, "refused", 1).status, 401)
    assert failure(db.put, "refused", 1, expire=5).error in ("TypeError", "Error")
    equal(len(proxy.seen), 3)


@case()
def a_call_ends_at_its_deadline(rig):
    for fault in (freeze, drip, status(429, **{"retry-after": "3600"})):
        db = rig.visitor(Proxy(rig.tokyo, GET=[fault] * 99), timeout=0.3)
        equal(failure(db.get, "late").error, "Unavailable")


@case()
def a_redirect_keeps_the_token_and_never_leaves_https(rig):
    db = rig.visitor(Proxy(rig.tokyo, GET=[as_browser]))
    equal([db.create("slugs/moved", 1), db.get("slugs/moved")], [True, 1])
    secure = rig.visitor(Proxy(rig.tokyo, tls=rig.tls))
    equal([secure.get("nothing"), failure(secure.get, "slugs/secret").error], [None, "Refused"])
    assert not any("secret" in request.path for request in rig.holder.seen)


@case()
def a_repeated_create_reports_its_own_success(rig):
    for number, hosts in enumerate([[rig.tokyo], rig.hosts]):
        db = rig.visitor(Proxy(*hosts, PUT=[lose_answer()]))
        equal([db.create(f"made/{number}", [1]), db.create(f"made/{number}", [1])], [True, False])
        equal(rig.lima.get(f"made/{number}"), [1])


@case()
def a_name_is_claimed_once_also_after_a_lost_answer(rig):
    db = rig.visitor(Proxy(rig.oslo, PUT=[lose_answer()]))
    equal([db.claim("slugs/lost", "ann"), db.claim("slugs/lost", "ann")], [True, False])
    db = rig.visitor(Proxy(*rig.hosts))
    won = at_once(lambda number: db.other().claim("slugs/race", number), 8)
    equal([won.count(True), rig.oslo.get("slugs/race")], [1, won.index(True)])
    equal(failure(db.claim, "everywhere", 1).status, 409)


@case()
def a_repeated_delete_spares_a_later_document(rig):
    for name, old in [("slugs/again", True), ("again", True), ("never", None)]:
        if old:
            rig.oslo.write("PUT", name, old)
        proxy = Proxy(rig.oslo, DELETE=[lose_answer(lambda name=name: rig.oslo.write("PUT", name, True))])
        rig.visitor(proxy).delete(name)
        equal(rig.oslo.get(name), True)


@case()
def a_delete_removes_a_busy_document_after_a_lost_request(rig):
    def view():
        rig.tokyo.write("POST", "busy", [{"op": "add", "at": "/n", "amount": 1}])

    view()
    rig.tokyo.write("DELETE", "busy")
    view()
    rig.visitor(Proxy(rig.tokyo, DELETE=[lose_request, *[before(view)] * 99])).delete("busy")
    equal(rig.tokyo.get("busy"), None)


@case()
def a_change_revives_nothing(rig):
    db = rig.visitor(Proxy(*rig.hosts))
    db.put("gone", {"n": 1})
    db.delete("gone")
    equal([db.change("gone", [op("add", "n", 1)]), db.change("gone", [], expires=60)], [False, False])
    equal(rig.oslo.get("gone"), None)


@case()
def a_document_expires(rig):
    db = rig.visitor(rig.tokyo)
    db.put("brief", 1, expires=1)
    until(lambda: db.get("brief") is None)


@case()
def a_repeated_sale_of_the_last_unit_succeeds_once(rig):
    proxy = Proxy(*rig.hosts, POST=[lose_answer()])
    db = rig.visitor(proxy)
    assert db.create("sale", {"é": 1}, kinds={"/é": "stock"})
    assert db.change("sale", [op("add", "é", -1)])
    equal([proxy.seen[-1].headers["crdt-after"], failure(db.change, "sale", [op("add", "é", -1)]).status], ["all", 409])
    equal(rig.oslo.get("sale"), {"é": 0})


@case(php=False)
def an_update_keeps_other_changes_and_loses_none(rig):
    def update(other, *steps, times=1):
        rig.tokyo.write("PUT", "edited", {"n": 1, "on": 1, "views": 0, "log": [], "a/~": 0})
        proxy = Proxy(rig.tokyo, PATCH=[before(lambda: rig.tokyo.write(*other))] * times)
        result = rig.visitor(proxy).update("edited", edit(*steps))
        return result, rig.tokyo.get("edited", ""), sum(request.method == "PATCH" for request in proxy.seen)

    view = (
        "POST",
        "edited",
        [{"op": "add", "at": "/views", "amount": 1}, {"op": "insert", "at": "/log/-", "value": 1}],
    )
    steps = [("raise", "n", 1), ("set", "on", True), ("push", "log", 2), ("drop", "a/~")]
    equal(update(view, *steps)[1:], [{"n": 2, "on": True, "views": 1, "log": [1, 2]}, 2])
    equal(update(("PATCH", "edited", {"n": 5}), ("raise", "n", 1))[1]["n"], 6)
    equal(update(("PATCH", "edited", {"new": 5}), ("raise", "new", 1))[1]["new"], 6)
    equal(update(view, ("set", "new", None), times=12)[1]["new"], None)
    equal(update(("DELETE", "edited"), ("push", "log", 1))[:2], [None, None])


@case(php=False)
def an_update_reads_again_if_the_name_has_a_new_document(rig):
    def replace():
        rig.tokyo.write("DELETE", "reborn")
        rig.tokyo.write("PUT", "reborn", {"who": "bob", "n": 1})

    rig.tokyo.write("PUT", "reborn", {"who": "ann", "n": 1})
    proxy = Proxy(rig.tokyo, PATCH=[before(replace)])
    equal(rig.visitor(proxy).update("reborn", edit(("raise", "n", 1))), {"who": "bob", "n": 2})


@case(php=False)
def a_stream_outlasts_an_outage_that_is_longer_than_the_timeout(rig):
    ends = []

    def one_value(passage):
        passage.reply(200, None, {"content-type": "text/event-stream"})
        passage.wfile.write(b"event: value\ndata: 0\n\n")

    def outage(passage):
        if not ends:
            return one_value(passage)
        return lose_request(passage) if time.monotonic() < ends[0] else passage.relay()

    rig.tokyo.write("PUT", "outlasted", 1)
    db = rig.visitor(Proxy(rig.tokyo, GET=[outage] * 999), timeout=3)
    values = db.follow("outlasted")
    equal(db.next(values), 0)
    ends.append(time.monotonic() + 4)
    equal(db.next(values), 1)


@case(php=False)
def an_update_ends_at_a_refusal_and_refuses_a_copy(rig):
    rig.tokyo.write("PUT", "contested", {"n": 0})
    proxy = Proxy(rig.tokyo, PATCH=[status(409, {"error": "sold out"})] * 99)
    equal(failure(rig.visitor(proxy).update, "contested", edit(("raise", "n", 1))).status, 409)
    equal(len(proxy.seen), 2)
    equal(failure(rig.visitor(proxy).update, "contested", {"$copy": {"n": 1}}).error, "TypeError")


@case(php=False)
def an_update_runs_once_if_its_repeat_is_refused(rig):
    rig.tokyo.write("PUT", "rerun", {"n": 0})
    proxy = Proxy(rig.tokyo, PATCH=[lose_answer(), status(409, {"error": "this host lacks the first attempt"})])
    equal([rig.visitor(proxy).update("rerun", edit(("raise", "n", 1))), rig.tokyo.get("rerun")], [{"n": 1}] * 2)


@case()
def odd_names_and_keys_stay_text(rig):
    db = rig.visitor(rig.tokyo)
    for name in ["odd/a b+c", "odd/?at=/x#y", "odd/%2F%", "odd//é🌱/", "odd/a\\b", "odd/..x~.", "\ufeffodd", "0"]:
        assert db.create(name, {"__proto__": 1}, commit="gathered")
        assert db.change(name, [op("assign", ["a/b", "~0"], name)], commit="gathered")
        equal([db.get(name), rig.tokyo.get(name, "")], [{"__proto__": 1, "a/b": {"~0": name}}] * 2)
    rig.tokyo.write("PUT", "private", 1)
    equal(db.get("odd/../private"), None)
    for name in ["", ".", "..", None]:
        assert failure(db.get, name).error in ("TypeError", "ValueError")


@case()
def integers_of_64_bits_stay_exact(rig):
    def big(number):
        return {"$big": str(number)} if rig.language == "typescript" else number

    db, numbers = rig.visitor(rig.tokyo), [2**53 + 1, -(2**63), 2**63 - 1]
    others = {"text": '\\" 9007199254740993 \\', "float": 1e300, "small": 0.1234567890123456}
    db.put("big", {"list": [big(number) for number in numbers], **others})
    db.change("big", [op("add", "n", big(2**60 + 1))])
    if rig.language != "php":
        db.update("big", edit(("set", "n", big(2**60 + 3))))
        db.change("big", [op("add", "n", -2)])
    equal([db.get("big"), rig.tokyo.get("big")], [{"list": numbers, "n": 2**60 + 1, **others}] * 2)


@case(php=False)
def a_repeated_increment_of_a_removed_counter_gives_zero(rig):
    db = rig.visitor(rig.tokyo)
    equal(db.increment("emptied", "n", 1, key="once"), 1)
    db.put("emptied", {})
    equal(db.increment("emptied", "n", 1, key="once"), 0)


@case(php=False)
def threads_share_one_client(rig):
    db = rig.visitor(rig.tokyo)
    counts = at_once(lambda _: db.other().increment("shared", "n", 1, commit="gathered"), 40)
    equal(sorted(counts), list(range(1, 41)))


@case(php=False)
def many_documents_come_from_their_holders_with_own_writes(rig):
    db, values = rig.visitor(Proxy(*rig.hosts)), {"slugs/many": 1, "many/é ?": [2], "many/3": False}
    for name, value in values.items():
        db.put(name, value)
    equal(db.get_many([*(f"many/no{number}" for number in range(210)), *values]), values)


@case()
def a_query_has_own_writes_and_drops_no_condition(rig):
    db = rig.visitor(Proxy(*rig.hosts))
    plans = [{"owner": "ann", "limit": 5, "sort": "tea"}, {"owner": None, "limit": 6}, {"limit": 7, "$or": 1}]
    for number, plan in enumerate(plans):
        db.put(f"plans/{number}", plan, commit="gathered")
        equal(names(db.find("plans/", {}, sort="-limit", limit=1)), [f"plans/{number}"])
    for number, where in [(0, {"limit": 5}), (0, {"sort": "tea"}), (1, {"owner": None}), (2, {"$or": 1})]:
        equal(names(db.find("plans/", where)), [f"plans/{number}"])
    equal(failure(db.find, "plans/", {"owner": {"$ne": "x"}}).status, 400)
    if rig.language != "php":
        equal(failure(db.find, "plans/", None).error, "TypeError")
    if rig.language == "typescript":
        for where in [{"$undefined": ["owner"]}, {"limit": {"$mango": {"$gt": 1, "$undefined": ["$lt"]}}}]:
            equal(failure(db.find, "plans/", where).error, "TypeError")
        equal(failure(db.find, "plans/", {}, owner="ann").error, "TypeError")
        equal(failure(db.count, "plans/", {}, owner="ann").error, "TypeError")


@case(php=False)
def a_query_has_operators_pages_counts_and_sums(rig):
    db, high = rig.visitor(rig.tokyo), {"n": {"$mango": {"$gte": 2}}}
    for number in range(5):
        db.put(f"rows/{number}", {"n": number, "odd": number % 2}, commit="gathered")
    first = db.find("rows/", high, sort=["-n"], limit=2, fields=["n"])
    equal(first["docs"], [["rows/4", {"n": 4}], ["rows/3", {"n": 3}]])
    last = db.find("rows/", high, sort=["-n"], limit=2, fields=["n"], bookmark=first["bookmark"])
    equal(last, {"docs": [["rows/2", {"n": 2}]], "bookmark": None})
    either = {"$mango": {"$or": [{"n": 0}, {"odd": 1}]}}
    equal([db.count("rows/"), db.count("rows/", either), db.sum("rows/", "n", high)], [5, 3, 9])
    if rig.language != "php":
        equal(db.next(db.follow_query("rows/", {"n": 3}, fields=["odd"]))["docs"], [["rows/3", {"odd": 1}]])


@case(php=False)
def a_total_has_each_part_of_the_placement_once_or_fails(rig):
    db, where = rig.visitor(rig.tokyo), {"tags": {"$mango": {"$elemMatch": {"$contains": "TEA"}}}}
    for name, number in [("slug", 2**53 - 1), ("slugs/total", 2)]:
        db.put(name, {"n": number, "tags": ["green tea"]}, commit="gathered")
    cookie = db.cookie
    equal([db.count("slug", where), db.sum("slug", "n", where), db.cookie], [2, 2**53 + 1, cookie])
    # The second request reaches the host that holds both parts.
    equal(rig.visitor(Proxy(*rig.hosts), cookie=cookie).count("slug", where), 2)
    # Only a divided prefix needs the key `part`.
    rig.visitor(proxy := Proxy(rig.tokyo)).count("slug")
    equal([b'"part"' in request.body for request in proxy.seen if request.method == "POST"], [False, True, False])
    failing = Proxy(rig.tokyo, POST=[before(lambda: None)] * 2 + [status(422, {"error": "too slow"})])
    equal([failure(rig.visitor(failing).count, "slug").status, failure(db.find, "slug", {}).status], [422, 400])


@case(ALONE)
def a_lost_session_gives_one_error(rig):
    rig.lima.ask("POST", "/admin/cut")
    writer = rig.visitor(rig.lima)
    for name in ("cut/1", "cut/2"):
        writer.put(name, 1)
    db = rig.visitor(rig.tokyo, rig.oslo, timeout=0.5, cookie=writer.cookie)
    equal([failure(db.get, "cut/1").error, db.cookie], ["Unavailable", ""])
    threading.Timer(0.2, rig.lima.ask, ["POST", "/admin/heal"]).start()
    equal(rig.visitor(rig.tokyo, cookie=writer.cookie).get("cut/2"), 1)
    rig.wait_for_links()


@case(ALONE)
def calls_and_streams_continue_after_a_host_is_killed(rig):
    db = rig.visitor(rig.lima, rig.tokyo)
    db.put("live/1", {"n": 1}, copies=2)
    if follows := rig.language != "php":
        value, page = db.follow("live/1"), db.follow_query("live/", {"n": 2})
        equal([db.next(value), db.next(page)["docs"]], [{"n": 1}, []])
    rig.lima.process.kill()
    rig.lima.process.wait()
    assert db.change("live/1", [op("add", "n", 1)])
    equal(db.get("live/1"), {"n": 2})
    if follows:
        equal([db.next(value), db.next(page)["docs"]], [{"n": 2}, [["live/1", {"n": 2}]]])
