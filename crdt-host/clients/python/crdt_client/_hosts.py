"""Gets an answer from one of the hosts: connections, redirects, retries and failover.

All clients choose a host as follows. docs/http/client-authors.md says which responses make a host busy or unresponsive,
and which ones are a fallback.

A round is one pass over all hosts. End the call after a round in which a host returned `away` and none was busy. A
single URL can be a load balancer, so give it eight rounds without backoff if `members` lists several names, or after
`"session": true`. Send `host=linked` only in the first of these rounds.

The next host may be the unreachable one. So first probe `/ready` on all remaining hosts in parallel in these cases:

- Any request returned `isolated`.
- A write returned `away` with at most one name in `members`.

A host is unresponsive if the probe gets 502, 504 or no response within 0.7 seconds. Also probe the target of a redirect
with the reason `away`. If the target is unresponsive, treat the attempt as `away`. After an `away` with one name, a
read needs no probe, but its timeout is only three seconds while it sends `host=linked`.

Keep using the first host that works. Rank busy hosts after it, then unresponsive ones, with the longest-unresponsive
host last. Every five seconds, health-check each demoted host at `/ready` in the background, and reinstate it if the
status is below 500. A host that lists several `members` is probably partitioned, so rank it as busy.

Send `Prefer: host=linked`, so that an isolated host declines the request before executing it.

1. At the end of the round, retry the hosts that declined, without the preference. A single URL must first decline 16
   times in a row. A host that declined with `"starting": true` counts as busy, and comes last. Skip it if you have a
   fallback response.
2. If all other hosts have declined or are unresponsive, omit the preference for five seconds, or until a probe
   succeeds.
3. A fallback 404, 409 or 412 ends the call after its round, unless an attempt had an unknown outcome.
4. An `away` without `"session": true` takes precedence over an isolated host: ignore any fallback response, and skip
   step 1 for a write. The exception is a decrement without `copies`, because the isolated host can spend its own escrow
   rights.
"""

import contextlib
import json
import math
import os
import random
import re
import selectors
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, HTTPMessage, HTTPResponse, HTTPSConnection, IncompleteRead
from typing import Any, Literal
from urllib.parse import SplitResult, unquote, urlsplit

CONNECT_SECONDS = 2
CHECK_SECONDS = 0.7  # for a sign of life from a host that may be away
BRIEF_SECONDS = 3  # for a read from such a host, which needs no probe because it changes nothing
ATTEMPT_SECONDS = 12  # a host waits up to ten seconds for other hosts
BYTE_SECONDS = 0.001  # a transfer below 1 kB/s counts as dead
ANSWER_SECONDS = 1  # a host ends its waits this long before the client does
BALANCED_ATTEMPTS = 8  # behind a load balancer, to get past a host that is cut off
BALANCED_DECLINES = 16  # this many in a row show that a load balancer has no linked host
FAILED_SECONDS = 5
IDLE_SECONDS = 30
IDLE_CONNECTIONS = 32
SILENCE_SECONDS = 35  # a quiet event stream has a comment every 15 seconds


class Refused(Exception):
    """A host has refused the request with `status`, and has written nothing."""

    def __init__(self, text: str, status: int = 0) -> None:
        super().__init__(text)
        self.status = status


class Unavailable(Exception):
    """No host has answered in time. If `unsure`, the change may be written: repeat it only with `key`."""

    def __init__(self, text: str, unsure: bool = False, key: str | None = None) -> None:
        super().__init__(text)
        self.unsure = unsure
        self.key = key


class Unconfirmed(Unavailable):
    """The change is written, but the disk or the requested copies have not confirmed it."""


