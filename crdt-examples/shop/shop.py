"""A shop on crdt-host. Any request can reach any region. docs/http/shop.md explains each method."""

import uuid
from typing import Any

from crdt_client import Refused, Session, add, append, assign


class Shop:
    """The shop as one visitor sees it. A web application keeps `db.token` and `cart_id` in the visitor's cookie."""

    def __init__(self, db: Session, visitor: str, cart_id: str = "") -> None:
        self.db = db
        self.visitor = visitor
        self.cart_id = cart_id

    @property
    def cart_name(self) -> str:
        return f"carts/{self.visitor}/{self.cart_id}"

    def add_to_cart(self, sku: str, count: int) -> None:
        addition = add(["items", sku], count)
        if not (self.cart_id and self.db.change(self.cart_name, addition, expires=604800)):
            self.cart_id = uuid.uuid4().hex
            self.db.change(self.cart_name, addition, upsert=True, expires=604800)

    def remove_from_cart(self, sku: str) -> None:
        self.db.update(self.cart_name, lambda cart: cart["items"].pop(sku, None))

    def cart(self) -> Any:
        return (self.db.get(self.cart_name) or {}).get("items", {})

    def delete_cart(self) -> None:
        self.db.delete(self.cart_name)

    def change_profile(self, changes: dict[str, Any]) -> None:
        fields = [assign(field, value) for field, value in changes.items()]
        self.db.change(f"profiles/{self.visitor}", *fields, upsert=True, kinds={"/address": "whole"})

    def count_view(self, sku: str, view_id: str) -> None:
        self.db.change(f"views/{sku}", add("views"), upsert=True, key=view_id, commit="gathered")

    def change_stock(self, sku: str, units: int) -> bool:
        """Adds units, or sells them if the number is negative. Returns False if too few are left."""
        try:
            return self.db.change(f"stock/{sku}", add("units", units), upsert=True, kinds={"/units": "stock"})
        except Refused as refusal:
            if refusal.status != 409:
                raise
            return False

    def book_payment(self, payment_id: str, cents: int) -> None:
        booking = append("payments", {"payment": payment_id, "cents": cents}), add("paid", cents)
        self.db.change(f"accounts/{self.visitor}", *booking, upsert=True, key=payment_id, copies=1)
