"""The rules for refusals with a reason, and for a host that is away."""

import re
import time

from cases import ALONE, case, equal, failure, op
from rig import Proxy, freeze, lose_answer, lose_request, status, until

BUSY = status(503, {"error": "later", "reason": "busy"})
ISOLATED = status(409, {"error": "sold out", "isolated": True})
READY = status(200, {"ready": True})  # a real host can miss the short time of a probe
SALE = [op("add", "n", -1)]
UNREACHABLE = status(503, {"error": "the host does not run", "reason": "unreachable"})


def away(*members, **more):
    return status(503, {"error": f"no answer from {members}", "reason": "away", "members": members, **more})


def cut_off(passage):
    """Declines a request like an isolated host."""
    if "host=linked" in passage.headers.get("prefer", ""):
        away("oslo", "tokyo", isolated=True)(passage)
    else:
        passage.relay()


def behind(**more):
    """Declines a request like a host that catches up."""

    def fault(passage):
        if "host=linked" in passage.headers.get("prefer", ""):
            status(503, {"error": "behind", "reason": "busy", "isolated": True, **more})(passage)
        else:
            passage.relay()

    return fault


def preferences(proxy):
    return ["host=linked" in request.headers["prefer"] for request in proxy.seen if request.path != "/ready"]


def attempts(*proxies):
    return [sum(request.path != "/ready" for request in proxy.seen) for proxy in proxies]


@case()
def after_away_each_other_host_is_asked_once(rig):
    proxies = [Proxy(rig.tokyo, PUT=[fault]) for fault in [away("lima", "oslo")] * 2 + [UNREACHABLE]]
    error = failure(rig.visitor(*proxies, rig.closed_url()).put, "away/once", 1)
    equal([error.error, error.unsure, "lima" in error.text, attempts(*proxies)], ["Unavailable", False, True, [1] * 3])
    assert rig.visitor(Proxy(rig.lima, PUT=[away("oslo", "tokyo")] * 9), rig.tokyo).create("away/once", 1)


@case()
def a_busy_host_gets_another_round_but_not_a_silent_one(rig):
    for busy in (BUSY, status(503, {"error": "from version 0.1.3"})):
        faults = [[status(502)] * 9, [busy, away("lima")], [away("lima")] * 2]
        proxies = [Proxy(rig.tokyo, GET=own) for own in faults]
        failure(rig.visitor(*proxies).get, "away/round")
        equal(attempts(*proxies), [1, 2, 2])


@case()
def a_silent_host_stays_behind_a_busy_one(rig):
    proxies = [Proxy(rig.tokyo, PUT=[fault], GET=[status(503)] * 9) for fault in (lose_request, BUSY)]
    rig.visitor(*proxies).put("away/order", 1)
    equal(attempts(*proxies), [1, 2])


@case()
def the_host_that_is_silent_longest_goes_last(rig):
    proxies = [Proxy(rig.tokyo, PUT=[lose_request] * count, GET=[status(503)] * 9) for count in (9, 2)]
    rig.visitor(*proxies).put("away/longest", 1)
    equal(attempts(*proxies), [2, 3])


@case()
def after_away_no_write_goes_to_a_frozen_host(rig):
    frozen = Proxy(rig.lima, GET=[freeze], POST=[freeze])
    error = failure(rig.visitor(Proxy(rig.tokyo, POST=[away("lima")]), frozen).change, "away/frozen", SALE)
    equal([error.unsure, attempts(frozen)], [False, [0]])


def the_refusal_of_an_isolated_host_holds_if_no_other_answers(rig):
    others = [Proxy(rig.tokyo, GET=[probe], POST=[BUSY]) for probe in (READY, freeze, status(504))]
    error = failure(rig.visitor(Proxy(rig.lima, POST=[ISOLATED]), *others).change, "away/isolated", SALE)
    equal([error.error, error.status, attempts(*others)], ["Refused", 409, [1, 0, 0]])


def the_refusal_of_an_isolated_host_does_not_hide_a_lost_answer(rig):
    db = rig.visitor(Proxy(rig.lima, POST=[ISOLATED] * 9), Proxy(rig.tokyo, GET=[READY] * 9, POST=[lose_request] * 9))
    error = failure(db.change, "away/hidden", SALE)
    equal([error.error, error.unsure], ["Unavailable", True])


@case()
def a_load_balancer_gets_more_attempts_if_its_host_is_cut_off(rig):
    assert rig.visitor(Proxy(rig.tokyo, PUT=[away("oslo", "tokyo")] * 7)).create("away/balanced", 1)
    for faults in ([away("oslo", "tokyo")] * 8, [away("lima")]):
        equal(failure(rig.visitor(Proxy(rig.tokyo, PUT=faults)).put, "away/balanced", 1).unsure, False)