@dataclass
class Request:
    method: str
    path: str
    body: bytes | None = None
    headers: dict[str, str] = field(default_factory=dict)
    end: float | None = None  # of `time.monotonic`
    writes: bool = False
    needs_all: bool = False  # whether a repeat must wait for the changes of all hosts
    is_sale: bool = False  # the same, unless the host knows that a second run counts once
    needs_copies: bool = False
    streams: bool = False
    unsure: bool = False  # whether an attempt may have written the change
    prefers_linked: bool = False  # whether an isolated host must decline the present attempt
    is_given_up: bool = False  # whether the time is over, or no host can serve it
    keeps_session: bool = False  # whether a host has refused it for another reason than a session token

    def unavailable(self, cause: str) -> Unavailable:
        result = "the change may have been written" if self.unsure else "nothing was written"
        key = unquote(self.headers.get("idempotency-key", "")) or None
        return Unavailable(f"{self.method} {self.path} failed, and {result}: {cause}", self.unsure, key)


@dataclass
class Answer:
    status: int
    headers: HTTPMessage
    body: Any = None
    is_json: bool = False  # the error page of a proxy is not
    stream: HTTPResponse | None = None

    def field(self, name: str) -> Any:
        return self.body.get(name) if isinstance(self.body, dict) else None

    @property
    def is_unconfirmed(self) -> bool:
        return self.status == 202 or (self.status == 503 and self.field("reason") == "written")

    @property
    def absent(self) -> int:
        return len(self.field("members") or ())

    @property
    def cause(self) -> str:
        return f"status {self.status}: {self.field('error') or 'the response is not from crdt-host; check the URL'}"


@dataclass
class Miss:
    """An attempt without a final answer."""

    reason: Literal["busy", "away", "declined", "silent"]
    cause: str
    absent: int = 0  # the number of members that are away
    lacks_session: bool = False
    is_starting: bool = False  # whether a host that has declined is not ready
    fallback: Answer | None = None  # "missing" or "sold out" from an isolated host
    retry_after: int = 0  # in seconds


class Round(list[Miss]):
    """The failed attempts of one pass over the hosts."""

    def having(self, *reasons: str) -> list[Miss]:
        return [miss for miss in self if miss.reason in reasons]

    def needs_absent_member(self) -> bool:
        return any(miss.absent and not miss.lacks_session for miss in self.having("away"))


@dataclass
class Failure:
    probe_at: float
    silent_since: float  # infinite for a busy host


