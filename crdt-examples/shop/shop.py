"""A shop on crdt-host. Any request can reach any region. docs/http/shop.md says how to run it."""

import uuid
from typing import Any

from crdt_client import Refused, Session, add, append, assign

STOCK = {"/units": "stock"}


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
        """Adds a product. If two devices add it concurrently, both clicks count.

        The cart expires one week after its last addition. A new cart gets a new name, because a write to an expired
        name requires all hosts.
        """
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
        """Writes only the changed fields, so that other changes survive. The kind `whole` keeps the address atomic."""
        fields = [assign(field, value) for field, value in changes.items()]
        self.db.change(f"profiles/{self.visitor}", *fields, upsert=True, kinds={"/address": "whole"})

    def count_view(self, sku: str, view_id: str) -> None:
        """Counts a view. The asynchronous commit saves a disk write, but a crash can lose the most recent views."""
        self.db.change(f"views/{sku}", add("views"), upsert=True, key=view_id, commit="gathered")

    def deliver(self, sku: str, delivery_id: str, units: int) -> None:
        delivery = add("units", units)
        self.db.change(f"stock/{sku}", delivery, upsert=True, kinds=STOCK, key=f"deliver-{delivery_id}", copies=1)

    def sell(self, sku: str, order_id: str, units: int) -> bool:
        """Returns False if too few units are left.

        Generate the order id before the buyer submits the order, so that a second click sends the same id.
        `Unconfirmed`, or `Unavailable` with `unsure`, means neither "sold" nor "sold out". Show the order as pending,
        and retry with the same id and the visitor's new cookie. A partitioned region confirms no sale until it
        reconnects. The list of orders grows, so archive old ones.
        """
        if units < 1:
            raise ValueError("an order needs at least one unit")
        sale = add("units", -units), append("orders", {"id": order_id, "units": units})
        try:
            return self.db.change(f"stock/{sku}", *sale, kinds=STOCK, key=f"sell-{order_id}", copies=1)
        except Refused as refusal:
            if refusal.status != 409:
                raise
            return False

    def cancel(self, sku: str, order_id: str) -> bool:
        """Returns the units of an order to the stock, once. Returns False for an unknown order.

        The order gets a flag, because a late retry of the sale would restore a removed order. If two regions cancel the
        order, the idempotency key ensures that the units are returned once. When the key expires after seven days, the
        flag prevents a second return.
        """
        orders = (self.db.get(f"stock/{sku}") or {}).get("orders", [])
        order = next((order for order in orders if order["id"] == order_id), None)
        if order is None:
            return False
        mark = assign(["orders", f"id={order_id}", "cancelled"], True)
        if order.get("cancelled"):
            return self.db.change(f"stock/{sku}", mark, copies=1)  # the first call may lack its copy
        return self.db.change(f"stock/{sku}", mark, add("units", order["units"]), key=f"cancel-{order_id}", copies=1)

    def book_payment(self, payment_id: str, cents: int) -> None:
        """Books a payment once, even if the provider retries its webhook.

        The account retains the key for seven days. If a webhook can arrive later, first look for the payment in the
        account. The key protects only this write, so also pass it to the provider when you charge a card.
        """
        booking = append("payments", {"payment": payment_id, "cents": cents}), add("paid", cents)
        self.db.change(f"accounts/{self.visitor}", *booking, upsert=True, key=payment_id, copies=1)
