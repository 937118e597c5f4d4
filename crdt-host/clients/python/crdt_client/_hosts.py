"""Gets an answer from one of the hosts: connections, redirects, retries and failover."""

import contextlib
import json
import math
import os
import random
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
ATTEMPT_SECONDS = 12  # a host waits up to ten seconds for other hosts
BYTE_SECONDS = 0.001  # a transfer below 1 kB/s counts as dead
ANSWER_SECONDS = 1  # a host ends its waits this long before the client does
BALANCED_ATTEMPTS = 8  # behind a load balancer, to get past a host that is cut off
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
    streams: bool = False
    unsure: bool = False  # whether an attempt may have written the change
    written: "Answer | None" = None  # the last answer that has reported the change as written, but not confirmed
    fallback: "Answer | None" = None  # the refusal of an isolated host, which holds unless another host knows more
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
    def cause(self) -> str:
        return f"status {self.status}: {self.field('error') or 'the answer is not from a host; check the URL'}"


@dataclass
class Miss:
    """An attempt without a final answer."""

    reason: Literal["busy", "away", "silent"]
    cause: str
    absent: int = 0  # the number of members that are away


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
                if status not in (502, 504):
                    answered.set()

        def has_answered() -> bool:
            thread.join(begun + CHECK_SECONDS - time.monotonic())
            return answered.is_set()

        thread = threading.Thread(target=ask, daemon=True)
        thread.start()
        return has_answered

    def note(self, url: str, reason: str | None) -> None:
        """A host that lacks a member keeps its place, because it refuses at once."""
        if reason in ("busy", "silent"):
            since = min(self.silent_since(url), time.monotonic()) if reason == "silent" else math.inf
            self.failed[url] = Failure(time.monotonic() + FAILED_SECONDS, since)
        else:
            self.failed.pop(url, None)

    def send(self, request: Request) -> Answer:
        """Repeats a request with the same bytes and key, until a host gives a final answer."""
        try:
            answer = self.repeat(request)
        except (Refused, Unavailable):
            if request.written:
                return request.written
            raise
        return answer if answer.status in (200, 202, 412) else request.written or answer

    def repeat(self, request: Request) -> Answer:
        end = last_start = request.end = request.end or time.monotonic() + self.timeout
        pause, miss, refusals = 0.05, Miss("busy", "the time is over"), 0
        while time.monotonic() < last_start:
            wait, away, is_busy = pause * random.uniform(1, 2), None, False
            urls, probes = self.order(), dict[str, Callable[[], bool]]()
            for index, base in enumerate(urls):
                if time.monotonic() >= last_start or (away and self.is_silent(base)):
                    continue
                # This host can be the one that is away, and a write to it would have an unknown result.
                if away and (request.fallback or (request.writes and away.absent < 2)):
                    probes = probes or {url: self.probe(url) for url in urls[index:]}
                    if not probes[base]():
                        self.note(base, "silent")
                        continue
                result, last_start = self.attempt(base, request, end), end - self.margin
                if isinstance(result, Answer):
                    if result.status != 429:
                        return result
                    seconds = result.headers.get("retry-after", "")
                    wait += int(seconds) if seconds.isdecimal() else 1
                    miss, is_busy = Miss("busy", result.cause), True
                    break
                if request.unsure and request.method == "DELETE":
                    raise request.unavailable(result.cause)  # a repeat could delete the next document of the name
                miss, away = result, result if result.reason == "away" else away
                is_busy |= result.reason == "busy"
            if request.fallback and not request.unsure:
                return request.fallback
            if away and not is_busy:
                miss, refusals = away, refusals + 1
                # A single URL can be a load balancer, and a host that lacks several members can be cut off.
                if len(self.urls) > 1 or away.absent < 2 or refusals == BALANCED_ATTEMPTS:
                    break
            else:
                time.sleep(max(0, min(wait, last_start - time.monotonic())))
                pause = min(2 * pause, 1)
        request.is_given_up = True
        raise request.unavailable(miss.cause)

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
            else:
                return Miss("busy", f"{base}: too many redirects")
            miss = miss_of(request, answer)
            if not miss:
                self.note(base, None)
                return self.judge(request, answer, has_all)
        except (OSError, HTTPException) as error:
            miss = Miss("silent", repr(error))
        if url == base + request.path:
            self.note(base, miss.reason)
        elif miss.reason == "silent":
            miss.reason = "away" if is_holder_away else "busy"
            request.keeps_session |= is_holder_away
        miss.cause = f"{urlsplit(url).netloc}: {miss.cause}"
        return miss

    def headers_of(self, request: Request, end: float) -> dict[str, str]:
        headers = {**self.headers, **request.headers}
        wait = f"wait={round(max(0, end - time.monotonic() - self.margin), 2):g}"
        headers["prefer"] = f"{headers['prefer']}, {wait}" if "prefer" in headers else wait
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
                raise HTTPException(f"invalid answer: {error}") from error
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
    if answer.status >= 400 and answer.field("isolated"):
        request.fallback, request.keeps_session = answer, True
        return Miss("away", cause)
    if answer.is_unconfirmed:
        request.written, request.unsure = answer, True
        if not answer.field("retry"):
            return None
    elif answer.status not in (502, 503, 504):
        return None
    elif answer.status != 503 or answer.field("error") is None:
        # Only a 503 with JSON says that nothing was written.
        request.unsure |= request.writes
        return Miss("silent", cause)
    if reason == "unreachable":
        return Miss("silent", cause)
    request.keeps_session |= reason is not None and not answer.field("session")
    return Miss("away", cause, len(answer.field("members") or ())) if reason == "away" else Miss("busy", cause)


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
