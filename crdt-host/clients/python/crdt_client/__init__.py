"""A client for crdt-host, with sessions, retries and failover."""

from ._hosts import Refused, Unavailable, Unconfirmed
from ._session import Client, Options, Page, Session
from ._values import Mango, Operation, Path, add, append, assign, remove

__all__ = [
    "Client",
    "Mango",
    "Operation",
    "Options",
    "Page",
    "Path",
    "Refused",
    "Session",
    "Unavailable",
    "Unconfirmed",
    "add",
    "append",
    "assign",
    "remove",
]