@case()
def a_redirect_to_an_absent_holder_is_followed_once(rig):
    target = rig.closed_url()
    proxy = Proxy(rig.tokyo, PUT=[status(307, {"location": target, "reason": "away"}, location=target)])
    equal(failure(rig.visitor(proxy).put, "away/holder", 1).unsure, False)


@case()
def no_write_follows_a_redirect_to_a_frozen_holder(rig):
    holder = Proxy(rig.oslo, GET=[freeze], PUT=[freeze])
    target = f"{holder.url}/documents/slugs%2Ffrozen?unique=true"
    proxy = Proxy(rig.tokyo, PUT=[status(307, {"location": target, "reason": "away"}, location=target)])
    equal([failure(rig.visitor(proxy).claim, "slugs/frozen", 1).unsure, attempts(holder)], [False, [0]])


@case()
def a_written_change_is_never_repeated(rig):
    written = status(503, {"error": "no expiry", "reason": "written", "retry": True})
    alone = status(202, {"waiting": "no copy", "reason": "away", "members": ["oslo", "tokyo"], "retry": True})
    slow = status(202, {"waiting": "no copy", "reason": "busy", "retry": True})
    for fault in (written, alone, slow):
        proxies = [Proxy(rig.lima, PUT=[fault]), Proxy(rig.tokyo)]
        error = failure(rig.visitor(*proxies).put, "away/written", 1, copies=1, key="k")
        equal([error.error, error.key, attempts(*proxies)], ["Unconfirmed", "k", [1, 0]])


def an_isolated_host_is_the_last_resort(rig):
    for faults, expected in [([], [True]), ([cut_off], [True, False]), ([away("lima", session=True)], [True, False])]:
        near, far = Proxy(rig.lima, PUT=[cut_off] * 2), Proxy(rig.tokyo, GET=[READY], PUT=faults)
        rig.visitor(near, far).put("away/resort", 1)
        equal([preferences(near), preferences(far)], [expected, [True]])


def a_ready_host_comes_before_a_starting_one(rig):
    starting = Proxy(rig.lima, PUT=[behind(starting=True)] * 9, GET=[status(503, {"ready": False})] * 9)
    ready = Proxy(rig.tokyo, PUT=[behind()] * 9, GET=[READY] * 9)
    db = rig.visitor(starting, ready)
    for number in range(3):
        db.put("away/ready", number)
    equal([all(preferences(starting)), preferences(ready).count(False)], [True, 3])
    # Without another host, the starting one serves.
    rig.visitor(Proxy(rig.lima, PUT=[behind(starting=True)] * 2), rig.closed_url()).put("away/ready", 4)


def a_starting_host_does_not_bring_back_a_document_that_a_ready_one_lacks(rig):
    rig.lima.write("PUT", "away/ended", 1)
    missing = status(404, {"error": "missing", "isolated": True})
    ready = Proxy(rig.tokyo, GET=[READY, behind(), missing])
    equal(rig.visitor(Proxy(rig.lima, GET=[behind(starting=True)] * 2), ready).get("away/ended"), None)


def a_sold_out_half_of_a_pair_does_not_hide_the_units_of_the_other(rig):
    db = rig.visitor(Proxy(rig.tokyo, POST=[away("lima")]), Proxy(rig.lima, GET=[READY], POST=[ISOLATED]))
    error = failure(db.change, "away/pair", SALE)
    equal([error.error, error.unsure], ["Unavailable", False])


@case()
def an_incomplete_answer_has_a_mark(rig):
    marked = status(200, {"docs": [], "bookmark": None, "count": 7, "incomplete": True})
    db = rig.visitor(Proxy(rig.tokyo, POST=[marked]))
    equal([db.find("away/none/", {}).get("incomplete") for _ in range(2)], [True, None])
    if rig.language != "php":
        db = rig.visitor(Proxy(rig.tokyo, POST=[marked]))
        equal([db.count_with_mark("away/none/") for _ in range(2)], [[7, True], [0, False]])


def an_isolated_host_does_not_overrule_a_linked_one(rig):
    for operations, copies, expected in [([op("add", "n", 1)], 0, [True]), (SALE, 1, [True]), (SALE, 0, [True, False])]:
        near, far = Proxy(rig.lima, POST=[cut_off, ISOLATED]), Proxy(rig.tokyo, GET=[READY], POST=[away("lima")])
        error = failure(rig.visitor(near, far).change, "away/overruled", operations, copies=copies)
        equal([error.error, error.unsure, preferences(near)], ["Unavailable", False, expected])


@case()
def a_cut_off_region_looks_for_other_hosts_once_in_five_seconds(rig):
    for others, declines in [([Proxy(rig.tokyo, GET=[freeze] * 99)], 1), ([], 16)]:
        near, begun = Proxy(rig.lima, PUT=[cut_off] * 999), time.monotonic()
        db = rig.visitor(near, *others)
        for number in range(10):
            db.put("away/region", number)
        searches = 1 + (time.monotonic() - begun) // 5
        # A successful probe of the near host allows one more search.
        assert declines <= sum(preferences(near)) <= declines * (2 * searches - 1), preferences(near)
        assert not any(attempts(*others))


