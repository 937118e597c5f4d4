"""The rules for `update` on lists."""

import json
import random

from cases import ALONE, at_once, case, edit, equal, failure, op
from rig import Proxy, before, status

FREE, TAKEN = {"state": "free"}, {"state": "taken"}
MILK, TEA = {"text": "milk", "done": False}, {"text": "tea", "done": False}


def put(*path_and_value):
    return "set", ["list", *path_and_value[:-1]], path_and_value[-1]


def take(*path):
    return put(*path, "state", "taken")


def push(value):
    return "push", "list", value


def drop(at):
    return "drop", ["list", at]


def swap(at, to):
    return "swap", ["list", at], to


# A list, the steps on two hosts without a link, and the merged list.
MERGES = {
    "seats": ([FREE] * 4, [take(0)], [take(2)], [TAKEN, FREE, TAKEN, FREE]),
    "copied seats": ([FREE] * 4, [put(0, TAKEN)], [put(2, TAKEN)], [TAKEN, FREE, TAKEN, FREE]),
    "append": ([FREE] * 3, [take(0), push(FREE)], [take(2)], [TAKEN, FREE, TAKEN, FREE]),
    "removal": ([FREE] * 4, [take(1), drop(0)], [take(3)], [TAKEN, FREE, TAKEN]),
    "both": ([FREE] * 3, [take(1), drop(0), push(FREE)], [take(2)], [TAKEN, TAKEN, FREE]),
    "rows": ([[FREE] * 2] * 2, [take(0, 0)], [take(0, 1), take(1, 0)], [[TAKEN, TAKEN], [TAKEN, FREE]]),
    "grid": ([[0, 0, 0]] * 2, [put(0, 0, 1)], [put(0, 2, 1)], [[1, 0, 1], [0, 0, 0]]),
    "fields": ([MILK], [put(0, "text", "Milk")], [put(0, "done", True)], [{"text": "Milk", "done": True}]),
    "sorted": (
        [MILK, TEA],
        [put(0, "text", "Milk"), swap(0, 1)],
        [put(0, "done", True)],
        [TEA, {"text": "Milk", "done": True}],
    ),
    "slots": (["a", None, None, None], [swap(0, 3)], [put(1, "b")], [None, "b", None, "a"]),
    "objects in slots": ([MILK, None, None, None], [swap(0, 3)], [put(1, TEA)], [None, TEA, None, MILK]),
    "freed twice": ([MILK, TEA, None], [put(0, None)], [put(0, None)], [None, TEA, None]),
    "queue": (["a", "b", "c"], [drop(0), push("d")], [drop(1)], ["c", "d"]),
    "queue with repeats": ([5, 5, 6], [drop(0), push(7)], [drop(2)], [5, 7]),
    "order": (["a", "b", "c"], [swap(0, 1)], [drop(0)], ["b", "c"]),
    "another item": ([MILK], [put(0, TEA)], [drop(0)], [TEA]),
    "one id": ([FREE], [take(0), push({"id": 1})], [take(0), push({"id": 1})], [TAKEN, {"id": 1}]),
}


@case([], php=False)
def updates_of_one_list_on_two_hosts_both_stay(rig):
    here, there = rig.visitor(rig.tokyo), rig.visitor(rig.lima)
    for name, (items, *_) in MERGES.items():
        here.put(f"lists/{name}", {"list": items}, commit="gathered")
    kinds = {"/list/*/left": "stock", "/list/*/views": "counter"}
    here.put("lists/kinds", {"list": [{"text": text, "left": 1, "views": 0} for text in "ab"]}, kinds=kinds, copies=2)
    at_once(lambda number: rig.lima.get(f"lists/{list(MERGES)[number]}"), len(MERGES))
    rig.lima.ask("POST", "/admin/cut")
    for name, (_, first, second, _) in MERGES.items():
        here.update(f"lists/{name}", edit(*first), commit="gathered")
        there.update(f"lists/{name}", edit(*second), commit="gathered")
    here.update("lists/kinds", edit(put(1, "text", "c"), put(1, "views", 1), drop(0)))
    there.change("lists/kinds", [op("add", ["list", 1, "views"], 2)])
    rig.lima.ask("POST", "/admin/heal")
    rig.wait_for_links()
    found = at_once(lambda number: rig.oslo.get(f"lists/{list(MERGES)[number]}")["list"], len(MERGES))
    merged = dict(zip(MERGES, found, strict=True))
    equal({name: items for name, items in merged.items() if items != MERGES[name][3]}, {})
    equal(rig.tokyo.get("lists/kinds"), {"list": [{"text": "c", "left": 1, "views": 3}]})
    equal(failure(here.change, "lists/kinds", [op("add", ["list", 0, "left"], -2)]).status, 409)


@case(php=False)
def an_update_stores_the_list_that_random_steps_give(rig):
    db, dice = rig.visitor(rig.tokyo), random.Random(1)
    pools = [[None, None, MILK, FREE], [0, 1, True, "a", "b"], [FREE, TAKEN, TEA, {"id": 1}, [0], None]]
    lists, steps = [], []
    for number in range(150):
        pool = pools[number % 3]
        items = dice.choices(pool, k=dice.randint(3, 5))
        lists.append(items)
        at, to = dice.randrange(len(items) - 1), dice.randrange(len(items) - 1)
        if isinstance(items[to], dict):
            steps.append(take(number, to))
        path, value = ["list", number, at], dice.choice(pool)
        choices = [("set", path, value), ("drop", path), ("swap", path, to), ("push", path[:2], value)]
        steps += dice.sample(choices, dice.randint(1, 3))
    db.put("shuffled", {"list": lists})
    equal(db.update("shuffled", edit(*steps)), rig.tokyo.get("shuffled", ""))


@case(php=False)
def an_update_uses_no_outdated_index_and_replaces_a_list_if_its_patch_is_too_large(rig):
    rig.tokyo.write("PUT", "shifted", {"list": [MILK]})
    insert = before(lambda: rig.tokyo.write("POST", "shifted", [{"op": "insert", "at": "/list/0", "value": TEA}]))
    proxy = Proxy(rig.tokyo, PATCH=[insert, insert, status(413, {"error": "too large"})])
    rig.visitor(proxy).update("shifted", edit(put(0, "done", True)))
    paths = [json.loads(request.body)[-1]["path"] for request in proxy.seen if request.method == "PATCH"]
    equal(paths, ["/list/0/done"] * 3 + ["/list"])
    equal(rig.tokyo.get("shifted"), {"list": [{**TEA, "done": True}, TEA, MILK]})


# The last case leaves a host dead.
ALONE.insert(0, updates_of_one_list_on_two_hosts_both_stay)
