"""Finds a broker that becomes ready while a round of attempts waits for a silent address."""

import asyncio
from collections.abc import Sequence

from .connect import Greeting, Link, connect_any, connect_one, is_refusal
from .errors import QwerqError

__all__ = ["connect_with_probes"]

PROBE_INTERVAL = 0.5
"""Seconds before each probe of an address. Most rounds end before the first one."""


async def connect_with_probes(leader: str, addresses: Sequence[str], greeting: Greeting) -> Link:
    """Like `connect_any`, but also dials each address on its own while the round lasts."""
    known = dict.fromkeys([leader, *addresses])
    if len(known) == 1:
        return await connect_any(leader, addresses, greeting)

    in_turn = asyncio.ensure_future(connect_any(leader, addresses, greeting))
    attempts = [in_turn, *(asyncio.ensure_future(_probe(one, greeting)) for one in known)]
    first = None
    try:
        await asyncio.wait(attempts, return_when=asyncio.FIRST_COMPLETED)
        first = next(attempt for attempt in attempts if attempt.done())
        return first.result()
    finally:
        for attempt in attempts:
            if attempt is not first:
                attempt.cancel()
                attempt.add_done_callback(_discard)


async def _probe(address: str, greeting: Greeting) -> Link:
    """Dials until the address accepts. After a refusal, it only waits to be cancelled."""
    while True:
        await asyncio.sleep(PROBE_INTERVAL)
        try:
            return await connect_one(address, greeting, greeting.connect_timeout)
        except (QwerqError, OSError) as error:
            if is_refusal(error):
                await asyncio.Event().wait()


def _discard(attempt: asyncio.Future[Link]) -> None:
    """Closes the connection of an attempt that succeeded too late."""
    if not attempt.cancelled() and attempt.exception() is None:
        attempt.result().transport.abort()
