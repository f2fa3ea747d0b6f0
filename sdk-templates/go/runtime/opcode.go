// Made from the crate qwerq-proto by `cargo xtask bless`.
//
// Opcodes identify the type of a frame. See docs/reference/protocol.md. Numbers are never reused.

package qwerq

const (
	opPublish               opcode = 0x01
	opPublishAck            opcode = 0x02
	opConsume               opcode = 0x03
	opMessage               opcode = 0x04
	opAck                   opcode = 0x05
	opNack                  opcode = 0x06
	opError                 opcode = 0x07
	opExtendVisibility      opcode = 0x08
	opExtendVisibilityAck   opcode = 0x09
	opHeartbeat             opcode = 0x0a
	opUnsubscribe           opcode = 0x0b
	opConsumeAck            opcode = 0x0c
	opSettled               opcode = 0x0d
	opDone                  opcode = 0x0e
	opSchemaRegister        opcode = 0x10
	opSchemaGet             opcode = 0x11
	opSchemaResponse        opcode = 0x12
	opSchemaChanged         opcode = 0x13
	opCall                  opcode = 0x20
	opCallResponse          opcode = 0x21
	opSchemaList            opcode = 0x30
	opSchemaListResponse    opcode = 0x31
	opQueueList             opcode = 0x32
	opQueueListResponse     opcode = 0x33
	opHello                 opcode = 0x40
	opHelloAck              opcode = 0x41
	opSeek                  opcode = 0x50
	opCommitOffset          opcode = 0x51
	opGroupPreview          opcode = 0x52
	opChangePreview         opcode = 0x53
	opChangeEffect          opcode = 0x54
	opDefine                opcode = 0x55
	opDefined               opcode = 0x56
	opRecall                opcode = 0x57
	opCredit                opcode = 0x58
	opRelease               opcode = 0x59
	opReject                opcode = 0x5a
	opFetch                 opcode = 0x5b
	opFetched               opcode = 0x5c
	opCancel                opcode = 0x5d
	opSubscriptionEnded     opcode = 0x5e
	opGoAway                opcode = 0x5f
	opQueueCreate           opcode = 0x60
	opQueueUpdate           opcode = 0x61
	opQueueDelete           opcode = 0x62
	opQueueInfo             opcode = 0x63
	opQueueInfoResponse     opcode = 0x64
	opQueuePurge            opcode = 0x65
	opQueuePurged           opcode = 0x66
	opGroupCreate           opcode = 0x67
	opGroupDelete           opcode = 0x68
	opPeek                  opcode = 0x69
	opExplain               opcode = 0x6a
	opExplained             opcode = 0x6b
	opDeadLetters           opcode = 0x6c
	opRedrive               opcode = 0x6d
	opRedriven              opcode = 0x6e
	opDeadLettersPurge      opcode = 0x6f
	opSchemaActivate        opcode = 0x70
	opSchemaRetire          opcode = 0x71
	opSchemaDelete          opcode = 0x72
	opSchemaClients         opcode = 0x73
	opSchemaClientsResponse opcode = 0x74
	opAudit                 opcode = 0x75
	opAuditRecords          opcode = 0x76
	opQueueCopy             opcode = 0x77
	opClusterStatus         opcode = 0x78
	opClusterStatusResponse opcode = 0x79
	opClusterChange         opcode = 0x7a
	opTokenCreate           opcode = 0x80
	opTokenRotate           opcode = 0x81
	opTokenRevoke           opcode = 0x82
	opTokenList             opcode = 0x83
	opTokenListResponse     opcode = 0x84
	opBackup                opcode = 0x88
	opBackupPart            opcode = 0x89
	opControl               opcode = 0x90
	opControlled            opcode = 0x91
	opControlsGet           opcode = 0x92
	opControls              opcode = 0x93
	opLaneList              opcode = 0x94
	opLanes                 opcode = 0x95
	opCancelDelayed         opcode = 0xa0
	opDelayedCancelled      opcode = 0xa1
	opPeekDelayed           opcode = 0xa2
	opStoredPage            opcode = 0xa3
	opDump                  opcode = 0xa4
	opSetRelease            opcode = 0xa6
	opSetReleased           opcode = 0xa7
	opScheduleCreate        opcode = 0xa8
	opScheduleUpdate        opcode = 0xa9
	opSchedulePause         opcode = 0xaa
	opScheduleResume        opcode = 0xab
	opScheduleRun           opcode = 0xac
	opScheduleDelete        opcode = 0xad
	opScheduleInfo          opcode = 0xae
	opScheduleList          opcode = 0xaf
	opScheduleInfoResponse  opcode = 0xb0
	opScheduleListResponse  opcode = 0xb1
	opStatus                opcode = 0xb8
	opStatusResponse        opcode = 0xb9
	opHistory               opcode = 0xba
	opHistoryResponse       opcode = 0xbb
	opRefusalsGet           opcode = 0xbc
	opRefusals              opcode = 0xbd
	opMessageList           opcode = 0xc0
	opMessageStates         opcode = 0xc1
	opMessageGet            opcode = 0xc2
	opMessageInfo           opcode = 0xc3
	opMessageRetry          opcode = 0xc4
	opMessageReject         opcode = 0xc5
	opMessageDrop           opcode = 0xc6
	opDeadLettersByError    opcode = 0xc8
	opDeadLetterKinds       opcode = 0xc9
	opRetryingByError       opcode = 0xca
	opRetryingKinds         opcode = 0xcb
	opMessagesRetry         opcode = 0xcc
	opMessagesRetried       opcode = 0xcd
	opDelayedRun            opcode = 0xce
	opFind                  opcode = 0xd0
	opFound                 opcode = 0xd1
	opMessageStatus         opcode = 0xd2
	opMessageStatusResponse opcode = 0xd3
	opProgress              opcode = 0xd4
	opRecordList            opcode = 0xd5
	opRecords               opcode = 0xd6
	opRecordsPurge          opcode = 0xd8
	opSchemaCounts          opcode = 0xda
	opSchemaCountsResponse  opcode = 0xdb
	opMessagesPurge         opcode = 0xe8
	opMessagesPurged        opcode = 0xe9
	opClientList            opcode = 0xec
	opClientListResponse    opcode = 0xed
)

