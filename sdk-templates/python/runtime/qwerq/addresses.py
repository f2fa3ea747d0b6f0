"""Parses broker addresses and orders them for dialing: the known leader, then random seeds."""

import random
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from .errors import invalid

__all__ = ["Route", "Seeds", "host_and_port", "seeds_of"]

HOPS_MAX = 3
"""The maximum redirects per round, so that a redirect loop cannot keep a client busy."""

TLS = "qwerqs://"
"""The address prefix that selects TLS."""

PORT_DEFAULT = 9876


class Seeds(NamedTuple):
    """The configured broker addresses."""

    addresses: list[str]
    tls: bool
    """Whether any address uses TLS. If so, all do, including redirect targets."""


def seeds_of(address: str | Iterable[str]) -> Seeds:
    """Parses one or more comma-separated address lists, such as `a:9876,b:9876`."""
    texts = [address] if isinstance(address, str) else list(address)
    given = [part.strip() for text in texts for part in text.split(",") if part.strip()]
    if not given:
        raise invalid("no broker address was given; use host:port, such as localhost:9876")
    if any("@" in part or "?" in part for part in given):
        raise invalid(
            "an address may contain no user, password or query; use HOST:PORT, and set the token "
            "in QWERQ_AUTH_TOKEN"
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
            f"`{address}` is not a valid address; use host:port, such as localhost:9876 or "
            "[::1]:9876"
        )
    if not host or not (port.isascii() and port.isdecimal()) or not 0 < int(port) < 65536:
        raise invalid(f"`{address}` is not a valid address; use host:port, such as localhost:9876")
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
        """Dials `leader` next, unless it was already tried or `HOPS_MAX` is reached."""
        if self._hops < HOPS_MAX and leader not in self._dialled:
            self._hops += 1
            self._waiting = [leader, *(address for address in self._waiting if address != leader)]
