# Made from the crate qwerq-proto by `cargo xtask bless`.
"""The protocol messages. `publish`, `lease` and `delivery_decoder` have codecs for the hot paths.

These are plain dataclasses, so the runtime neither needs a protobuf library nor registers types in
one. Fields are declared in number order, and state their number only after a gap. `codec` encodes
them according to their annotations, and omits fields that are None.
"""

from __future__ import annotations

from dataclasses import dataclass, field

__all__ = [
    "Call",
    "CallResponse",
    "Cancel",
    "CancelDelayed",
    "ClusterMember",
    "ClusterStatusResponse",
    "CommitOffset",
    "Consume",
    "ConsumeAck",
    "Control",
    "Controlled",
    "Controls",
    "Credit",
    "DeadLetters",
    "DelayedCancelled",
    "Descriptors",
    "Done",
    "Error",
    "Fetch",
    "FieldDescriptor",
    "GoAway",
    "GroupRequest",
    "Header",
    "Hello",
    "HelloAck",
    "MessageStatus",
    "MessageStatusResponse",
    "OptionChanges",
    "Part",
    "Parts",
    "Pause",
    "PauseFor",
    "Peek",
    "Progress",
    "Publish",
    "PublishAck",
    "PublishItem",
    "PublishResult",
    "Purged",
    "QueueCopy",
    "QueueCreate",
    "QueueInfo",
    "QueueName",
    "QueueOptions",
    "Reads",
    "Recall",
    "Redrive",
    "Redriven",
    "RefusedLease",
    "ScheduleInfo",
    "ScheduleList",
    "ScheduleListResponse",
    "ScheduleName",
    "ScheduleRun",
    "ScheduleSet",
    "ScheduleTime",
    "SchemaGet",
    "SchemaList",
    "SchemaListResponse",
    "SchemaRegister",
    "SchemaResponse",
    "SchemaVersion",
    "Searched",
    "Settle",
    "Settled",
    "SourceFile",
    "StartAt",
    "SubscriptionEnded",
    "TypeDescriptor",
    "Unsubscribe",
]

ROLE_CONSUME = 0
ROLE_SERVE = 1
ROLE_TAIL = 2
ROLE_DEAD_LETTERS = 3


@dataclass
class Hello:
    min_protocol: int = 0
    max_protocol: int = 0
    client_name: str = ""
    client_version: str = ""
    token: str = ""
    features: list[str] = field(default_factory=list[str])
    client_language: str = ""
    application: str = ""


@dataclass
class HelloAck:
    protocol: int = 0
    features: list[str] = field(default_factory=list[str])
    max_frame_bytes: int = 0
    max_message_bytes: int = 0
    publish_window_requests: int = 0
    publish_window_bytes: int = 0
    heartbeat_ms: int = 0
    session: str = ""
    broker_version: str = ""
    claims: bool = False
    broker_id: str = ""


@dataclass
class Header:
    name: str = ""
    value: str = ""


@dataclass
class Error:
    code: int = 0
    name: str = ""
    message: str = ""
    details: dict[str, str] = field(default_factory=dict[str, str])
    retry_after_ms: int = 0
    subscription: int | None = None
    call_not_started: bool = False


@dataclass
class Parts:
    count: int = 0
    group: str = ""
    ended: bytes = b""
    require_success: bool = False


@dataclass
class Part:
    queue: str = ""
    delay_key: str = ""
    index: int = 0
    id: bytes = b""


@dataclass
class PublishItem:
    payload: bytes = b""
    headers: list[Header] = field(default_factory=list[Header])
    ordering_key: str = ""
    idempotency_key: str = ""
    delay_ms: int | None = None
    deliver_at_ms: int | None = None
    ttl_ms: int | None = None
    id: bytes = b""
    lane: str = ""
    priority: int | None = None
    delay_key: str = ""
    attachment: bytes = b""
    max_delay_ms: int | None = None
    unique_key: str = ""
    parts: Parts | None = None
    part: Part | None = None
    contract: bytes = b""
    was_stored: bool = False


@dataclass
class Publish:
    queue: str = ""
    items: list[PublishItem] = field(default_factory=list[PublishItem])
    atomic: bool = False
    contract: bytes = b""
    descriptors: bytes = b""


@dataclass
class PublishResult:
    id: bytes = b""
    seq: int | None = None
    schema_version: int = 0
    duplicate: bool = False
    error: Error | None = None
    dead_lettered: bool = False
    replaced: bool = False
    late: bool = False
    resent: bool = False


