"""A shop on crdt-host. Any request can reach any region. docs/http/shop.md explains each method."""

import json
import time
import uuid
from typing import Any
from urllib.parse import quote

import requests

ATTEMPTS = 4
TIMEOUT_SECONDS = 15  # a host waits up to ten seconds for other hosts


class Shop:
    """The shop as one visitor sees it. A web application keeps `sessions` in the visitor's cookie."""

    def __init__(self, url: str, token: str, visitor: str, sessions: dict[str, str] | None = None) -> None:
        self.url = url
        self.visitor = visitor
        self.sessions = {} if sessions is None else sessions
        self.http = requests.Session()
        self.http.headers["Authorization"] = f"Bearer {token}"

    def send(
        self, method: str, name: str, body: Any = None, headers: dict[str, str] | None = None, **query: str
    ) -> requests.Response:
        """Sends a request that sees the visitor's earlier ones. Repeats it after a failure."""
        headers = dict(headers or {})
        if name in self.sessions:
            headers.setdefault("crdt-after", self.sessions[name])
        if method != "GET":
            headers.setdefault("Idempotency-Key", str(uuid.uuid4()))
        # With plain slashes, the library would resolve a `..` in a visitor's text, and reach another document.
        url = f"{self.url}/documents/{quote(name, safe='')}"
        for attempt in range(ATTEMPTS):
            try:
                answer = self.http.request(method, url, query, json=body, headers=headers, timeout=TIMEOUT_SECONDS)
                if answer.status_code not in (429, 502, 503, 504):
                    if "crdt-session" in answer.headers:
                        self.sessions[name] = answer.headers["crdt-session"]
                    return answer
                failure = answer.text
            except (requests.ConnectionError, requests.Timeout) as error:
                failure = str(error)
            time.sleep(0.1 * 2**attempt)
        raise ConnectionError(f"{method} {name} failed {ATTEMPTS} times: {failure}")

    def read(self, name: str, default: Any, at: str = "") -> Any:
        answer = self.send("GET", name, at=at)
        if answer.status_code == 404:
            return default
        answer.raise_for_status()
        return answer.json()

    def add_to_cart(self, sku: str, count: int) -> None:
        change = [{"op": "add", "at": f"/items/{step(sku)}", "amount": count}]
        self.send("POST", f"carts/{self.visitor}", change, expires="604800").raise_for_status()

    def remove_from_cart(self, sku: str) -> None:
        self.send("PATCH", f"carts/{self.visitor}", {"items": {sku: None}}).raise_for_status()

    def cart(self) -> Any:
        return self.read(f"carts/{self.visitor}", {}, at="/items")

    def delete_cart(self) -> None:
        self.send("DELETE", f"carts/{self.visitor}").raise_for_status()

    def change_profile(self, changes: dict[str, Any]) -> None:
        kinds = {"crdt-kinds": json.dumps({"/address": "whole"})}
        self.send("PATCH", f"profiles/{self.visitor}", changes, kinds).raise_for_status()

    def profile(self) -> Any:
        return self.read(f"profiles/{self.visitor}", {})

    def count_view(self, sku: str, view_id: str) -> None:
        change = [{"op": "add", "at": "/views", "amount": 1}]
        self.send("POST", f"views/{sku}", change, {"Idempotency-Key": view_id}, commit="gathered").raise_for_status()

    def views(self, sku: str) -> Any:
        return self.read(f"views/{sku}", 0, at="/views")

    def change_stock(self, sku: str, units: int) -> bool:
        """Adds units, or sells them if the number is negative. Returns False if too few are left."""
        change = [{"op": "add", "at": "/units", "amount": units}]
        answer = self.send("POST", f"stock/{sku}", change, {"crdt-kinds": json.dumps({"/units": "stock"})})
        if answer.status_code == 409:
            return False
        answer.raise_for_status()
        return True

    def stock(self, sku: str) -> Any:
        return self.read(f"stock/{sku}", 0, at="/units")

    def book_payment(self, payment_id: str, cents: int) -> None:
        change = [
            {"op": "insert", "at": "/payments/-", "value": {"payment": payment_id, "cents": cents}},
            {"op": "add", "at": "/paid", "amount": cents},
        ]
        key = {"Idempotency-Key": payment_id}
        self.send("POST", f"accounts/{self.visitor}", change, key, copies="1").raise_for_status()

    def account(self) -> Any:
        return self.read(f"accounts/{self.visitor}", {"payments": [], "paid": 0})


def step(key: str) -> str:
    """Returns a key as one step of a JSON Pointer."""
    return key.replace("~", "~0").replace("/", "~1")