class Hosts:
    def __init__(self, urls: Sequence[str], token: str | None, timeout: float, tls: ssl.SSLContext | None) -> None:
        self.urls = [url.rstrip("/") for url in urls]
        if not urls or not all(is_plain(urlsplit(url)) for url in urls):
            raise ValueError("give at least one URL such as http://127.0.0.1:8080, without a user or a query")
        if token and not (token.isascii() and token.isprintable()):
            raise ValueError("the access token has a line break or another invalid character")
        if not timeout > 0:
            raise ValueError("the timeout must be a positive number of seconds")
        self.headers = {"content-type": "application/json", **({"authorization": f"Bearer {token}"} if token else {})}
        self.timeout = timeout
        self.margin = min(ANSWER_SECONDS, 0.1 * timeout)
        self.tls = tls
        self.failed: dict[str, Failure] = {}
        self.alone_until = 0.0  # until then, no request looks for a linked host
        self.idle: dict[tuple[int, str, str], list[tuple[HTTPConnection, float]]] = {}

    def order(self) -> list[str]:
        """Returns busy hosts late, and the longest silent one last. A probe in the background brings one back."""
        for url, failure in self.failed.copy().items():
            if failure.probe_at < time.monotonic():
                failure.probe_at = time.monotonic() + FAILED_SECONDS
                self.probe(url)
        return sorted(self.urls, key=lambda url: (url in self.failed, -self.silent_since(url)))

    def silent_since(self, url: str) -> float:
        failure = self.failed.get(url)
        return failure.silent_since if failure else math.inf

    def is_silent(self, url: str) -> bool:
        return self.silent_since(url) < math.inf

    def probe(self, url: str) -> Callable[[], bool]:
        """Starts a probe. The result waits briefly, and says whether the host has answered."""
        begun, answered = time.monotonic(), threading.Event()

        def ask() -> None:
            with contextlib.suppress(OSError, HTTPException):
                status = self.exchange(url + "/ready", Request("GET", ""), begun + CONNECT_SECONDS).status
                if status < 500:
                    self.note(url, None)
                    self.alone_until = 0
                if status not in (502, 504):
                    answered.set()

        def has_answered() -> bool:
            thread.join(begun + CHECK_SECONDS - time.monotonic())
            if not answered.is_set():
                self.note(url, "silent")
            return answered.is_set()

        thread = threading.Thread(target=ask, daemon=True)
        thread.start()
        return has_answered

    def note(self, url: str, reason: str | None, absent: int = 0) -> None:
        """A host that lacks one member keeps its place. One that lacks several is probably cut off."""
        if reason in ("busy", "silent") or absent > 1:
            since = min(self.silent_since(url), time.monotonic()) if reason == "silent" else math.inf
            self.failed[url] = Failure(time.monotonic() + FAILED_SECONDS, since)
        else:
            self.failed.pop(url, None)

    def send(self, request: Request) -> Answer:
        """Repeats a request with the same bytes and key, until a host gives a final answer."""
        end = request.end = request.end or time.monotonic() + self.timeout
        pause, cause, refusals, last_start = 0.05, "the timeout expired", 0, end
        while time.monotonic() < last_start:
            misses, last_start = Round(), end - self.margin
            request.prefers_linked = not refusals and time.monotonic() >= self.alone_until
            if answer := self.ask_each(request, misses, end):
                return answer
            away = misses.having("away")
            cause = (away or misses)[-1].cause
            if away and not misses.having("busy"):
                refusals += 1
                # A single URL can be a load balancer. Its next host can have more links, or the visitor's write.
                has_chance = len(self.urls) == 1 and (away[-1].absent > 1 or away[-1].lacks_session)
                if not has_chance or refusals == BALANCED_ATTEMPTS:
                    break
            else:
                wait = pause * random.uniform(1, 2) + misses[-1].retry_after
                time.sleep(max(0, min(wait, last_start - time.monotonic())))
                pause = min(2 * pause, 1)
        request.is_given_up = True
        raise request.unavailable(cause)

    def ask_each(self, request: Request, misses: Round, end: float) -> Answer | None:
        """Makes one round. The refusal of an isolated host holds unless another host knows more."""
        for base in self.candidates(request, misses):
            if misses and time.monotonic() >= end - self.margin:
                break
            is_brief = not request.writes and request.prefers_linked and any(miss.absent == 1 for miss in misses)
            result = self.attempt(base, request, min(end, time.monotonic() + BRIEF_SECONDS) if is_brief else end)
            if isinstance(result, Answer):
                if result.status != 429:
                    return result
                seconds = result.headers.get("retry-after", "")
                misses.append(Miss("busy", result.cause, retry_after=int(seconds) if seconds.isdecimal() else 1))
                break
            if request.unsure and request.method == "DELETE":
                raise request.unavailable(result.cause)  # a repeat could delete the next document of the name
            misses.append(result)
        if request.unsure or misses.needs_absent_member():
            return None
        return next((miss.fallback for miss in misses if miss.fallback), None)

    def candidates(self, request: Request, misses: Round) -> Iterator[str]:
        """Yields the hosts of a round, and as the last resort those that have declined. Each one adds to `misses`."""
        urls, probes = self.order(), dict[str, Callable[[], bool]]()
        declined, starting = list[str](), list[str]()
        for index, base in enumerate(urls):
            hints = misses.having("away", "declined")
            if hints and self.is_silent(base):
                continue
            # This host can be out of reach. It would delay the call, and leave the result of a write unknown.
            if declined or starting or any(miss.fallback or (request.writes and miss.absent < 2) for miss in hints):
                probes = probes or {url: self.probe(url) for url in urls[index:]}
                if not probes[base]():
                    continue
            for _ in range(BALANCED_DECLINES if len(urls) == 1 else 1):
                yield base
                if misses[-1].reason != "declined":
                    break
            else:
                (starting if misses[-1].is_starting else declined).append(base)
        # An isolated host must not overrule a linked one. It can only sell its own units, and gets no copy of that.
        if request.writes and misses.needs_absent_member() and (request.needs_copies or not request.is_sale):
            return
        if (declined or starting) and not misses.having("away", "busy"):
            self.alone_until = time.monotonic() + FAILED_SECONDS
        request.prefers_linked = False
        yield from declined
        # A starting host can still have a document that a ready one has deleted.
        if not any(miss.fallback for miss in misses):
            yield from starting

    def attempt(self, base: str, request: Request, end: float) -> Answer | Miss:
        has_all = request.unsure and request.needs_all
        end = min(end, time.monotonic() + self.patience(len(request.body or b"")))
        url, is_holder_away = base + request.path, False
        try:
            for _ in range(4):
                answer = self.exchange(url, request, end)
                if answer.status not in (307, 421):
                    break
                target = str(answer.field("location") or answer.headers.get("location"))
                if not target.startswith(("https://", urlsplit(url).scheme + "://")):
                    raise Refused(f"{base} redirects to {target}, which is not safe for the token", answer.status)
                url, is_holder_away = target, answer.field("reason") == "away"
                holder = re.sub(r"/((documents|events)/[^/]*|query(/events[^/]*)?)$", "", target)
                if is_holder_away and (self.is_silent(holder) or not self.probe(holder)()):
                    raise ConnectionError("the host that stores this document is unreachable")
            else:
                return Miss("busy", f"{base}: too many redirects")
            if answer.is_unconfirmed:
                # A second run on another host would outlast a removal that has seen only one of the two.
                self.note(base, None, answer.absent)
                return answer
            miss = miss_of(request, answer)
            if not miss:
                self.note(base, None)
                return self.judge(request, answer, has_all)
        except (OSError, HTTPException) as error:
            miss = Miss("silent", repr(error))
        if url == base + request.path:
            self.note(base, "busy" if miss.is_starting else miss.reason, miss.absent)
        elif miss.reason == "silent":
            miss.reason = "away" if is_holder_away else "busy"
            request.keeps_session |= is_holder_away
        miss.cause = f"{urlsplit(url).netloc}: {miss.cause}"
        return miss

    def headers_of(self, request: Request, end: float) -> dict[str, str]:
        headers = {**self.headers, **request.headers}
        wait = f"wait={round(max(0, end - time.monotonic() - self.margin), 2):g}"
        headers["prefer"] = f"{headers['prefer']}, {wait}" if "prefer" in headers else wait
        if request.prefers_linked:
            headers["prefer"] += ", host=linked"
        if request.unsure and (request.needs_all or request.is_sale):
            if not request.needs_all:
                headers["crdt-repeat"] = headers.get("crdt-after") or "none"
            headers["crdt-after"] = "all"
        return headers

    def patience(self, sent_bytes: int = 0) -> float:
        """Returns the longest silence. Buffers hide an upload, and a frozen host must leave time for the others."""
        return min(ATTEMPT_SECONDS + sent_bytes * BYTE_SECONDS, 0.4 * self.timeout)

    @staticmethod
    def judge(request: Request, answer: Answer, has_all: bool) -> Answer | Miss:
        """A refusal of a repeat does not prove that the first attempt has failed."""
        request.unsure |= request.writes and answer.status >= 500 and answer.field("error") is None
        if request.unsure and answer.status in (404, 409, 412, 422) and not has_all:
            request.needs_all = True
            return Miss("busy", answer.cause)
        if request.unsure and (answer.status in (401, 403) or answer.status >= 500):
            raise request.unavailable(answer.cause)
        return answer

    def exchange(self, url: str, request: Request, end: float) -> Answer:
        parts = urlsplit(url)
        # A forked process must not use the connections of its parent.
        idle = self.idle.setdefault((os.getpid(), parts.scheme, parts.netloc), [])
        link = take_open(idle) or self.connect(parts, min(CONNECT_SECONDS, remaining(end)))
        socket = link.sock
        try:
            socket.settimeout(remaining(end))
            target = parts.path + (f"?{parts.query}" if parts.query else "")
            link.request(request.method, target, request.body, self.headers_of(request, end))
            socket.settimeout(remaining(end))
            response = link.getresponse()
            answer, kind = Answer(response.status, response.headers), response.headers.get_content_type()
            if request.streams and kind == "text/event-stream":
                socket.settimeout(SILENCE_SECONDS)
                link.sock, answer.stream = None, response
                socket.close()  # the response keeps it open
                return answer
            body = bytearray()
            while not response.isclosed() and response.length != 0:
                socket.settimeout(remaining(end))
                part = response.read1(1 << 16)
                body += part
                end = min(end + len(part) * BYTE_SECONDS, time.monotonic() + self.patience(), request.end or end)
            if response.length:
                raise IncompleteRead(b"", response.length)
            response.close()
            if kind == "application/json":
                answer.body, answer.is_json = json.loads(body), True
        except BaseException as error:
            link.close()
            request.unsure |= request.writes
            if isinstance(error, ValueError):
                raise HTTPException(f"invalid response: {error}") from error
            raise
        if response.will_close or len(idle) >= IDLE_CONNECTIONS:
            link.close()
        else:
            idle.append((link, time.monotonic()))
        return answer

    def connect(self, parts: SplitResult, seconds: float) -> HTTPConnection:
        if parts.scheme == "https":
            self.tls = self.tls or ssl.create_default_context()
            link: HTTPConnection = HTTPSConnection(parts.netloc, timeout=seconds, context=self.tls)
        else:
            link = HTTPConnection(parts.netloc, timeout=seconds)
        link.connect()
        return link

    def close(self) -> None:
        for idle in self.idle.copy().values():
            while link := take_open(idle):
                link.close()


