//! The opcode table. Each row declares an opcode and, for a request, its reply and properties.
//!
//! Macros expand the table. `opcode/mod.rs` generates [`Opcode`](super::Opcode), `op.rs` a type per
//! request, and the broker's `session/request.rs` the decoding, permission checks and audit names.
//! `cargo xtask bless` writes docs/reference/protocol.md and the opcodes of the other clients.
//!
//! A row is `Variant = number, "NAME", sender, Message -> Reply { facts };`. `Message` is a type of
//! wire.proto, and `Reply` is another row. A number is never reused, and 0xd7 is retired. The
//! facts of a request stand in this order:
//!
//! | fact | meaning |
//! |---|---|
//! | `repeat` | when a client may send it again after a lost connection: `always`, or another function of `op.rs`; without it never |
//! | `id` | when it must carry a request id, in the same form |
//! | `needs` | what the token must allow: a variant of the broker's `Need`. `Monitor` and `Check` are only for replies without data from messages. A reply with such data must pass through a `Screen` |
//! | `queue` | the field that names the queue; without it the request is about no queue |
//! | `also` | a function of the broker's `session/request.rs` for a permission or an audit name that depends on other fields |
//! | `audit` | the action in the audit trail; without it the trail records only a missing permission, under the name of the opcode |
//! | `large` | operations only: the reply may be large, so the request waits until there is memory for it |

