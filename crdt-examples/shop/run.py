"""Runs the shop in three regions and checks its results: `python3 crdt-examples/shop/run.py PATH/crdt-host`."""

import contextlib
import re
import signal
import sys
import tempfile
import textwrap
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from crdt_client import Client
from regions import DELAY_SECONDS, NAMES, Regions, until
from shop import Shop


def check(claim: str, found: object, expected: object) -> None:
    print(f"{claim}: {found}", flush=True)
    if found != expected:
        raise AssertionError(f"{claim}: expected {expected}")


def check_everywhere(
    claim: str, regions: Regions, name: str, expected: object, view: Callable[[Any], object] = lambda value: value
) -> None:
    """Checks a document in each region, after that region has received all writes of the others."""
    found = [view(regions.ask(region, "GET", f"/documents/{name}", {"crdt-after": "all"})) for region in NAMES]
    check(claim, found[0] if found.count(found[0]) == len(found) else found, expected)


def visitor(regions: Regions, region: str | None = None, cookie: str = "") -> Shop:
    """Returns a visitor in one region, or behind the load balancer."""
    return Shop(Client(regions.hosts[region] if region else regions.url, regions.token).session(cookie), "ann")


def distance(regions: Regions) -> None:
    begun = time.monotonic()
    visitor(regions).db.put("probe", 1, copies=1, commit="gathered")
    check("a copy in another region takes a round trip", time.monotonic() - begun >= 2 * DELAY_SECONDS, True)


def cart(regions: Regions) -> None:
    ann = visitor(regions)
    stale = 0
    for count in range(1, 41):
        ann.add_to_cart("tea", 1)
        stale += ann.cart() != {"tea": count}
    visited = regions.visited("carts", 80)
    moves = sum(wrote != read for wrote, read in zip(visited[::2], visited[1::2], strict=True))
    check("reads in another region than the write", moves, 40)
    check("stale reads after an own write", stale, 0)
    ann.add_to_cart("cup/blue", 2)
    for _ in range(2):
        ann.remove_from_cart("tea")
    check("cart after a removal", ann.cart(), {"cup/blue": 2})
    ann.delete_cart()
    check("cart after its deletion", ann.cart(), {})
    old_name = ann.cart_name
    ann.add_to_cart("pot", 1)
    check("a new cart has a new name", ann.cart_name != old_name, True)
    check_everywhere("new cart", regions, ann.cart_name, {"items": {"pot": 1}})


def views(regions: Regions) -> None:
    def view(number: int) -> None:
        for _ in range(2 if number % 10 == 0 else 1):
            visitor(regions).count_view("tea", f"view-{number}")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(view, range(200)))
    check_everywhere("200 views, a tenth repeated on any host", regions, "views/tea", {"views": 200})


def stock(regions: Regions) -> None:
    manager = visitor(regions)
    for _ in range(2):
        manager.deliver("tea", "delivery-1", 5)

    def buy(number: int) -> bool:
        # The buyer has seen the offer.
        return visitor(regions, cookie=manager.db.token).sell("tea", f"order-{number}", 1)

    with ThreadPoolExecutor(24) as pool:
        check("units sold of 5, to 24 buyers at once", sum(pool.map(buy, range(24))), 5)
    check_everywhere("units left", regions, "stock/tea", 0, lambda stock: stock["units"])


def cancellation(regions: Regions) -> None:
    """A buyer orders twice. Both sides of a partition then cancel the order."""
    ann = visitor(regions)
    ann.deliver("pot", "delivery-2", 9)
    check("answers to a repeated order", [ann.sell("pot", "order-a", 2) for _ in range(2)], [True, True])
    order = {"id": "order-a", "units": 2}
    check_everywhere("stock after that order", regions, "stock/pot", {"units": 7, "orders": [order]})
    regions.ask("lima", "POST", "/admin/cut")
    visitor(regions, "tokyo").cancel("pot", "order-a")
    with ThreadPoolExecutor(1) as pool:
        cancelled = pool.submit(visitor(regions, "lima").cancel, "pot", "order-a")
        until(lambda: regions.ask("lima", "GET", "/documents/stock/pot")["units"] == 9)
        regions.ask("lima", "POST", "/admin/heal")
        cancelled.result()
    regions.wait_for_links()
    check("a third cancellation", ann.cancel("pot", "order-a"), True)
    check("the cancellation of an unknown order", ann.cancel("pot", "order-b"), False)
    check_everywhere("stock afterwards", regions, "stock/pot", {"units": 9, "orders": [{**order, "cancelled": True}]})


def payment(regions: Regions) -> None:
    for _ in range(2):
        visitor(regions).book_payment("pay-1", 1999)
    check("regions that got the payment", len(set(regions.visited("accounts", 2))), 2)
    account = {"paid": 1999, "payments": [{"cents": 1999, "payment": "pay-1"}]}
    check_everywhere("account", regions, "accounts/ann", account)


def partition(regions: Regions) -> None:
    """Lima loses its links. Both sides change the profile, and get the same payment."""
    old = {"name": "Ann", "address": {"city": "Tokyo", "street": "Ginza"}}
    visitor(regions).change_profile(old)
    check_everywhere("profile", regions, "profiles/ann", old)
    tokyo, lima = visitor(regions, "tokyo"), visitor(regions, "lima")
    regions.ask("lima", "POST", "/admin/cut")
    addresses = [{"city": "Oslo", "street": "Ginza"}, {"city": "Tokyo", "street": "Omotesando"}]
    tokyo.change_profile({"name": "Anna", "address": addresses[0]})
    lima.change_profile({"phone": "555", "address": addresses[1]})
    tokyo.book_payment("pay-2", 500)
    with ThreadPoolExecutor(1) as pool:
        # The answer waits for a copy in another region.
        booked = pool.submit(lima.book_payment, "pay-2", 500)
        until(lambda: regions.ask("lima", "GET", "/documents/accounts/ann")["paid"] == 2499)
        regions.ask("lima", "POST", "/admin/heal")
        booked.result()
    regions.wait_for_links()

    def summary(profile: Any) -> object:
        return profile["name"], profile["phone"], profile["address"] in addresses

    claim = "name, phone, and an unmixed address after a partition"
    check_everywhere(claim, regions, "profiles/ann", ("Anna", "555", True), summary)
    payments = [{"cents": 1999, "payment": "pay-1"}, {"cents": 500, "payment": "pay-2"}]
    check_everywhere("account after a partition", regions, "accounts/ann", {"paid": 2499, "payments": payments})


def guide() -> None:
    folder = Path(__file__).resolve().parent
    blocks = re.findall(r"```python\n(.*?)```", (folder.parents[1] / "docs/http/shop.md").read_text(), re.DOTALL)
    source = (folder / "shop.py").read_text()
    foreign = [block for block in blocks if textwrap.indent(block, " " * 8) not in source]
    check("code of the guide that is not in shop.py", foreign, [])


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    guide()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
        try:
            regions = Regions(Path(sys.argv[1]).resolve(), Path(folder), cleanup)
            for story in (distance, cart, views, stock, payment, partition, cancellation):
                story(regions)
        except Exception:
            for log in Path(folder).glob("*.log"):
                print(f"== {log.name}\n{log.read_text()}", file=sys.stderr)
            raise


if __name__ == "__main__":
    main()
