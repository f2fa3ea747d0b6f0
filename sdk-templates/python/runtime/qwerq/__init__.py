"""The Python client for QWER-Q, a typed, durable message queue.

Use `connect` with asyncio, `SyncClient` in blocking code, and `Worker` to run handlers. Each uses
one connection and reconnects automatically. `qwer-q gen` generates typed wrappers for them.

`qwerq.testing` runs handlers without a broker. `qwerq.otel`, `qwerq.logging` and `qwerq.metrics`
provide hooks (middleware).
"""

from . import copies as copies  # first, since it may bring the others
from .admin import Admin, QueueInfo
from .backoff import Reconnect
from .client import Client, Connecting, ConnectOptions, connect
from .contract import BaseContract, BaseResultContract, CallContract, Contract, ResultContract
from .controls import QueueCounts
from .dead_letters import DeadLetter, DeadLetterFilter, Redriven
from .delivery import Message, StoredMessage
from .errors import (
    BatchError,
    BrokenRule,
    CallError,
    ClosedError,
    ConnectError,
    DecodeError,
    DisconnectedError,
    FaultError,
    ProtocolError,
    QwerqError,
    RefusedError,
    UnavailableError,
    UnconfirmedError,
)
from .failure import Reject, Retry, Snooze
from .handling import HandlerOptions, Handling
from .hooks import Attempt, Hooks, Publishing
from .message_id import MessageId
from .outbox import QueueOutbox, SyncQueueOutbox
from .parts import Part, PartCounts, Parts
from .plain_json import unwrap_json
from .process_pool import ProcessPool
from .progress import Progress
from .publish import Published, PublishedParts, PublishOptions
from .publish_batch import Receipt

# These two are not in `__all__`, so that `import *` does not replace a program's own converters.
from .pydantic_models import from_pydantic as from_pydantic
from .pydantic_models import to_pydantic as to_pydantic
from .queue import BaseQueue, BaseResultQueue, Queue, ResultQueue
from .queues import Queues
from .responder import Request, Responder
from .router import Router, RouterContract, RouterCounts, SyncRouter
from .router_handlers import JobOptions, JobResult
from .schedules import Schedule, ScheduleOptions
from .service import Service
from .shared_limit import SharedLimit
from .status import Status
from .subscription import ConsumeOptions, Offset, Subscription
from .sync import (
    BaseSyncQueue,
    BaseSyncResultQueue,
    SyncAdmin,
    SyncClient,
    SyncQueue,
    SyncQueues,
    SyncResultQueue,
    SyncService,
)
from .value_rules import check_value_rules
from .version import VERSION as __version__
from .version import require_runtime
from .worker import CallHandler, CallHandlers, Worker, call_handler

__all__ = [
    "Admin",
    "Attempt",
    "BaseContract",
    "BaseQueue",
    "BaseResultContract",
    "BaseResultQueue",
    "BaseSyncQueue",
    "BaseSyncResultQueue",
    "BatchError",
    "BrokenRule",
    "CallContract",
    "CallError",
    "CallHandler",
    "CallHandlers",
    "Client",
    "ClosedError",
    "ConnectError",
    "ConnectOptions",
    "Connecting",
    "ConsumeOptions",
    "Contract",
    "DeadLetter",
    "DeadLetterFilter",
    "DecodeError",
    "DisconnectedError",
    "FaultError",
    "HandlerOptions",
    "Handling",
    "Hooks",
    "JobOptions",
    "JobResult",
    "Message",
    "MessageId",
    "Offset",
    "Part",
    "PartCounts",
    "Parts",
    "ProcessPool",
    "Progress",
    "ProtocolError",
    "PublishOptions",
    "Published",
    "PublishedParts",
    "Publishing",
    "Queue",
    "QueueCounts",
    "QueueInfo",
    "QueueOutbox",
    "Queues",
    "QwerqError",
    "Receipt",
    "Reconnect",
    "Redriven",
    "RefusedError",
    "Reject",
    "Request",
    "Responder",
    "ResultContract",
    "ResultQueue",
    "Retry",
    "Router",
    "RouterContract",
    "RouterCounts",
    "Schedule",
    "ScheduleOptions",
    "Service",
    "SharedLimit",
    "Snooze",
    "Status",
    "StoredMessage",
    "Subscription",
    "SyncAdmin",
    "SyncClient",
    "SyncQueue",
    "SyncQueueOutbox",
    "SyncQueues",
    "SyncResultQueue",
    "SyncRouter",
    "SyncService",
    "UnavailableError",
    "UnconfirmedError",
    "Worker",
    "__version__",
    "call_handler",
    "check_value_rules",
    "connect",
    "require_runtime",
    "unwrap_json",
]
