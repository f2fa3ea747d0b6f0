"""Which address to dial next: the leader that was named, then the seeds in random order, each once.
Knows no connection and no time.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from .errors import invalid

__all__ = ["Route", "Seeds", "host_and_port", "seeds_of"]

HOPS_MAX = 3
"""Redirects that are followed in one round at most: nodes that name each other must not keep a
client busy.
"""

TLS = "qwerqs://"
"""What begins the address of a broker that speaks TLS."""

PORT_DEFAULT = 9876


class Seeds(NamedTuple):
    """Where a client begins."""

    addresses: list[str]
    tls: bool
    """One of them is for TLS: then all are, also those that nodes name."""


def seeds_of(address: str | Iterable[str]) -> Seeds:
    """What a list such as `a:9876,b:9876` has, or several of them."""
    texts = [address] if isinstance(address, str) else list(address)
    given = [part.strip() for text in texts for part in text.split(",") if part.strip()]
    if not given:
        raise invalid("no address is given; a broker's is host:port, such as localhost:9876")
    if any("@" in part or "?" in part for part in given):
        raise invalid(
            "an address has no user, password or query; write HOST:PORT, and give the token by QWERQ_AUTH_TOKEN"
        )
    addresses = [part[len(TLS) :].rstrip("/") if part.startswith(TLS) else part for part in given]
    for part in addresses:
        host_and_port(part)
    return Seeds(addresses, any(part.startswith(TLS) for part in given))


def host_and_port(address: str) -> tuple[str, int]:
    """The parts of `host:port` or `[::1]:9876`; the port is 9876 if there is none."""
    host, colon, port = address.rpartition(":")
    if not colon or (port.endswith("]") and address.startswith("[")):
        host, port = address, str(PORT_DEFAULT)
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host or "/" in host:
        raise invalid(
            f"`{address}` is no address; a broker's is host:port, such as localhost:9876 or [::1]:9876"
        )
    if not host or not (port.isascii() and port.isdecimal()) or not 0 < int(port) < 65536:
        raise invalid(f"`{address}` is no address; a broker's is host:port, such as localhost:9876")
    return host, int(port)


class Route:
    """One round through the addresses, which begins with the leader, if there is one."""

    def __init__(self, leader: str | None, seeds: Sequence[str]) -> None:
        order = ([leader] if leader else []) + random.sample(seeds, len(seeds))
        self._waiting = list(dict.fromkeys(order))
        self._dialled: set[str] = set()
        self._hops = 0

    def next(self) -> str | None:
        """The next address."""
        if not self._waiting:
            return None
        address = self._waiting.pop(0)
        self._dialled.add(address)
        return address

    def redirect(self, leader: str) -> None:
        """A node named the leader: it is next, unless it was dialled before or there were too many
        such hops.
        """
        if self._hops < HOPS_MAX and leader not in self._dialled:
            self._hops += 1
            self._waiting = [leader, *(address for address in self._waiting if address != leader)]