var opcodeNames = map[opcode]string{
	opPublish:               "PUBLISH",
	opPublishAck:            "PUBLISH_ACK",
	opConsume:               "CONSUME",
	opMessage:               "MESSAGE",
	opAck:                   "ACK",
	opNack:                  "NACK",
	opError:                 "ERROR",
	opExtendVisibility:      "EXTEND_VISIBILITY",
	opExtendVisibilityAck:   "EXTEND_VISIBILITY_ACK",
	opHeartbeat:             "HEARTBEAT",
	opUnsubscribe:           "UNSUBSCRIBE",
	opConsumeAck:            "CONSUME_ACK",
	opSettled:               "SETTLED",
	opDone:                  "DONE",
	opSchemaRegister:        "SCHEMA_REGISTER",
	opSchemaGet:             "SCHEMA_GET",
	opSchemaResponse:        "SCHEMA_RESPONSE",
	opSchemaChanged:         "SCHEMA_CHANGED",
	opCall:                  "CALL",
	opCallResponse:          "CALL_RESPONSE",
	opSchemaList:            "SCHEMA_LIST",
	opSchemaListResponse:    "SCHEMA_LIST_RESPONSE",
	opQueueList:             "QUEUE_LIST",
	opQueueListResponse:     "QUEUE_LIST_RESPONSE",
	opHello:                 "HELLO",
	opHelloAck:              "HELLO_ACK",
	opSeek:                  "SEEK",
	opCommitOffset:          "COMMIT_OFFSET",
	opGroupPreview:          "GROUP_PREVIEW",
	opChangePreview:         "CHANGE_PREVIEW",
	opChangeEffect:          "CHANGE_EFFECT",
	opDefine:                "DEFINE",
	opDefined:               "DEFINED",
	opRecall:                "RECALL",
	opCredit:                "CREDIT",
	opRelease:               "RELEASE",
	opReject:                "REJECT",
	opFetch:                 "FETCH",
	opFetched:               "FETCHED",
	opCancel:                "CANCEL",
	opSubscriptionEnded:     "SUBSCRIPTION_ENDED",
	opGoAway:                "GOAWAY",
	opQueueCreate:           "QUEUE_CREATE",
	opQueueUpdate:           "QUEUE_UPDATE",
	opQueueDelete:           "QUEUE_DELETE",
	opQueueInfo:             "QUEUE_INFO",
	opQueueInfoResponse:     "QUEUE_INFO_RESPONSE",
	opQueuePurge:            "QUEUE_PURGE",
	opQueuePurged:           "QUEUE_PURGED",
	opGroupCreate:           "GROUP_CREATE",
	opGroupDelete:           "GROUP_DELETE",
	opPeek:                  "PEEK",
	opExplain:               "EXPLAIN",
	opExplained:             "EXPLAINED",
	opDeadLetters:           "DEAD_LETTERS",
	opRedrive:               "REDRIVE",
	opRedriven:              "REDRIVEN",
	opDeadLettersPurge:      "DEAD_LETTERS_PURGE",
	opSchemaActivate:        "SCHEMA_ACTIVATE",
	opSchemaRetire:          "SCHEMA_RETIRE",
	opSchemaDelete:          "SCHEMA_DELETE",
	opSchemaClients:         "SCHEMA_CLIENTS",
	opSchemaClientsResponse: "SCHEMA_CLIENTS_RESPONSE",
	opAudit:                 "AUDIT",
	opAuditRecords:          "AUDIT_RECORDS",
	opQueueCopy:             "QUEUE_COPY",
	opClusterStatus:         "CLUSTER_STATUS",
	opClusterStatusResponse: "CLUSTER_STATUS_RESPONSE",
	opClusterChange:         "CLUSTER_CHANGE",
	opTokenCreate:           "TOKEN_CREATE",
	opTokenRotate:           "TOKEN_ROTATE",
	opTokenRevoke:           "TOKEN_REVOKE",
	opTokenList:             "TOKEN_LIST",
	opTokenListResponse:     "TOKEN_LIST_RESPONSE",
	opBackup:                "BACKUP",
	opBackupPart:            "BACKUP_PART",
	opControl:               "CONTROL",
	opControlled:            "CONTROLLED",
	opControlsGet:           "CONTROLS_GET",
	opControls:              "CONTROLS",
	opLaneList:              "LANE_LIST",
	opLanes:                 "LANES",
	opCancelDelayed:         "CANCEL_DELAYED",
	opDelayedCancelled:      "DELAYED_CANCELLED",
	opPeekDelayed:           "PEEK_DELAYED",
	opStoredPage:            "STORED_PAGE",
	opDump:                  "DUMP",
	opSetRelease:            "SET_RELEASE",
	opSetReleased:           "SET_RELEASED",
	opScheduleCreate:        "SCHEDULE_CREATE",
	opScheduleUpdate:        "SCHEDULE_UPDATE",
	opSchedulePause:         "SCHEDULE_PAUSE",
	opScheduleResume:        "SCHEDULE_RESUME",
	opScheduleRun:           "SCHEDULE_RUN",
	opScheduleDelete:        "SCHEDULE_DELETE",
	opScheduleInfo:          "SCHEDULE_INFO",
	opScheduleList:          "SCHEDULE_LIST",
	opScheduleInfoResponse:  "SCHEDULE_INFO_RESPONSE",
	opScheduleListResponse:  "SCHEDULE_LIST_RESPONSE",
	opStatus:                "STATUS",
	opStatusResponse:        "STATUS_RESPONSE",
	opHistory:               "HISTORY",
	opHistoryResponse:       "HISTORY_RESPONSE",
	opRefusalsGet:           "REFUSALS_GET",
	opRefusals:              "REFUSALS",
	opMessageList:           "MESSAGE_LIST",
	opMessageStates:         "MESSAGE_STATES",
	opMessageGet:            "MESSAGE_GET",
	opMessageInfo:           "MESSAGE_INFO",
	opMessageRetry:          "MESSAGE_RETRY",
	opMessageReject:         "MESSAGE_REJECT",
	opMessageDrop:           "MESSAGE_DROP",
	opDeadLettersByError:    "DEAD_LETTERS_BY_ERROR",
	opDeadLetterKinds:       "DEAD_LETTER_KINDS",
	opRetryingByError:       "RETRYING_BY_ERROR",
	opRetryingKinds:         "RETRYING_KINDS",
	opMessagesRetry:         "MESSAGES_RETRY",
	opMessagesRetried:       "MESSAGES_RETRIED",
	opDelayedRun:            "DELAYED_RUN",
	opFind:                  "FIND",
	opFound:                 "FOUND",
	opMessageStatus:         "MESSAGE_STATUS",
	opMessageStatusResponse: "MESSAGE_STATUS_RESPONSE",
	opProgress:              "PROGRESS",
	opRecordList:            "RECORD_LIST",
	opRecords:               "RECORDS",
	opRecordsPurge:          "RECORDS_PURGE",
	opSchemaCounts:          "SCHEMA_COUNTS",
	opSchemaCountsResponse:  "SCHEMA_COUNTS_RESPONSE",
	opMessagesPurge:         "MESSAGES_PURGE",
	opMessagesPurged:        "MESSAGES_PURGED",
	opClientList:            "CLIENT_LIST",
	opClientListResponse:    "CLIENT_LIST_RESPONSE",
}