@dataclass
class PublishAck:
    results: list[PublishResult] = field(default_factory=list[PublishResult])
    durability: int = 0
    contract_unknown: bool = False


@dataclass
class StartAt:
    beginning: bool | None = None
    end: bool | None = None
    offset: int | None = None
    time_ms: int | None = None


@dataclass
class Reads:
    fields: list[str] = field(default_factory=list[str])


@dataclass
class Consume:
    subscription: int = 0
    queue: str = ""
    group: str = ""
    prefetch: int = 0
    prefetch_bytes: int = 0
    concurrency: int = 0
    visibility_timeout_ms: int = 0
    start_at: StartAt | None = None
    role: int = ROLE_CONSUME
    contract: bytes = b""
    reads: Reads | None = None
    adaptive: bool = False
    filter: str = ""
    follows_controls: bool = False
    returns_results: bool = False
    shared_limit_id: int = 0
    shared_limit: int = 0
    claims: bool = False
    weight: int = 0
    resumes: bool = False
    batch_size: int = 0
    key_runs: bool = False
    descriptors: bytes = field(default=b"", metadata={"number": 26})
    limits_handlers: bool = False
    worker: int = 0


@dataclass
class ConsumeAck:
    subscription: int = 0
    group: str = ""
    group_existed: bool = False
    visibility_timeout_ms: int = 0
    contract_unknown: bool = False
    on_failure: str = ""
    start_offset: int | None = None
    end_offset: int | None = None
    warning: str = ""


@dataclass
class Credit:
    subscription: int = 0
    prefetch: int = 0
    prefetch_bytes: int = 0


@dataclass
class Settle:
    lease_ids: list[bytes] = field(default_factory=list[bytes])
    confirm: bool = False
    delay_ms: int | None = None
    reason: str = ""
    visibility_timeout_ms: int = 0
    waiting: bool = False
    snooze: bool = False
    stack: str = ""
    result: bytes | None = None
    contract: bytes = b""
    claim: int | None = None


@dataclass
class Recall:
    lease_ids: list[bytes] = field(default_factory=list[bytes])
    ended: str = ""
    cancel: bool = False


@dataclass
class RefusedLease:
    index: int = 0
    error: Error | None = None


@dataclass
class Settled:
    settled: int = 0
    refused: list[RefusedLease] = field(default_factory=list[RefusedLease])


@dataclass
class Fetch:
    queue: str = ""
    group: str = ""
    max: int = 0
    wait_ms: int = 0
    visibility_timeout_ms: int = 0
    detached: bool = False
    start_at: StartAt | None = None
    contract: bytes = b""
    reads: Reads | None = None
    descriptors: bytes = b""
    claims: bool = False


@dataclass
class Unsubscribe:
    subscription: int = 0
    keep_leases: bool = False


@dataclass
class SubscriptionEnded:
    subscription: int = 0
    reason: Error | None = None


@dataclass
class Done:
    dropped: int | None = None
    removed: int | None = None
    repeated: int | None = None
    warnings: list[str] = field(default_factory=list[str])


@dataclass
class GoAway:
    reason: str = ""
    leader: str = ""


@dataclass
class Call:
    queue: str = ""
    payload: bytes = b""
    headers: list[Header] = field(default_factory=list[Header])
    timeout_ms: int = 0
    contract: bytes = b""
    call_id: bytes = b""
    subscription: int = 0
    schema_version: int = 0
    warning: str = ""
    can_resend: bool = False
    parent_call_id: bytes = b""


@dataclass
class CallResponse:
    call_id: bytes = b""
    payload: bytes = b""
    headers: list[Header] = field(default_factory=list[Header])
    error: Error | None = None
    schema_version: int = 0
    not_started: bool = False
    warning: str = ""


@dataclass
class Cancel:
    request_id: int = 0


