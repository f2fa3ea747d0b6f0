"""The base class of generated asyncio clients."""

from collections.abc import Iterable
from types import TracebackType
from typing import Self, Unpack

from .client import Client, Connecting, ConnectOptions, connect
from .unawaited import watched

__all__ = ["Queues"]


class Queues:
    """A connection whose generated subclass has a typed attribute for each queue."""

    def __init__(self, client: Client) -> None:
        self.client = client
        """The underlying client, for administration and for accessing queues by name."""

    @classmethod
    def connect(
        cls,
        address: str | Iterable[str] = "localhost:9876",
        **options: Unpack[ConnectOptions],
    ) -> Connecting[Self]:
        """Connects to a broker. Use with `async with` or `await`; see `qwerq.connect`."""

        async def make() -> Self:
            return cls(await connect(address, **options))

        return Connecting(make)

    @watched
    async def close(self) -> None:
        """Closes the client; see `Client.close`."""
        await self.client.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.close()
