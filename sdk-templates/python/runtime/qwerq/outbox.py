"""The transactional outbox for PostgreSQL.

A publish inserts a row in the application's transaction, without contacting a broker.
`qwer-q outbox relay` sends it after the commit. `outbox_row` builds the row, and `transaction`
adapts the database drivers.
"""

import json
import os
from collections.abc import Iterable
from typing import Any, Unpack

from .contract import (
    BaseContract,
    MessageType,
    encode_message,
)
from .errors import invalid
from .message_id import MessageId
from .outbox_row import row_of
from .publish import PublishOptions
from .publisher import encode_all
from .queue import BatchItem
from .transaction import execute, execute_async

__all__ = ["QueueOutbox", "SyncQueueOutbox"]


_INSERT = "insert into qwerq_outbox (queue, message_id, payload, contract, options) select m ->> 'queue', coalesce(cast(m ->> 'id' as uuid), gen_random_uuid()), decode(m ->> 'payload', 'base64'), decode(m ->> 'contract', 'hex'), m -> 'options' from json_array_elements(cast(cast($1 as text) as json)) with ordinality as messages (m, n) order by n"  # noqa: E501


class QueueOutbox[M: MessageType]:
    """Publishes to a queue as part of an asynchronous PostgreSQL transaction.

    Supports asyncpg, psycopg's `AsyncConnection`, and SQLAlchemy's `AsyncSession` and
    `AsyncConnection`. For another library, pass an `async` function that takes the SQL statement
    and the text for its `$1`, and returns the row count.
    """

    def __init__(self, contract: BaseContract[M, Any, Any, Any]) -> None:
        """Creates the outbox for a contract. Called by generated code."""
        self._contract = contract

    async def publish(
        self, transaction: object, message: M, **options: Unpack[PublishOptions]
    ) -> MessageId:
        """Validates a message, inserts it within `transaction`, and returns its ID.

        The relay publishes it after the commit; `delay`, `max_delay` and `ttl` count from then.

        Raises `RefusedError` if the message is invalid or the connection would autocommit, and
        `TypeError` if `transaction` is not of a supported type.
        """
        return (await self.publish_all(transaction, [(message, options)]))[0]

    async def publish_all(
        self,
        transaction: object,
        messages: Iterable[BatchItem[M]],
        **options: Unpack[PublishOptions],
    ) -> list[MessageId]:
        """Like `publish`, for several messages in one statement. Inserts none if one is invalid."""
        parameter, ids = _rows(self._contract, messages, options)
        _check_count(await execute_async(transaction, _statement(), parameter), len(ids))
        return ids


class SyncQueueOutbox[M: MessageType]:
    """Publishes to a queue as part of a blocking PostgreSQL transaction.

    Supports psycopg's connections and cursors, SQLAlchemy's `Session` and `Connection`, and
    Django's `connection`. For another library, pass a function that takes the SQL statement and the
    text for its `$1`, and returns the row count.
    """

    def __init__(self, contract: BaseContract[M, Any, Any, Any]) -> None:
        """Creates the outbox for a contract. Called by generated code."""
        self._contract = contract

    def publish(
        self, transaction: object, message: M, **options: Unpack[PublishOptions]
    ) -> MessageId:
        """Validates a message, inserts it within `transaction`, and returns its ID.

        The relay publishes it after the commit; `delay`, `max_delay` and `ttl` count from then.

        Raises `RefusedError` if the message is invalid or the connection would autocommit, and
        `TypeError` if `transaction` is not of a supported type.
        """
        return self.publish_all(transaction, [(message, options)])[0]

    def publish_all(
        self,
        transaction: object,
        messages: Iterable[BatchItem[M]],
        **options: Unpack[PublishOptions],
    ) -> list[MessageId]:
        """Like `publish`, for several messages in one statement. Inserts none if one is invalid."""
        parameter, ids = _rows(self._contract, messages, options)
        _check_count(execute(transaction, _statement(), parameter), len(ids))
        return ids


def _statement() -> str:
    """Returns the insert for the schema in `QWERQ_DATABASE_SCHEMA`, if that is set."""
    schema = os.environ.get("QWERQ_DATABASE_SCHEMA", "").replace('"', '""')
    return _INSERT.replace("qwerq_outbox", f'"{schema}".qwerq_outbox') if schema else _INSERT


def _check_count(inserted: int | None, expected: int) -> None:
    if inserted is not None and inserted < expected:
        raise invalid(
            f"the outbox inserted {inserted} of {expected} rows; roll back, and check the driver "
            "and the triggers of qwerq_outbox"
        )


def _rows[M: MessageType](
    contract: BaseContract[M, Any, Any, Any],
    messages: Iterable[BatchItem[M]],
    shared: PublishOptions,
) -> tuple[str, list[MessageId]]:
    """The statement's parameter, and the ids of its messages."""
    rows: list[dict[str, object]] = []
    ids: list[MessageId] = []

    def encode(message: M) -> bytes:
        return encode_message(contract.message, message)

    for payload, options in encode_all(messages, shared, encode):
        own = options.get("id")
        ids.append(MessageId.random() if own is None else MessageId.of(own))
        rows.append(row_of(contract.queue, contract.fingerprint, ids[-1], payload, options))
    return json.dumps(rows, ensure_ascii=False, separators=(",", ":")), ids
