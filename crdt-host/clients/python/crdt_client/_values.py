"""Builds operations and queries."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Path = str | Sequence[str | int]
"""One key, or the keys and indexes that lead to a value."""
Operation = dict[str, Any]


@dataclass(frozen=True)
class Mango:
    """Operators of a query, such as `Mango({"$gte": 5})`. Unlike plain values, they reach the host unchanged."""

    selector: Mapping[str, Any]


def pointer(path: Path) -> str:
    steps = [path] if isinstance(path, str) else path
    return "".join("/" + str(step).replace("~", "~0").replace("/", "~1") for step in steps)


def add(path: Path, amount: int = 1) -> Operation:
    """Adds an integer to a counter or a stock. The additions of all hosts count."""
    return {"op": "add", "at": pointer(path), "amount": amount}


def assign(path: Path, value: Any) -> Operation:
    """Sets a value, and creates the missing objects above it."""
    return {"op": "set", "at": pointer(path), "value": value}


def append(path: Path, value: Any) -> Operation:
    """Appends an item to a list. The items of all hosts stay."""
    return {"op": "insert", "at": pointer(path) + "/-", "value": value}


def remove(path: Path) -> Operation:
    """Removes a key or a list item. If it is missing, the call raises `Refused` with status 404."""
    return {"op": "remove", "at": pointer(path)}


def encode(value: Any) -> bytes:
    return json.dumps(value, allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode()


def selector(where: Sequence[Mapping[str, Any] | Mango], equal: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the selector that needs all conditions. A plain value never becomes an operator."""
    if options := {"sort", "limit", "fields", "bookmark"} & equal.keys():
        raise TypeError(f"this call has no option {min(options)!r}; for a field with that name, pass a dictionary")
    parts: list[dict[str, Any]] = []
    for conditions in (*where, equal):
        if isinstance(conditions, Mango):
            parts.append(dict(conditions.selector))
            continue
        if not isinstance(conditions, Mapping):
            raise TypeError(f"conditions must be a dictionary or Mango, not {type(conditions).__name__}")
        for field, value in conditions.items():
            test = dict(value.selector) if isinstance(value, Mango) else {"$eq": value}
            parts.append({pointer(field.split(".")) if field.startswith("$") else field: test})
    merged = {field: test for part in parts for field, test in part.items()}
    return merged if len(merged) == sum(map(len, parts)) else {"$and": parts}


def order(sort: str | Sequence[str]) -> list[dict[str, str]]:
    fields = [sort] if isinstance(sort, str) else sort
    return [{field.removeprefix("-"): "desc" if field.startswith("-") else "asc"} for field in fields]