@case()
def a_load_balancer_gets_attempts_until_the_right_host_answers(rig):
    for faults, expected in [([cut_off] * 15, [True] * 16), ([away("lima", session=True)] * 2, [True, False, False])]:
        proxy = Proxy(rig.tokyo, PUT=faults)
        rig.visitor(proxy).put("away/right", 1)
        equal(preferences(proxy), expected)


@case()
def a_request_has_a_deadline_and_marks_a_random_key(rig):
    proxy = Proxy(rig.tokyo)
    db = rig.visitor(proxy, timeout=20)
    db.put("away/headers", 1)
    db.put("away/headers", 2, key="order-2")
    equal(["key=short" in request.headers["prefer"] for request in proxy.seen], [True, False])
    db.get("away/headers")
    assert all(0 < float(re.search(r"wait=([\d.]+)", request.headers["prefer"])[1]) <= 7 for request in proxy.seen)


@case()
def a_repeated_sale_needs_all_hosts_only_after_a_refusal(rig):
    proxy = Proxy(rig.tokyo, POST=[lose_answer(), status(409, {"error": "sold out"})])
    db = rig.visitor(proxy)
    db.put("away/sale", {"n": 1})
    token = db.cookie.partition(".")[2]
    assert db.change("away/sale", [op("add", "n", -1)])
    sent = [[request.headers["crdt-after"], request.headers["crdt-repeat"]] for request in proxy.seen[1:]]
    equal([sent, rig.oslo.get("away/sale")], [[[token, None], ["all", token], ["all", None]], {"n": 0}])


@case()
def a_token_goes_only_if_all_hosts_lack_its_data(rig):
    lost = away("lima", session=True)
    db = rig.visitor(Proxy(rig.tokyo, GET=[lost, lost]), Proxy(rig.oslo, GET=[away("lima"), lost]))
    db.put("away/token", 1)
    for cookie in (db.cookie, ""):
        equal([failure(db.get, "away/token").error, db.cookie], ["Unavailable", cookie])


def a_long_cut_ends_impossible_calls_and_no_others(rig):
    first, cut = Proxy(rig.tokyo), Proxy(rig.lima)
    rig.visitor(rig.tokyo).put("long/stock", {"n": 0}, kinds={"/n": "stock"}, copies=2)
    rig.lima.ask("POST", "/admin/cut")
    writer, db = rig.visitor(cut), rig.visitor(first, rig.oslo)
    writer.put("long/lost", 1)
    # This call lasts until both hosts count lima as away.
    reader = db.other(writer.cookie)
    equal([failure(reader.get, "long/lost").error, reader.cookie], ["Unavailable", ""])

    db.put("long/cart", 1, expires=2, copies=1)
    until(lambda: rig.tokyo.get("long/cart", "") is None and rig.oslo.get("long/cart", "") is None)
    equal(db.get("long/cart"), None)
    first.seen.clear()
    error = failure(db.put, "long/cart", 2)
    equal([error.unsure, "lima" in error.text, attempts(first)], [False, True, [1]])
    db.delete("long/cart")
    db.put("long/cart", 3)
    equal(failure(db.put, "long/copies", 1, copies=2).error, "Unconfirmed")

    near = rig.visitor(cut, rig.tokyo, cookie=db.cookie)
    equal(near.get("long/cart"), 3)
    assert near.change("long/paid", [op("add", "n", 5)], upsert=True, copies=1)
    db.put("long/new", {"n": 5, "isolated": True})
    db.change("long/stock", [op("add", "n", 30)])
    assert near.other().change("long/new", SALE) and near.other().change("long/stock", SALE)
    equal([near.other().get("long/new")["n"], near.other().get("long/never")], [4, None])
    if rig.language != "php":
        equal(list(near.other().get_many(["long/new", "long/never"])), ["long/new"])
    near.other().delete("long/new")
    equal(rig.tokyo.get("long/new", ""), None)
    rig.lima.ask("POST", "/admin/heal")
    rig.wait_for_links()
    equal([rig.lima.get("long/cart"), rig.oslo.get("long/paid")], [3, {"n": 5}])


# Other cases would delay the brief probes of these. The last case kills a host.
ALONE[-1:-1] = [
    case([])(the_refusal_of_an_isolated_host_holds_if_no_other_answers),
    case([])(the_refusal_of_an_isolated_host_does_not_hide_a_lost_answer),
    case([])(an_isolated_host_is_the_last_resort),
    case([])(a_ready_host_comes_before_a_starting_one),
    case([])(a_starting_host_does_not_bring_back_a_document_that_a_ready_one_lacks),
    case([])(a_sold_out_half_of_a_pair_does_not_hide_the_units_of_the_other),
    case([])(an_isolated_host_does_not_overrule_a_linked_one),
    case([])(a_long_cut_ends_impossible_calls_and_no_others),
]
