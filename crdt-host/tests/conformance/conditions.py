"""No call drops its condition, whatever happens between its read and its write."""

import contextlib
import time
from collections.abc import Callable

from cases import at_once, case, edit, equal, failure, op
from rig import Failure, Passage, Proxy, Rig, before, status

CONFLICT_COUNTS = (0, 1, 5)
CONFLICT = status(412, {"error": "If-Match does not match"})

Fault = Callable[[Passage], object]


def below(key: str, limit: int, *steps: object) -> object:
    """Returns a callback that edits only if a number, or the length of a list, is below the limit."""
    return {"$below": [key, limit, edit(*steps)]}


def other_change(rig: Rig, name: str, operation: object) -> Fault:
    return before(lambda: rig.tokyo.ask("POST", f"/documents/{name}?commit=gathered", [operation]))


def view(rig: Rig, name: str) -> Fault:
    return other_change(rig, name, {"op": "add", "at": "/views", "amount": 1})


def new_document(rig: Rig, name: str, value: object) -> Fault:
    return before(lambda: (rig.tokyo.write("DELETE", name), rig.tokyo.write("PUT", name, value)))


def without_etag(passage: Passage) -> None:
    with passage.forward() as answer:
        headers = {name: answer.headers[name] for name in ("content-type", "crdt-session")}
        passage.reply(answer.status, answer.read(), headers)


def count(proxy: Proxy, method: str) -> int:
    return sum(request.method == method for request in proxy.seen)


@case(php=False)
def the_check_of_an_update_holds_after_any_number_of_conflicts(rig: Rig) -> None:
    start = {"people": [], "closed": 0, "price": 1}
    races = [
        (below("people", 1, ("push", "people", "ann")), "insert", "/people/-", "bob", {"people": ["bob"]}),
        (below("closed", 1, ("set", "price", 2)), "set", "/closed", 1, {"closed": 1}),
        (below("closed", 1, ("set", "new", 2)), "set", "/closed", 1, {"closed": 1}),
    ]
    for conflicts in CONFLICT_COUNTS:
        for number, (callback, verb, at, value, changed) in enumerate(races):
            name = f"checked/{conflicts}/{number}"
            rig.tokyo.write("PUT", name, start | {"views": 0})
            rival = other_change(rig, name, {"op": verb, "at": at, "value": value})
            proxy = Proxy(rig.tokyo, PATCH=[view(rig, name)] * conflicts + [rival])
            result = rig.visitor(proxy).update(name, callback)
            equal([result, rig.tokyo.get(name, "")], [start | changed | {"views": conflicts}] * 2)


@case(php=False)
def concurrent_updates_book_exactly_the_free_places(rig: Rig) -> None:
    db = rig.visitor(rig.tokyo)
    db.put("course", {"people": []})

    def book(person: int) -> bool:
        return person in db.other().update("course", below("people", 5, ("push", "people", person)))["people"]

    booked = [person for person, has_place in enumerate(at_once(book, 16)) if has_place]
    equal([len(booked), sorted(rig.tokyo.get("course", "")["people"])], [5, booked])


@case(php=False)
def a_starved_update_writes_nothing_and_names_change(rig: Rig) -> None:
    rig.tokyo.write("PUT", "starved", {"n": 0})
    proxy = Proxy(rig.tokyo, PATCH=[view(rig, "starved")] * 9999)
    begun, timeout = time.monotonic(), 8
    error = failure(rig.visitor(proxy, timeout=timeout).update, "starved", edit(("raise", "n", 1)))
    assert time.monotonic() - begun < timeout + 1
    assert error.error == "Refused" and error.status == 409 and "use change" in error.text, error
    equal(rig.tokyo.get("starved", ""), {"n": 0, "views": count(proxy, "PATCH")})


@case(php=False)
def an_update_without_an_etag_writes_nothing(rig: Rig) -> None:
    rig.tokyo.write("PUT", "untagged/update", {"n": 0})
    proxy = Proxy(rig.tokyo, GET=[without_etag])
    error = failure(rig.visitor(proxy).update, "untagged/update", edit(("raise", "n", 1)))
    equal([error.error, "ETag" in error.text, count(proxy, "PATCH")], ["Refused", True, 0])


@case()
def a_delete_without_an_etag_spares_a_later_document(rig: Rig) -> None:
    name = "untagged/delete"
    rig.tokyo.write("PUT", name, "ann")
    # A client can refuse the call, or rely on the session token alone.
    with contextlib.suppress(Failure):
        rig.visitor(Proxy(rig.tokyo, GET=[without_etag], DELETE=[new_document(rig, name, "bob")])).delete(name)
    assert rig.tokyo.get(name, "") is not None


@case()
def a_delete_spares_a_later_document_after_any_number_of_conflicts(rig: Rig) -> None:
    for value in ("ann", "bob"):
        # In the later rounds, the name has been deleted before the call.
        name = f"spared/{value}"
        for conflicts in CONFLICT_COUNTS:
            rig.tokyo.write("PUT", name, "ann")
            proxy = Proxy(rig.tokyo, DELETE=[CONFLICT] * conflicts + [new_document(rig, name, value)])
            rig.visitor(proxy).delete(name)
            equal([rig.tokyo.get(name, ""), count(proxy, "DELETE")], [value, conflicts + 1])


@case()
def a_delete_of_a_missing_name_removes_at_most_the_next_document(rig: Rig) -> None:
    create = before(lambda: rig.tokyo.write("PUT", "unborn", "ann"))
    rig.visitor(Proxy(rig.tokyo, DELETE=[create, new_document(rig, "unborn", "ann")])).delete("unborn")
    equal(rig.tokyo.get("unborn", ""), "ann")


@case()
def a_delete_removes_a_document_that_changes_before_each_attempt(rig: Rig) -> None:
    for _ in range(2):
        rig.tokyo.write("PUT", "restless", {"views": 0})
        proxy = Proxy(rig.tokyo, DELETE=[view(rig, "restless")] * 99)
        rig.visitor(proxy).delete("restless")
        equal([rig.tokyo.get("restless", ""), count(proxy, "DELETE")], [None, 1])


@case()
def only_a_random_key_is_marked_as_short(rig: Rig) -> None:
    for options in ({}, {"key": "order-1"}):
        proxy, name = Proxy(rig.oslo), f"marked{len(options)}"
        db = rig.visitor(proxy)
        db.put(f"{name}/put", 1, **options)
        db.create(f"{name}/create", 1, **options)
        db.claim(f"slugs/{name}", 1, **options)
        db.change(f"{name}/change", [op("add", "n", 1)], upsert=True, **options)
        if rig.language != "php":
            db.increment(f"{name}/increment", "n", 1, **options)
            if not options:
                db.update(f"{name}/increment", edit(("set", "m", 1)))
        writes = [request.headers for request in proxy.seen if request.method != "GET"]
        marks = {"key=short" in headers["prefer"] for headers in writes}
        equal(list(marks), [not options])