@dataclass
class QueueOptions:
    mode: str | None = None
    visibility_timeout_ms: int | None = None
    max_deliveries: int | None = None
    on_failure: str | None = None
    retry_backoff_first_ms: int | None = None
    retry_backoff_max_ms: int | None = None
    schema_mode: str | None = None
    on_invalid: str | None = None
    compatibility: str | None = None
    max_messages: int | None = None
    max_bytes: int | None = None
    max_age_ms: int | None = None
    on_full: str | None = None
    dedup_window_ms: int | None = None
    dedup_max_keys: int | None = None
    message_ttl_ms: int | None = None
    on_expiry: str | None = None
    delay_ms: int | None = None
    max_message_bytes: int | None = None
    group_expiry_ms: int | None = None
    max_unsettled: int | None = None
    lane_by: str | None = None
    lane_max_messages: int | None = None
    max_in_flight: int | None = None
    rate: str | None = None
    lane_max_in_flight: int | None = None
    lane_rate: str | None = None
    rules: str | None = None
    groups: str | None = None
    dead_letter_queue: str | None = None
    on_unmatched: str | None = None
    keep_finished_ms: int | None = None
    keep_finished_bytes: int | None = None
    find_by: str | None = None
    burst: int | None = None
    lane_burst: int | None = None
    on_incompatible: str | None = field(default=None, metadata={"number": 38})
    unique_until: str | None = None


@dataclass
class QueueCreate:
    name: str = ""
    options: QueueOptions | None = None
    sets_up: bool = False


@dataclass
class QueueCopy:
    name: str = ""
    origin: str = ""
    with_groups: bool = False


@dataclass
class QueueName:
    name: str = ""


@dataclass
class QueueInfo:
    name: str = ""
    options: QueueOptions | None = None
    depth: int = 0
    bytes: int = 0
    ready: int = 0
    delayed: int = 0
    backing_off: int = 0
    in_flight: int = 0
    next_seq: int = 0
    first_seq: int = 0


@dataclass
class Searched:
    read: int = 0
    unevaluated: int = 0
    reason: str = ""
    left: int = 0


@dataclass
class Purged:
    messages: int = 0
    next_seq: int | None = None
    searched: Searched | None = None


@dataclass
class GroupRequest:
    queue: str = ""
    group: str = ""
    start_at: StartAt | None = None


@dataclass
class CommitOffset:
    queue: str = ""
    group: str = ""
    offset: int = 0


@dataclass
class Peek:
    queue: str = ""
    from_seq: int = 0
    max: int = 0
    start_at: StartAt | None = None
    filter: str = ""
    with_copies: bool = False


@dataclass
class CancelDelayed:
    queue: str = ""
    delay_key: str = ""
    id: bytes = b""


@dataclass
class DelayedCancelled:
    removed: bool = False


@dataclass
class DeadLetters:
    queue: str = ""
    group: str = ""
    id: bytes = b""
    reason: str = ""
    since_ms: int | None = None
    until_ms: int | None = None
    max: int = 0
    from_seq: int = 0
    error: str | None = None
    filter: str = ""
    contract: bytes = b""
    descriptors: bytes = b""


@dataclass
class Redrive:
    letters: DeadLetters | None = None
    to: str = ""
    all_groups: bool = False
    payload: bytes | None = None
    end_seq: int | None = None


@dataclass
class Redriven:
    redriven: int = 0
    refused: int = 0
    refusal: Error | None = None
    next_seq: int | None = None
    searched: Searched | None = None
    end_seq: int | None = None
    warnings: list[str] = field(default_factory=list[str])


@dataclass
class ClusterMember:
    id: int = 0
    raft_address: str = ""
    client_address: str = ""


@dataclass
class ClusterStatusResponse:
    cluster_id: str = ""
    node_id: int = 0
    role: str = ""
    term: int = 0
    leader: int | None = None
    last_log_index: int = 0
    committed_index: int = 0
    applied_index: int = 0
    snapshot_index: int = 0
    purged_index: int = 0
    healing: bool = False
    members: list[ClusterMember] = field(default_factory=list[ClusterMember])


@dataclass
class MessageStatus:
    queue: str = ""
    id: bytes = b""
    group: str = ""
    waits: bool = False
    contract: bytes = b""
    descriptors: bytes = b""


@dataclass
class MessageStatusResponse:
    state: str = ""
    outcome: str = ""
    group: str = ""
    attempt: int = 0
    percent: int | None = None
    progress_text: str = ""
    result: bytes | None = None
    result_version: int = 0
    error: str = ""
    reason: str = ""
    withheld: bool = False
    published_at_ms: int = 0
    due_at_ms: int | None = None
    ended_at_ms: int | None = None
    note: str = ""
    warning: str = ""


@dataclass
class Progress:
    lease_id: bytes = b""
    confirm: bool = False
    percent: int = 0
    text: str = ""


