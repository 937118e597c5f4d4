"""The calls of an application, and the session that lets a visitor read its own writes."""

import base64
import contextlib
import copy
import json
import random
import re
import ssl
import threading
import time
import uuid
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, TypedDict
from urllib.parse import quote, urlencode

from ._hosts import Answer, Hosts, Refused, Request, Unavailable, Unconfirmed, events
from ._patch import difference, same, twins
from ._values import Mango, Operation, Path, add, encode, order, pointer, selector

if TYPE_CHECKING:
    from typing_extensions import Unpack

COOKIE_BYTES = 2000
COOKIE_DOCUMENTS = 16
MAX_PAUSE = 0.08  # seconds between two attempts of an update; a busy document needs many attempts
BATCH_NAMES = 200

Where = Mapping[str, Any] | Mango


class Options(TypedDict, total=False):
    """The options of a write."""

    expires: int | Literal["never"] | None  # seconds until the document is deleted
    kinds: Mapping[str, Any] | None  # such as {"/seats": "stock"}
    copies: int | None  # the number of other hosts to wait for
    commit: Literal["now", "gathered"] | None
    key: str | None  # calls with one idempotency key count once, for up to seven days; not for `update`


class Page(dict[str, Any]):
    """The values of documents by their names, in the order of the query. `bookmark` is `None` on the last page.

    If `incomplete`, the host knew that it lacked documents of other hosts.
    """

    def __init__(self, answer: Mapping[str, Any]) -> None:
        super().__init__((doc["name"], doc["value"]) for doc in answer["docs"])
        self.bookmark: str | None = answer["bookmark"]
        self.incomplete = bool(answer.get("incomplete"))