/// Passes the table to the macro `$reader`. It is for the crates of this workspace, and may change
/// in any version.
#[doc(hidden)]
#[macro_export]
macro_rules! opcode_table {
    ($reader:ident) => {
        $reader! {
            // Each of these has its own handler in the broker's `net/requests.rs`. CLUSTER_CHANGE
            // has an audit name for each kind of change.
            requests {
                Publish = 0x01, "PUBLISH", client, Publish -> PublishAck { needs: Right(Publish), queue: queue, also: with_attachments };
                Consume = 0x03, "CONSUME", client, Consume -> ConsumeAck { needs: Right(Consume), queue: queue, also: subscription };
                Ack = 0x05, "ACK", client, Settle -> Settled { needs: Nothing };
                Nack = 0x06, "NACK", client, Settle -> Settled { needs: Nothing };
                ExtendVisibility = 0x08, "EXTEND_VISIBILITY", client, Settle -> ExtendVisibilityAck { needs: Nothing };
                Progress = 0xd4, "PROGRESS", client, Progress -> Settled { needs: Nothing };
                Heartbeat = 0x0a, "HEARTBEAT", both, Heartbeat { needs: Nothing };
                Unsubscribe = 0x0b, "UNSUBSCRIBE", client, Unsubscribe -> SubscriptionEnded { needs: Nothing };
                SchemaRegister = 0x10, "SCHEMA_REGISTER", client, SchemaRegister -> SchemaResponse
                    { repeat: always, needs: Right(Contract), queue: queue, also: dry_run, audit: "contract.register" };
                Call = 0x20, "CALL", both, Call -> CallResponse { id: always, needs: Right(Call), queue: queue };
                CallResponse = 0x21, "CALL_RESPONSE", both, CallResponse { needs: Nothing };
                Hello = 0x40, "HELLO", client, Hello -> HelloAck { needs: Nothing };
                Credit = 0x58, "CREDIT", client, Credit { needs: Nothing };
                Release = 0x59, "RELEASE", client, Settle -> Settled { needs: Nothing };
                Reject = 0x5a, "REJECT", client, Settle -> Settled { needs: Nothing };
                Fetch = 0x5b, "FETCH", client, Fetch -> Fetched { id: if_waiting, needs: Right(Consume), queue: queue, also: fetching };
                Cancel = 0x5d, "CANCEL", client, Cancel { needs: Nothing };
                SchemaActivate = 0x70, "SCHEMA_ACTIVATE", client, SchemaSelect -> SchemaResponse
                    { repeat: always, needs: Right(Contract), queue: queue, audit: "contract.activate" };
                QueueCopy = 0x77, "QUEUE_COPY", client, QueueCopy -> Done
                    { repeat: always, needs: Right(Manage), queue: name, also: copying, audit: "queue.copy" };
                Define = 0x55, "DEFINE", client, Define -> Defined { needs: Seen(Check) };
                ClusterStatus = 0x78, "CLUSTER_STATUS", client, ClusterStatus -> ClusterStatusResponse { repeat: always, needs: Nothing };
                ClusterChange = 0x7a, "CLUSTER_CHANGE", client, ClusterChange -> Done
                    { repeat: always, id: always, needs: Right(Admin), also: kind_of_change };
                Status = 0xb8, "STATUS", client, Status -> StatusResponse { repeat: always, needs: Seen(Monitor), queue: queue };
            }
            // These requests are passed to the shard unchanged. Most new requests belong here.
            operations {
                SchemaGet = 0x11, "SCHEMA_GET", client, SchemaGet -> SchemaResponse
                    { repeat: always, needs: Any, queue: queue, large: true };
                SchemaList = 0x30, "SCHEMA_LIST", client, SchemaList -> SchemaListResponse
                    { repeat: always, needs: Known, queue: queue, large: true };
                QueueList = 0x32, "QUEUE_LIST", client, QueueList -> QueueListResponse
                    { repeat: always, needs: Seen(Monitor), large: true };
                Seek = 0x50, "SEEK", client, GroupRequest -> Done
                    { repeat: always, needs: Right(Manage), queue: queue, also: group_claim, audit: "group.seek" };
                CommitOffset = 0x51, "COMMIT_OFFSET", client, CommitOffset -> Done
                    { repeat: always, needs: Right(Consume), queue: queue, also: committing };
                GroupPreview = 0x52, "GROUP_PREVIEW", client, GroupRequest -> Done
                    { repeat: always, needs: Right(Manage), queue: queue, also: group_claim };
                ChangePreview = 0x53, "CHANGE_PREVIEW", client, ChangePreview -> ChangeEffect
                    { repeat: always, needs: Right(Check), queue: queue };
                QueueCreate = 0x60, "QUEUE_CREATE", client, QueueCreate -> QueueInfoResponse
                    { repeat: always, needs: Right(Manage), queue: name, also: creating, audit: "queue.create" };
                QueueUpdate = 0x61, "QUEUE_UPDATE", client, QueueUpdate -> QueueInfoResponse
                    { repeat: always, needs: Right(Manage), queue: name, also: updating, audit: "queue.update" };
                QueueDelete = 0x62, "QUEUE_DELETE", client, QueueName -> Done { needs: Right(Manage), queue: name, audit: "queue.delete" };
                QueueInfo = 0x63, "QUEUE_INFO", client, QueueName -> QueueInfoResponse
                    { repeat: always, needs: Right(Monitor), queue: name };
                QueuePurge = 0x65, "QUEUE_PURGE", client, QueuePurge -> QueuePurged
                    { needs: Right(Manage), queue: name, audit: "queue.purge" };
                MessagesPurge = 0xe8, "MESSAGES_PURGE", client, MessagesPurge -> MessagesPurged
                    { needs: Right(Manage), queue: queue, audit: "messages.purge" };
                GroupCreate = 0x67, "GROUP_CREATE", client, GroupRequest -> Done
                    { needs: Right(Manage), queue: queue, also: group_claim, audit: "group.create" };
                Control = 0x90, "CONTROL", client, Control -> Controlled
                    { repeat: unless_creating, needs: Right(Manage), queue: queue, also: kind_of_control };
                ControlsGet = 0x92, "CONTROLS_GET", client, QueueName -> Controls
                    { repeat: always, needs: Right(Monitor), queue: name, large: true };
                LaneList = 0x94, "LANE_LIST", client, LaneList -> Lanes { repeat: always, id: always, needs: Right(Look), queue: queue };
                GroupDelete = 0x68, "GROUP_DELETE", client, GroupRequest -> Done
                    { needs: Right(Manage), queue: queue, also: group_claim, audit: "group.delete" };
                Peek = 0x69, "PEEK", client, Peek -> Fetched { repeat: always, needs: Right(Look), queue: queue, large: true };
                CancelDelayed = 0xa0, "CANCEL_DELAYED", client, CancelDelayed -> DelayedCancelled
                    { repeat: unless_naming_a_message, id: always, needs: Right(Publish), queue: queue };
                SetRelease = 0xa6, "SET_RELEASE", client, SetRelease -> SetReleased
                    { needs: Right(Manage), queue: queue, audit: "message.release" };
                PeekDelayed = 0xa2, "PEEK_DELAYED", client, PeekDelayed -> StoredPage
                    { repeat: always, needs: Right(Look), queue: queue, large: true };
                Dump = 0xa4, "DUMP", client, Dump -> StoredPage { repeat: always, needs: Right(Look), queue: queue, large: true };
                Explain = 0x6a, "EXPLAIN", client, Explain -> Explained { repeat: always, id: always, needs: Right(Look), queue: queue };
                History = 0xba, "HISTORY", client, History -> HistoryResponse
                    { repeat: always, needs: Seen(Monitor), queue: queue, also: single_queue_claim, large: true };
                RefusalsGet = 0xbc, "REFUSALS_GET", client, QueueName -> Refusals
                    { repeat: always, needs: Right(Look), queue: name, large: true };
                MessageList = 0xc0, "MESSAGE_LIST", client, MessageList -> MessageStates
                    { repeat: always, needs: Right(Look), queue: queue, large: true };
                MessageGet = 0xc2, "MESSAGE_GET", client, MessageName -> MessageInfo
                    { repeat: always, needs: Right(Look), queue: queue, large: true };
                MessageRetry = 0xc4, "MESSAGE_RETRY", client, MessageName -> Done
                    { needs: Right(Manage), queue: queue, also: message_claim, audit: "message.retry" };
                MessageReject = 0xc5, "MESSAGE_REJECT", client, MessageName -> Done
                    { needs: Right(Manage), queue: queue, also: message_claim, audit: "message.reject" };
                MessageDrop = 0xc6, "MESSAGE_DROP", client, MessageName -> Done
                    { needs: Right(Manage), queue: queue, also: message_claim, audit: "message.drop" };
                RetryingByError = 0xca, "RETRYING_BY_ERROR", client, RetryingMessages -> RetryingKinds
                    { repeat: always, id: always, needs: Right(Look), queue: queue };
                MessagesRetry = 0xcc, "MESSAGES_RETRY", client, RetryingMessages -> MessagesRetried
                    { id: always, needs: Right(Manage), queue: queue, also: retrying_claim, audit: "messages.retry" };
                DelayedRun = 0xce, "DELAYED_RUN", client, CancelDelayed -> Done
                    { id: always, needs: Right(Manage), queue: queue, audit: "message.run" };
                Find = 0xd0, "FIND", client, Find -> Found { repeat: always, id: always, needs: Right(Look), queue: queue };
                MessageStatus = 0xd2, "MESSAGE_STATUS", client, MessageStatus -> MessageStatusResponse
                    { repeat: always, id: always, needs: Outcome, queue: queue };
                RecordList = 0xd5, "RECORD_LIST", client, RecordList -> Records
                    { repeat: always, needs: Right(Look), queue: queue, large: true };
                RecordsPurge = 0xd8, "RECORDS_PURGE", client, QueuePurge -> QueuePurged
                    { needs: Right(Manage), queue: name, audit: "records.purge" };
                DeadLettersByError = 0xc8, "DEAD_LETTERS_BY_ERROR", client, DeadLetters -> DeadLetterKinds
                    { repeat: always, needs: Right(Look), queue: queue, large: true };
                DeadLetters = 0x6c, "DEAD_LETTERS", client, DeadLetters -> Fetched
                    { repeat: always, needs: Right(Look), queue: queue, large: true };
                Redrive = 0x6d, "REDRIVE", client, Redrive -> Redriven { needs: Right(Manage), also: redrive, audit: "dlq.redrive" };
                DeadLettersPurge = 0x6f, "DEAD_LETTERS_PURGE", client, DeadLetters -> QueuePurged
                    { needs: Right(Manage), queue: queue, audit: "dlq.purge" };
                SchemaRetire = 0x71, "SCHEMA_RETIRE", client, SchemaSelect -> SchemaResponse
                    { repeat: always, needs: Right(Contract), queue: queue, audit: "contract.retire" };
                SchemaDelete = 0x72, "SCHEMA_DELETE", client, QueueName -> Done
                    { needs: Right(Contract), queue: name, audit: "contract.delete" };
                SchemaClients = 0x73, "SCHEMA_CLIENTS", client, QueueName -> SchemaClientsResponse
                    { repeat: always, needs: Right(Check), queue: name };
                ClientList = 0xec, "CLIENT_LIST", client, ClientList -> ClientListResponse
                    { repeat: always, needs: Seen(Check), queue: queue, also: single_queue_claim, large: true };
                SchemaCounts = 0xda, "SCHEMA_COUNTS", client, QueueName -> SchemaCountsResponse
                    { repeat: always, id: always, needs: Right(Check), queue: name };
                ScheduleCreate = 0xa8, "SCHEDULE_CREATE", client, ScheduleSet -> ScheduleInfoResponse
                    { repeat: always, needs: Right(Manage), queue: queue, also: publishing, audit: "schedule.create" };
                ScheduleUpdate = 0xa9, "SCHEDULE_UPDATE", client, ScheduleSet -> ScheduleInfoResponse
                    { repeat: always, needs: Right(Manage), queue: queue, also: publishing, audit: "schedule.update" };
                SchedulePause = 0xaa, "SCHEDULE_PAUSE", client, ScheduleName -> ScheduleInfoResponse
                    { repeat: always, needs: Right(Manage), queue: queue, also: publishing, audit: "schedule.pause" };
                ScheduleResume = 0xab, "SCHEDULE_RESUME", client, ScheduleName -> ScheduleInfoResponse
                    { repeat: always, needs: Right(Manage), queue: queue, also: publishing, audit: "schedule.resume" };
                ScheduleRun = 0xac, "SCHEDULE_RUN", client, ScheduleName -> ScheduleInfoResponse
                    { needs: Right(Manage), queue: queue, also: publishing, audit: "schedule.run" };
                ScheduleDelete = 0xad, "SCHEDULE_DELETE", client, ScheduleName -> Done
                    { needs: Right(Manage), queue: queue, also: publishing, audit: "schedule.delete" };
                ScheduleInfo = 0xae, "SCHEDULE_INFO", client, ScheduleName -> ScheduleInfoResponse
                    { repeat: always, needs: Right(Check), queue: queue, large: true };
                ScheduleList = 0xaf, "SCHEDULE_LIST", client, ScheduleList -> ScheduleListResponse
                    { repeat: always, needs: Seen(Check), queue: queue, also: single_queue_claim, large: true };
                Audit = 0x75, "AUDIT", client, Audit -> AuditRecords { repeat: always, needs: Right(Admin), large: true };
                TokenCreate = 0x80, "TOKEN_CREATE", client, TokenCreate -> Done { needs: Right(Admin), audit: "token.create" };
                TokenRotate = 0x81, "TOKEN_ROTATE", client, TokenRotate -> Done { needs: Right(Admin), audit: "token.rotate" };
                TokenRevoke = 0x82, "TOKEN_REVOKE", client, TokenRevoke -> Done { needs: Right(Admin), audit: "token.revoke" };
                TokenList = 0x83, "TOKEN_LIST", client, TokenList -> TokenListResponse { repeat: always, needs: Right(Admin) };
                Backup = 0x88, "BACKUP", client, Backup -> BackupPart { id: always, needs: Right(Admin), audit: "backup.begin" };
            }
            // Only the broker sends these.
            replies {
                PublishAck = 0x02, "PUBLISH_ACK", broker, PublishAck;
                Message = 0x04, "MESSAGE", broker, Deliver;
                Error = 0x07, "ERROR", broker, Error;
                ExtendVisibilityAck = 0x09, "EXTEND_VISIBILITY_ACK", broker, Settled;
                ConsumeAck = 0x0c, "CONSUME_ACK", broker, ConsumeAck;
                Settled = 0x0d, "SETTLED", broker, Settled;
                Done = 0x0e, "DONE", broker, Done;
                SchemaResponse = 0x12, "SCHEMA_RESPONSE", broker, SchemaResponse;
                SchemaChanged = 0x13, "SCHEMA_CHANGED", broker, SchemaChanged;
                SchemaListResponse = 0x31, "SCHEMA_LIST_RESPONSE", broker, SchemaListResponse;
                QueueListResponse = 0x33, "QUEUE_LIST_RESPONSE", broker, QueueListResponse;
                HelloAck = 0x41, "HELLO_ACK", broker, HelloAck;
                ChangeEffect = 0x54, "CHANGE_EFFECT", broker, ChangeEffect;
                Defined = 0x56, "DEFINED", broker, Defined;
                Recall = 0x57, "RECALL", broker, Recall;
                Fetched = 0x5c, "FETCHED", broker, Fetched;
                SubscriptionEnded = 0x5e, "SUBSCRIPTION_ENDED", broker, SubscriptionEnded;
                GoAway = 0x5f, "GOAWAY", broker, GoAway;
                QueueInfoResponse = 0x64, "QUEUE_INFO_RESPONSE", broker, QueueInfo;
                Controlled = 0x91, "CONTROLLED", broker, Controlled;
                Controls = 0x93, "CONTROLS", broker, Controls;
                Lanes = 0x95, "LANES", broker, Lanes;
                QueuePurged = 0x66, "QUEUE_PURGED", broker, Purged;
                MessagesPurged = 0xe9, "MESSAGES_PURGED", broker, MessagesPurged;
                Explained = 0x6b, "EXPLAINED", broker, Explained;
                DelayedCancelled = 0xa1, "DELAYED_CANCELLED", broker, DelayedCancelled;
                SetReleased = 0xa7, "SET_RELEASED", broker, Parts;
                StoredPage = 0xa3, "STORED_PAGE", broker, StoredPage;
                Redriven = 0x6e, "REDRIVEN", broker, Redriven;
                SchemaClientsResponse = 0x74, "SCHEMA_CLIENTS_RESPONSE", broker, SchemaClients;
                ClientListResponse = 0xed, "CLIENT_LIST_RESPONSE", broker, ClientListResponse;
                SchemaCountsResponse = 0xdb, "SCHEMA_COUNTS_RESPONSE", broker, SchemaCounts;
                ScheduleInfoResponse = 0xb0, "SCHEDULE_INFO_RESPONSE", broker, ScheduleInfo;
                ScheduleListResponse = 0xb1, "SCHEDULE_LIST_RESPONSE", broker, ScheduleListResponse;
                AuditRecords = 0x76, "AUDIT_RECORDS", broker, AuditRecords;
                ClusterStatusResponse = 0x79, "CLUSTER_STATUS_RESPONSE", broker, ClusterStatusResponse;
                TokenListResponse = 0x84, "TOKEN_LIST_RESPONSE", broker, TokenListResponse;
                StatusResponse = 0xb9, "STATUS_RESPONSE", broker, StatusResponse;
                HistoryResponse = 0xbb, "HISTORY_RESPONSE", broker, HistoryResponse;
                Refusals = 0xbd, "REFUSALS", broker, Refusals;
                MessageStates = 0xc1, "MESSAGE_STATES", broker, MessageStates;
                MessageInfo = 0xc3, "MESSAGE_INFO", broker, MessageInfo;
                DeadLetterKinds = 0xc9, "DEAD_LETTER_KINDS", broker, DeadLetterKinds;
                RetryingKinds = 0xcb, "RETRYING_KINDS", broker, RetryingKinds;
                MessagesRetried = 0xcd, "MESSAGES_RETRIED", broker, MessagesRetried;
                Found = 0xd1, "FOUND", broker, Found;
                MessageStatusResponse = 0xd3, "MESSAGE_STATUS_RESPONSE", broker, MessageStatusResponse;
                Records = 0xd6, "RECORDS", broker, Records;
                BackupPart = 0x89, "BACKUP_PART", broker, BackupPart;
            }
        }
    };
}
