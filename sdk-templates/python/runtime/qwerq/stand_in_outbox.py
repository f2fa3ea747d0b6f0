"""An outbox transaction without a database, for the fake broker."""

import base64
import json

from . import wire

__all__ = ["OutboxRows"]


class OutboxRows:
    """The rows that a transaction has inserted, as the relay would publish them."""

    def __init__(self) -> None:
        self._publishes: list[wire.Publish] = []
        self._is_open = True

    def insert(self, _statement: str, parameter: str) -> int:
        """Takes the place of the database driver, and returns the row count."""
        if not self._is_open:
            raise RuntimeError("the transaction has ended")
        rows = json.loads(parameter)
        for row in rows:
            # The stored options have the names of the wire fields.
            options = row["options"]
            headers = [wire.Header(*header) for header in options.pop("headers", {}).items()]
            payload = base64.b64decode(row["payload"])
            item = wire.PublishItem(payload, headers, id=bytes.fromhex(row["id"]), **options)
            self._publishes.append(wire.Publish(row["queue"], [item]))
        return len(rows)

    async def insert_async(self, statement: str, parameter: str) -> int:
        """Like `insert`, for an asynchronous outbox."""
        return self.insert(statement, parameter)

    def end(self) -> list[wire.Publish]:
        """Ends the transaction, and returns its messages."""
        self._is_open = False
        return self._publishes
