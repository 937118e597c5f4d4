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

from regions import DELAY_SECONDS, NAMES, Regions, until
from shop import Shop


def check(claim: str, found: object, expected: object) -> None:
    print(f"{claim}: {found}", flush=True)
    if found != expected:
        raise AssertionError(f"{claim}: expected {expected}")


def check_everywhere(claim: str, regions: Regions, read: Callable[[Shop], Any], expected: object) -> None:
    """Checks a value in each region, after that region has received all writes of the others."""
    found = []
    for url in regions.hosts.values():
        shop = Shop(url, regions.token, "ann")
        shop.http.headers["crdt-after"] = "all"
        found.append(read(shop))
    check(claim, found[0] if found.count(found[0]) == len(found) else found, expected)


def visitor(regions: Regions, visited: list[str] | None = None) -> Shop:
    """Returns a visitor behind the load balancer. `visited` gets the region of each answer."""
    shop = Shop(regions.url, regions.token, "ann")
    if visited is not None:
        shop.http.hooks["response"].append(lambda answer, **_: visited.append(answer.headers["X-Region"]))
    return shop


def distance(regions: Regions) -> None:
    begun = time.monotonic()
    visitor(regions).send("PUT", "probe", 1, copies="1", commit="gathered").raise_for_status()
    check("a copy in another region takes a round trip", time.monotonic() - begun >= 2 * DELAY_SECONDS, True)


def cart(regions: Regions) -> None:
    visited: list[str] = []
    ann = visitor(regions, visited)
    stale = 0
    for count in range(1, 41):
        ann.add_to_cart("tea", 1)
        stale += ann.cart() != {"tea": count}
    moves = sum(wrote != read for wrote, read in zip(visited[::2], visited[1::2], strict=True))
    check("reads in another region than the write", moves, 40)
    check("stale reads after an own write", stale, 0)
    ann.add_to_cart("cup/blue", 2)
    ann.remove_from_cart("tea")
    check("cart after a removal", ann.cart(), {"cup/blue": 2})
    ann.delete_cart()
    check("cart after its deletion", ann.cart(), {})
    ann.add_to_cart("pot", 1)
    check_everywhere("new cart", regions, Shop.cart, {"pot": 1})


def views(regions: Regions) -> None:
    def view(number: int) -> None:
        shop = visitor(regions)
        for _ in range(2 if number % 10 == 0 else 1):
            shop.count_view("tea", f"view-{number}")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(view, range(200)))
    check_everywhere("200 views, a tenth repeated on any host", regions, lambda shop: shop.views("tea"), 200)


def stock(regions: Regions) -> None:
    manager = visitor(regions)
    manager.change_stock("tea", 5)

    def buy(_: int) -> bool:
        # The buyer has seen the offer.
        return Shop(regions.url, regions.token, "buyer", dict(manager.sessions)).change_stock("tea", -1)

    with ThreadPoolExecutor(24) as pool:
        check("units sold of 5, to 24 buyers at once", sum(pool.map(buy, range(24))), 5)
    check_everywhere("units left", regions, lambda shop: shop.stock("tea"), 0)


def payment(regions: Regions) -> None:
    visited: list[str] = []
    for _ in range(2):
        visitor(regions, visited).book_payment("pay-1", 1999)
    check("regions that got the payment", len(set(visited)), 2)
    account = {"paid": 1999, "payments": [{"cents": 1999, "payment": "pay-1"}]}
    check_everywhere("account", regions, Shop.account, account)


def partition(regions: Regions) -> None:
    """Lima loses its links. Both sides change the profile, and get the same payment."""
    old = {"name": "Ann", "address": {"city": "Tokyo", "street": "Ginza"}}
    visitor(regions).change_profile(old)
    check_everywhere("profile", regions, Shop.profile, old)
    tokyo, _, lima = (Shop(regions.hosts[name], regions.token, "ann") for name in NAMES)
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

    def summary(shop: Shop) -> object:
        profile = shop.profile()
        return profile["name"], profile["phone"], profile["address"] in addresses

    check_everywhere("name, phone, and an unmixed address after a partition", regions, summary, ("Anna", "555", True))
    payments = [{"cents": 1999, "payment": "pay-1"}, {"cents": 500, "payment": "pay-2"}]
    check_everywhere("account after a partition", regions, Shop.account, {"paid": 2499, "payments": payments})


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
            for story in (distance, cart, views, stock, payment, partition):
                story(regions)
        except Exception:
            for log in Path(folder).glob("*.log"):
                print(f"== {log.name}\n{log.read_text()}", file=sys.stderr)
            raise


if __name__ == "__main__":
    main()