@dataclass
class PauseFor:
    for_ms: int | None = None


@dataclass
class OptionChanges:
    set: QueueOptions | None = None
    inherit: list[str] = field(default_factory=list[str])
    filter: str | None = None


@dataclass
class Control:
    queue: str = ""
    group: str = ""
    lane: str | None = None
    pause: PauseFor | None = None
    resume: bool | None = None
    update: OptionChanges | None = None


@dataclass
class Pause:
    group: str = ""
    until_ms: int | None = None


@dataclass
class Controlled:
    pause: Pause | None = None
    notes: list[str] = field(default_factory=list[str])


@dataclass
class Controls:
    queue: str = ""
    pause: Pause | None = None


@dataclass
class ScheduleSet:
    queue: str = ""
    name: str = ""
    cron: str | None = None
    every_ms: int | None = None
    tz: str | None = None
    missed: str | None = None
    payload: bytes | None = None
    headers: list[Header] = field(default_factory=list[Header])
    replaces_headers: bool = False
    ordering_key: str | None = None
    lane: str | None = None
    priority: int | None = None
    ttl_ms: int | None = None
    jitter_ms: int | None = None
    from_code: bool = False
    contract: bytes = b""
    descriptors: bytes = b""


@dataclass
class ScheduleName:
    queue: str = ""
    name: str = ""
    contract: bytes = b""


@dataclass
class ScheduleList:
    queue: str = ""
    after: str = ""


@dataclass
class ScheduleTime:
    at_ms: int = 0
    local: str = ""


@dataclass
class ScheduleRun:
    scheduled_for: ScheduleTime | None = None
    published_at: ScheduleTime | None = None
    seq: int = 0


@dataclass
class ScheduleInfo:
    queue: str = ""
    name: str = ""
    cron: str = ""
    every_ms: int = 0
    tz: str = ""
    missed: str = ""
    message: PublishItem | None = None
    paused: bool = False
    next: list[ScheduleTime] = field(default_factory=list[ScheduleTime])
    last_run: ScheduleRun | None = None
    runs: int = 0
    missed_down: int = 0
    missed_refused: int = 0
    missed_unsettled: int = 0
    dropped: int = 0
    waiting: int = 0
    cause: str = ""
    cause_text: str = ""
    warning: str = ""
    jitter_ms: int = 0
    from_code: bool = False
    contract_warning: str = ""


@dataclass
class ScheduleListResponse:
    schedules: list[ScheduleInfo] = field(default_factory=list[ScheduleInfo])
    next: str = ""


@dataclass
class SourceFile:
    path: str = ""
    text: str = ""


@dataclass
class SchemaRegister:
    queue: str = ""
    descriptor_set: bytes = b""
    message_type: str = ""
    reply_type: str = ""
    sources: list[SourceFile] = field(default_factory=list[SourceFile])
    force: bool = False
    dry_run: bool = False
    compatibility_for: str = ""
    rules: str = ""
    result_type: str = ""


@dataclass
class SchemaGet:
    queue: str = ""
    version: int = 0
    fingerprint: bytes = b""


@dataclass
class SchemaVersion:
    queue: str = ""
    version: int = 0
    message_type: str = ""
    reply_type: str = ""
    fingerprint: bytes = b""
    registered_at_ms: int = 0
    registered_by: str = ""
    active: bool = False
    retired: bool = False
    result_type: str = ""


@dataclass
class SchemaResponse:
    version: SchemaVersion | None = None
    descriptor_set: bytes = b""
    sources: list[SourceFile] = field(default_factory=list[SourceFile])


@dataclass
class SchemaList:
    all_versions: bool = False
    queue: str = ""


@dataclass
class SchemaListResponse:
    versions: list[SchemaVersion] = field(default_factory=list[SchemaVersion])


@dataclass
class FieldDescriptor:
    name: str = ""
    number: int = 0
    kind: int = 0
    label: int = 0
    type_name: str = ""
    oneof_name: str = ""
    default_value: str | None = None


@dataclass
class TypeDescriptor:
    name: str = ""
    fields: list[FieldDescriptor] = field(default_factory=list[FieldDescriptor])
    map_entry: bool = False


@dataclass
class Descriptors:
    messages: list[TypeDescriptor] = field(default_factory=list[TypeDescriptor])
    enums: list[TypeDescriptor] = field(default_factory=list[TypeDescriptor])
    reply_type: str = ""
    has_secrets: bool = False