class Client:
    """The hosts of a cluster, with the nearest first. Threads can share it. `timeout` limits each call, in seconds."""

    def __init__(
        self,
        urls: str | Sequence[str],
        token: str | None = None,
        *,
        timeout: float = 30,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self._hosts = Hosts([urls] if isinstance(urls, str) else list(urls), token, timeout, tls)

    def session(self, cookie: str | None = None) -> "Session":
        """Returns the session of one visitor. Invalid parts of the cookie are ignored."""
        return Session(self._hosts, cookie)

    def close(self) -> None:
        """Closes the idle connections."""
        self._hosts.close()


class Session:
    """Reads and writes for one visitor. Each call can raise `Refused` or `Unavailable`.

    `incomplete` says whether the last `find`, `count` or `sum` came from a host that knew that it lacked documents.
    """

    def __init__(self, hosts: Hosts, cookie: str | None) -> None:
        self._hosts = hosts
        self._lock = threading.Lock()
        self.incomplete = False
        self._tokens: dict[str, str] = {}  # the oldest first; replaced and never changed, so a read needs no lock
        for entry in cookie.split("~") if cookie and len(cookie) <= COOKIE_BYTES else []:
            name, _, token = entry.partition(".")
            with contextlib.suppress(ValueError):
                if re.fullmatch(r"[\w-]{2,340}", name, re.ASCII):
                    self._remember(decode(name).decode(), token)

    @property
    def token(self) -> str:
        """The value for the visitor's cookie. Save it after the last call, also if that call has failed."""
        return cookie_of(self._tokens)

    def get(self, name: str) -> Any:
        """Returns the value of a document, or `None` if it is missing."""
        answer = self._send(Request("GET", address(name)), name, allow=[404])
        return None if answer.status == 404 else answer.body

    def get_many(self, names: Iterable[str]) -> dict[str, Any]:
        """Returns the documents that exist, by their names."""
        if isinstance(names, str):
            raise TypeError("get_many takes a list of names")
        wanted, found, end = list(dict.fromkeys(names)), {}, self._end()
        for start in range(0, len(wanted), BATCH_NAMES):
            part = wanted[start : start + BATCH_NAMES]
            reads = [{"method": "GET", "name": n, "headers": {"crdt-after": self._tokens.get(n, "")}} for n in part]
            results = None
            # One attempt may wait for a token. The single reads then try the other hosts.
            with contextlib.suppress(Unavailable):
                batch = Request("POST", "/batch", encode(reads), end=min(end, self._end(0.4)))
                results = self._send(batch, allow=[422]).field("results")
            for name, result in zip(part, results or [{"status": 0}] * len(part), strict=True):
                if result["status"] != 200 and (result["status"] != 404 or result["body"].get("isolated")):
                    answer = self._send(Request("GET", address(name), end=end), name, allow=[404])
                    result = {"status": answer.status, "body": answer.body}
                if result["status"] == 200:
                    found[name] = result["body"]
        return found

    def put(self, name: str, value: Any, **options: "Unpack[Options]") -> None:
        """Creates a document, or replaces its whole value."""
        self._send(write("PUT", name, value, {}, options), name)

    def create(self, name: str, value: Any, **options: "Unpack[Options]") -> bool:
        """Returns `True` for one caller in the whole cluster. Needs the host that owns the name."""
        return self._send(write("PUT", name, value, {"if-none-match": "*"}, options), name, [412]).status != 412

    def claim(self, name: str, value: Any, **options: "Unpack[Options]") -> bool:
        """Works like `create`, but the placement must give the name one holder."""
        return self._send(write("PUT", name, value, {}, options, unique="true"), name, [412]).status != 412

    def change(self, name: str, *operations: Operation, upsert: bool = False, **options: "Unpack[Options]") -> bool:
        """Performs all operations or none. Returns `False` if the document is missing, unless `upsert` creates it."""
        request = write("POST", name, operations, {} if upsert else {"if-match": "*"}, options)
        request.needs_all = any(op.get("op") == "text" for op in operations)
        request.is_sale = any(op.get("amount", 0) < 0 for op in operations)
        return self._send(request, name, [412]).status != 412

    def increment(self, name: str, path: Path, amount: int = 1, **options: "Unpack[Options]") -> int:
        """Adds to a counter, and returns its value on this host. Creates a missing document."""
        request = write("POST", name, [add(path, amount)], {}, options, **{"return": pointer(path)})
        request.is_sale = amount < 0
        # A repeat can find the counter removed.
        return int(self._send(request, name).field("value") or 0)

    def update(self, name: str, edit: Callable[[Any], object], **options: "Unpack[Options]") -> Any:
        """Lets `edit` change the value in place, and writes the difference. Returns the value, or `None` if missing.

        The write applies only to the value that `edit` has seen. If this host has another one, `edit` runs again. A
        document that stays too busy for that until the timeout gives `Refused`; use `change` for it.
        """
        if options.get("key") is not None:
            raise TypeError("update takes no idempotency key, because each attempt sends a new patch; use change")
        end, by_item, max_pause, slowest = self._end(), True, MAX_PAUSE / 4, 0.0
        while True:
            begun = time.monotonic()
            read = self._send(Request("GET", address(name), end=end), name, [404])
            if read.status == 404:
                return None
            new, patch = edited(read.body, edit, by_item)
            if not patch and options.get("expires") is None:
                return new
            # `edit` can depend on any part of the value, so tests of the changed parts would not be enough.
            headers = {"content-type": "application/json-patch+json", "if-match": etag(read)}
            request = write("PATCH", name, patch, headers, options)
            request.end = end
            answer = self._send(request, name, [412, 413] if by_item else [412], read)
            if answer.status == 200:
                return new
            by_item &= answer.status != 413  # a whole list can be shorter than the edits of its items
            pause, max_pause = random.uniform(0, max_pause), min(2 * max_pause, MAX_PAUSE)
            # An attempt that the timeout cuts off would have an unknown result.
            slowest = max(slowest, time.monotonic() - begun)
            if time.monotonic() + pause + slowest >= end - self._hosts.margin:
                text = f"nothing was written: {name} changed during each attempt of update; use change for it"
                raise Refused(text, 409)
            time.sleep(pause)

    def delete(self, name: str, *, copies: int | None = None, commit: Literal["now", "gathered"] | None = None) -> None:
        """Deletes the present document of a name, and never a later one."""
        end, path = self._end(), address(name, copies=copies, commit=commit)
        first = read = self._send(Request("GET", address(name), end=end), name, [404])
        lost = False
        try:
            while deletions(read) <= deletions(first) and not (lost and first.status == 404):
                condition = {"if-none-match": "*"} if read.status == 404 else {"if-match": identity(read)}
                request = Request("DELETE", path, None, condition, end, True)
                try:
                    read = self._send(request, name, [412], read)
                    if read.status == 200:
                        return
                except Unavailable as error:
                    if isinstance(error, Unconfirmed) or not error.unsure:
                        raise
                    lost = True
                    time.sleep(random.uniform(0.05, 0.2))
                read = self._send(Request("GET", address(name), end=end), name, [404], read)
        except (Refused, Unavailable) as error:
            if lost and not isinstance(error, Unconfirmed):
                raise Unavailable(f"{name} may have been deleted, but no host confirms that", True) from error
            raise
        self._remember(name, read.headers.get("crdt-session", ""))
        if copies:
            raise Unconfirmed(f"{name} is deleted, but replication to other hosts is not confirmed", True)

    def find(
        self,
        prefix: str,
        /,
        *where: Where,
        sort: str | Sequence[str] = (),
        limit: int = 25,
        fields: Sequence[str] | None = None,
        bookmark: str | None = None,
        **equal: Any,
    ) -> Page:
        """Returns one page of the documents that meet all conditions. `sort="-date"` begins with the highest date."""
        query = present(sort=order(sort) or None, fields=fields, bookmark=bookmark)
        page = Page(self._query(prefix, {"selector": selector(where, equal), "limit": limit, **query}).body)
        self.incomplete = page.incomplete
        return page

    def count(self, prefix: str, /, *where: Where, **equal: Any) -> int:
        """Returns the number of documents that meet all conditions."""
        parts = self._totals(prefix, {"selector": selector(where, equal), "limit": 0, "count": True})
        return sum(int(part["count"]) for part in parts)

    def sum(self, prefix: str, field: str, /, *where: Where, **equal: Any) -> int | float:
        """Returns the sum of a field in the documents that meet all conditions."""
        parts = self._totals(prefix, {"selector": selector(where, equal), "limit": 0, "sum": [field]})
        total: int | float = sum(part["sum"][field] for part in parts)
        return total

    def follow(self, name: str) -> Generator[Any, None, None]:
        """Yields the value now and after changes, or `None` while it is missing. Continues on another host."""
        path = address(name, route="events")
        return self._follow(lambda headers: self._send(Request("GET", path, None, headers, streams=True), name))

    def follow_query(
        self,
        prefix: str,
        /,
        *where: Where,
        sort: str | Sequence[str] = (),
        limit: int = 25,
        fields: Sequence[str] | None = None,
        **equal: Any,
    ) -> Generator[Page, None, None]:
        """Yields the first page of `find`, and again when it differs."""
        query = {"selector": selector(where, equal), "limit": limit, **present(sort=order(sort) or None, fields=fields)}
        with contextlib.closing(self._follow(lambda _: self._query(prefix, query, streams=True))) as answers:
            yield from map(Page, answers)

    def _follow(self, connect: Callable[[dict[str, str]], Answer]) -> Generator[Any, None, None]:
        last: dict[str, str] = {}
        while True:
            # After its first value, a stream outlasts each outage.
            with contextlib.suppress(*([Unavailable] if last else [])):
                stream = connect(present(**{"last-event-id": last.get("id")})).stream
                if not stream:
                    raise Refused("the response is not an event stream; check the URL", 200)
                with stream:
                    for event in events(stream):
                        if event.get("event") == "value":
                            is_new, last = event["data"] != last.get("data"), event
                            if is_new:
                                yield json.loads(event["data"])
            time.sleep(random.uniform(0.1, 0.5))

    def _totals(self, prefix: str, query: dict[str, Any]) -> list[Any]:
        """Returns the answer for the prefix, or one for each part if the host holds only some of them."""
        answers, parts, end = [], [prefix], self._end()
        while parts:
            part = parts.pop()
            # Only a divided prefix needs the key `part`.
            answer = self._query(part, query, end=end, allow=[400])
            if answer.field("parts"):
                # This answer names the parts that it leaves out, so a name counts once even if the placement changes.
                answer = self._query(part, {**query, "part": True}, end=end)
                parts += answer.body["parts"]
            answers.append(checked(answer, ()).body)
        self.incomplete = any(answer.get("incomplete") for answer in answers)
        return answers

    def _query(
        self, prefix: str, query: dict[str, Any], streams: bool = False, end: float = 0, allow: Sequence[int] = ()
    ) -> Answer:
        end = end or self._end()

        def build(after: dict[str, str]) -> Request:
            body = encode({"prefix": prefix, **query, **present(after=after or None)})
            if streams:
                return Request("GET", f"/query/events?q={quote(body, safe='')}", end=end, streams=True)
            return Request("POST", "/query", body, end=end)

        tokens = {name: token for name, token in self._tokens.items() if name.startswith(prefix)}
        return checked(self._with_tokens(tokens, build), allow)

    def _send(self, request: Request, name: str = "", allow: Sequence[int] = (), read: Answer | None = None) -> Answer:
        """Sends a request about one document to a host that has the visitor's writes, or the state of `read`."""

        def build(after: dict[str, str]) -> Request:
            request.headers["crdt-after"] = after.get(name, "")
            return request

        token = read.headers.get("crdt-session") if read else self._tokens.get(name)
        answer = self._with_tokens({name: token} if token else {}, build)
        if request.writes:
            self._remember(name, answer.headers.get("crdt-session", ""))
        if answer.is_unconfirmed:
            cause = answer.field("waiting") or answer.field("error")
            text = f"the change of {name} is written, but not confirmed: {cause}"
            raise Unconfirmed(text, True, request.unavailable("").key)
        return checked(answer, allow)

    def _with_tokens(self, tokens: dict[str, str], build: Callable[[dict[str, str]], Request]) -> Answer:
        request = build(tokens)
        try:
            answer = self._hosts.send(request)
        except Unavailable:
            # The only host with a write may be lost, and the visitor must not wait for it again.
            if tokens and request.is_given_up and not request.keeps_session:
                self._tokens = {}
            raise
        if answer.status == 400 and tokens and not answer.field("parts"):
            # The visitor may have changed the cookie.
            answer = self._hosts.send(build({}))
            if answer.status != 400 or answer.field("parts"):
                with self._lock:
                    self._tokens = {name: token for name, token in self._tokens.items() if name not in tokens}
        return answer

    def _remember(self, name: str, token: str) -> None:
        if not re.fullmatch(r"[\w-]{7,200}", token, re.ASCII):
            return
        with self._lock:
            tokens = {other: kept for other, kept in self._tokens.items() if other != name} | {name: token}
            while len(tokens) > COOKIE_DOCUMENTS or len(cookie_of(tokens)) > COOKIE_BYTES:
                del tokens[next(iter(tokens))]
            self._tokens = tokens

    def _end(self, share: float = 1) -> float:
        return time.monotonic() + share * self._hosts.timeout


def present(**values: Any) -> dict[str, Any]:
    return {name: value for name, value in values.items() if value is not None}


def address(name: str, route: str = "documents", **parameters: Any) -> str:
    if not isinstance(name, str) or name in ("", ".", ".."):
        raise ValueError(f"invalid document name {name!r}")
    # With plain slashes, a proxy would resolve a `..` in a visitor's text, and reach another document.
    return f"/{route}/{quote(name, safe='')}?{urlencode(present(**parameters), quote_via=quote)}".removesuffix("?")


def write(method: str, name: str, body: Any, headers: dict[str, str], options: Options, **more: str) -> Request:
    if unknown := options.keys() - Options.__annotations__.keys():
        raise TypeError(f"unknown write option {min(unknown)!r}")
    key, kinds = options.get("key"), options.get("kinds")
    headers["idempotency-key"] = uuid.uuid4().hex if key is None else quote(key, safe="!'()*")
    headers["prefer"] = "return=minimal"  # the host then need not hash the document
    if key is None:
        headers["prefer"] += ", key=short"  # only this call repeats a random key
    if kinds:
        headers["crdt-kinds"] = json.dumps(dict(kinds))
    parameters = {option: options.get(option) for option in ("expires", "copies", "commit")}
    path = address(name, "documents", **parameters, **more)
    return Request(method, path, encode(body), headers, writes=True, needs_copies=bool(options.get("copies")))


def checked(answer: Answer, allow: Sequence[int]) -> Answer:
    if (answer.status == 200 or answer.status in allow) and (answer.is_json or answer.stream):
        return answer
    raise Refused(answer.cause, answer.status)


def edited(old: Any, edit: Callable[[Any], object], by_item: bool) -> tuple[Any, list[Operation]]:
    """Returns the value after `edit`, and the patch that leads to it."""
    draft = copy.deepcopy(old)
    copies = list(twins(draft, old))  # keeps removed items alive, so that no new item gets their `id`
    result = edit(draft)
    new = json.loads(encode(draft))
    originals = {id(part): id(original) for part, original in copies}
    origins = {id(final): originals[id(part)] for part, final in twins(draft, new) if id(part) in originals}
    patch = difference(old, new, origins if by_item else None)
    is_copy = isinstance(result, type(old)) and (not isinstance(result, dict) or result.keys() >= old.keys())
    if hasattr(result, "__await__") or (not patch and is_copy and not same(result, old)):
        raise TypeError("the update callback must change its argument in place; its return value is ignored")
    return new, patch


def decode(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "==")


def cookie_of(tokens: Mapping[str, str]) -> str:
    return "~".join(f"{base64.urlsafe_b64encode(n.encode()).decode().rstrip('=')}.{t}" for n, t in tokens.items())


def etag(read: Answer) -> str:
    """A proxy that compresses an answer marks its tag as weak."""
    if "etag" not in read.headers:
        raise Refused("nothing was written: the response to the read has no ETag; a proxy must forward it", 428)
    return read.headers["etag"].removeprefix("W/")


def identity(read: Answer) -> str:
    """Returns a condition for a deletion. The session token matches the document of a read, whatever its value."""
    return f'{etag(read)}, "{read.headers.get("crdt-session", "")}"'


def deletions(answer: Answer) -> bytes:
    """Returns the part of a session token that grows with each deletion of the name."""
    token = decode(answer.headers.get("crdt-session", ""))
    return token[5:11] if token[4:5] == b"\x0c" else b""
