"""Turns the edit of `update` into a JSON Patch.

A host that gets a whole list must guess its items by their content. So a patch names each item that the client knows.
"""

import json
from collections import Counter
from collections.abc import Iterator
from typing import Any

from ._values import Operation, pointer

Origins = dict[int, int]
"""For the `id` of an object or list in the new value, the `id` that it had in the old one."""
Sources = dict[int, int]
"""For the new index of an item, its old one."""


def twins(a: Any, b: Any) -> Iterator[tuple[Any, Any]]:
    """Yields the objects and lists at the same places of two values."""
    if isinstance(a, dict) and isinstance(b, dict):
        parts = [(a[key], b[key]) for key in a if key in b]
    elif isinstance(a, list | tuple) and isinstance(b, list):
        parts = list(zip(a, b, strict=False))
    else:
        return
    yield a, b
    for pair in parts:
        yield from twins(*pair)


def canonical(value: Any) -> str:
    return json.dumps(value, sort_keys=True)


def same(a: Any, b: Any) -> bool:
    """Compares as JSON, where `True` is not 1."""
    return canonical(a) == canonical(b)


def difference(old: Any, new: Any, origins: Origins | None, at: str = "") -> list[Operation]:
    """Returns a patch that tests each value which it replaces or removes. Without `origins`, it replaces lists."""
    if isinstance(old, dict) and isinstance(new, dict):
        patch: list[Operation] = []
        for key in {**old, **new}:
            path = at + pointer(key)
            if key not in old:
                patch.append({"op": "add", "path": path, "value": new[key]})
            elif key not in new:
                patch += [{"op": "test", "path": path, "value": old[key]}, {"op": "remove", "path": path}]
            else:
                patch += difference(old[key], new[key], origins, path)
        return patch
    test = {"op": "test", "path": at, "value": old}
    if isinstance(old, list) and isinstance(new, list):
        if same(old, new[: len(old)]):
            return [{"op": "add", "path": at + "/-", "value": item} for item in new[len(old) :]]
        if origins is not None:
            # This test covers all items and their indexes.
            return [test, *(step for step in edit_list(old, new, origins, at) if step["op"] != "test")]
    return [] if same(old, new) else [test, {"op": "replace", "path": at, "value": new}]


def edit_list(old: list[Any], new: list[Any], origins: Origins, path: str) -> list[Operation]:
    """Edits the known items at their old indexes, and then arranges the list."""
    places = {id(item): at for at, item in enumerate(old)}
    sources: Sources = {}
    for to, item in enumerate(new):
        at = places.pop(origins.get(id(item), 0), None)
        if at is not None and id_of(old[at]) == id_of(item):
            sources[to] = at
    if has_fixed_places(old, new, sources):
        sources = {at: at for at in range(len(old))}
    patch = [step for to, at in sources.items() for step in difference(old[at], new[to], origins, f"{path}/{at}")]
    if moves := slot_moves(old, new, sources):
        return patch + [{"op": "move", "from": f"{path}/{at}", "path": f"{path}/{to}"} for at, to in moves]
    if needs_host(old, new, sources):
        return [*patch, {"op": "replace", "path": path, "value": new}]
    kept = set(sources.values())
    patch += [{"op": "remove", "path": f"{path}/{at}"} for at in reversed(range(len(old))) if at not in kept]
    return patch + [{"op": "add", "path": f"{path}/{to}", "value": v} for to, v in enumerate(new) if to not in sources]


def id_of(item: Any) -> Any:
    found = item.get("id") if isinstance(item, dict) else None
    return found if isinstance(found, str | int | float) else None


def has_fixed_places(old: list[Any], new: list[Any], sources: Sources) -> bool:
    """Returns whether the edit has only assigned to indexes, and appended."""
    if len(new) < len(old) or any(to != at for to, at in sources.items()):
        return False
    before, after = list(map(canonical, old)), list(map(canonical, new))
    changed = [at for at in range(len(old)) if at not in sources and before[at] != after[at]]
    rest = iter(after)
    if changed and all(text in rest for text in before):
        return False  # only insertions
    if changed and (slides(before, after) or slides(after, before)):
        return False
    # A repeated value, such as that of a free seat, does not tell its item.
    counts, replaced = Counter(before) | Counter(after), {before[at] for at in changed}

    def stays(at: int) -> bool:
        are_containers = isinstance(old[at], dict | list) and isinstance(new[at], dict | list)
        if are_containers and (id_of(old[at]), id_of(new[at])) != (None, None):
            return same(id_of(old[at]), id_of(new[at]))
        return counts[before[at]] > 1 or counts[after[at]] > 1 or not (are_containers or after[at] in replaced)

    return all(map(stays, changed))


def slides(a: list[str], b: list[str]) -> bool:
    """Recognises a queue that has lost its first value, and has gained another one at its end."""
    return a[1:] == b[:-1] and len(set(a[1:])) > 1 and a[0] != b[-1]


def slot_moves(old: list[Any], new: list[Any], sources: Sources) -> list[tuple[int, int]]:
    """If items have only changed places with `None`, returns moves that leave the other slots at their indexes."""
    if len(old) != len(new) or not old.count(None) == new.count(None) == len(old) - len(sources):
        return []
    swaps = [(at, to) for to, at in sources.items() if at != to]
    if any(old[to] is not None for _, to in swaps):
        return []
    return [move for at, to in swaps for move in [(at, to), (to - 1 if at < to else to + 1, at)]]


def needs_host(old: list[Any], new: list[Any], sources: Sources) -> bool:
    """Returns whether items have moved, or a new item has an id or can be a copy of a removed one."""

    def marks(item: Any) -> list[str]:
        return [canonical(part) for part in (item, *(item.items() if isinstance(item, dict) else ()))]

    order, kept = list(sources.values()), set(sources.values())
    if not order or order != sorted(order):
        return True
    counts = Counter(mark for item in old for mark in marks(item))
    removed = {at for at in range(len(old)) if at not in kept}
    lost = {mark for at in removed for mark in marks(old[at]) if counts[mark] == 1}
    at = 0  # the old index behind the last known item
    for to, item in enumerate(new):
        if to in sources:
            at = sources[to] + 1
        elif at in removed or id_of(item) is not None or not lost.isdisjoint(marks(item)):
            return True
    return False