def miss_of(request: Request, answer: Answer) -> Miss | None:
    """Returns the reason for another attempt, if the answer has one."""
    reason, cause = answer.field("reason"), answer.cause
    if answer.status == 503 and answer.field("isolated"):
        return Miss("declined", cause, answer.absent, is_starting=bool(answer.field("starting")))
    if answer.status >= 400 and answer.field("isolated"):
        request.keeps_session = True
        return Miss("away", cause, fallback=answer)
    if answer.status not in (502, 503, 504):
        return None
    if answer.status != 503 or answer.field("error") is None:
        # Only a 503 with JSON says that nothing was written.
        request.unsure |= request.writes
        return Miss("silent", cause)
    if reason == "unreachable":
        return Miss("silent", cause)
    request.keeps_session |= reason is not None and not answer.field("session")
    return Miss("away" if reason == "away" else "busy", cause, answer.absent, bool(answer.field("session")))


def is_plain(url: SplitResult) -> bool:
    return url.scheme in ("http", "https") and bool(url.hostname) and not (url.username or url.query or url.fragment)


def remaining(end: float) -> float:
    seconds = end - time.monotonic()
    if seconds <= 0:
        raise TimeoutError("timed out")
    return seconds


def take_open(idle: list[tuple[HTTPConnection, float]]) -> HTTPConnection | None:
    """Skips the connections that a host has closed, because a change on one of them would have an unknown result."""
    while True:
        try:
            link, since = idle.pop()
        except IndexError:
            return None
        with getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:
            selector.register(link.sock, selectors.EVENT_READ)
            if time.monotonic() - since < IDLE_SECONDS and not selector.select(0):
                return link
        link.close()


def events(stream: HTTPResponse) -> Iterator[dict[str, str]]:
    """Yields the fields of each complete event, until the connection ends."""
    event: dict[str, str] = {}
    with contextlib.suppress(OSError, HTTPException):
        while (line := stream.readline()).endswith(b"\n"):
            if line.strip():
                name, _, value = line.decode().partition(":")
                event[name] = value.strip(" \r\n")
            else:
                yield event
                event = {}
