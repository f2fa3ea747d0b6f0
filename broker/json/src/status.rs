//! Problems, explanations and suggested commands.

use std::collections::BTreeMap;

use qwerq_proto::report_text::sentence;
use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;

/// The health of the broker and of the queues that the token may view.
#[derive(Debug, Serialize, ToSchema)]
pub struct Status {
    /// The problems, most severe first.
    pub troubles: Vec<Trouble>,
    /// Findings that may be intended, such as gaps in a stream. They do not count as problems.
    pub notes: Vec<Trouble>,
    /// The total number of problems. It is 0 if everything is healthy.
    pub total: u64,
    /// How many queues and streams were checked.
    pub queues: u64,
    /// How many of them have a problem.
    pub troubled_queues: u64,
    /// The broker's time.
    #[schema(format = DateTime)]
    pub at: String,
    /// Free space on the disk of the data directory.
    pub disk_free_bytes: u64,
    /// The broker's memory use, or null if the broker does not report it.
    pub memory: Option<Memory>,
    /// A short summary of the cluster, or null for a standalone broker.
    pub cluster: Option<String>,
    /// When the broker's certificate expires.
    #[schema(format = DateTime)]
    pub certificate_until: Option<String>,
    /// When the last backup was made.
    #[schema(format = DateTime)]
    pub last_backup: Option<String>,
    /// The format of the stored data.
    #[schema(value_type = u32)]
    pub data_format: Option<u32>,
    /// The oldest release that reads this format.
    #[schema(value_type = String)]
    pub oldest_release: Option<String>,
}

/// The broker's memory use, compared with its limit.
#[derive(Debug, Serialize, ToSchema)]
pub struct Memory {
    /// Anonymous memory, without the file cache.
    pub used_bytes: u64,
    /// The memory limit, or null if there is none.
    pub limit_bytes: Option<u64>,
    /// Up to three queues that hold the most memory, largest first.
    pub queues: Vec<QueueMemory>,
}

/// The memory that one queue holds.
#[derive(Debug, Serialize, ToSchema)]
pub struct QueueMemory {
    /// The name of the queue.
    pub queue: String,
    /// An estimate of its memory.
    pub bytes: u64,
}

impl From<wire::StatusResponse> for Status {
    fn from(status: wire::StatusResponse) -> Status {
        let queue_memory = |wire::QueueMemory { queue, bytes }| QueueMemory { queue, bytes };
        let memory = (status.memory_used_bytes > 0).then(|| Memory {
            used_bytes: status.memory_used_bytes,
            limit_bytes: Some(status.memory_limit_bytes).filter(|limit| *limit > 0),
            queues: status.memory_queues.into_iter().map(queue_memory).collect(),
        });

        let trouble = |trouble: wire::Trouble| Trouble {
            text: sentence(&trouble),
            kind: trouble.kind,
            severity: trouble.severity,
            queue: non_empty(trouble.queue),
            group: non_empty(trouble.group),
            since: trouble.since_ms.map(format_ms),
            age_ms: trouble.since_ms.map(|since| status.at_ms.saturating_sub(since)),
            remedies: trouble.remedies.into_iter().map(Remedy::from).collect(),
            details: trouble.details.into_iter().collect(),
        };
        Status {
            troubles: status.troubles.into_iter().map(trouble).collect(),
            notes: status.notes.into_iter().map(trouble).collect(),
            total: status.total,
            queues: status.queues,
            troubled_queues: status.troubled_queues,
            at: format_ms(status.at_ms),
            disk_free_bytes: status.disk_free_bytes,
            memory,
            cluster: non_empty(status.cluster),
            certificate_until: status.certificate_until_ms.map(format_ms),
            last_backup: status.last_backup_ms.map(format_ms),
            data_format: (status.data_format != 0).then_some(status.data_format),
            oldest_release: non_empty(status.oldest_release),
        }
    }
}

/// A problem that needs attention.
#[derive(Debug, Serialize, ToSchema)]
pub struct Trouble {
    /// The stable name of its kind.
    #[schema(example = "stuck-keys")]
    pub kind: String,
    /// `bad` or `warn`, or `note` for an entry of `notes`.
    pub severity: String,
    /// The affected queue, or null for a problem of the whole broker.
    pub queue: Option<String>,
    /// The consumer group.
    pub group: Option<String>,
    /// When the problem began, or null if that is unknown.
    #[schema(format = DateTime)]
    pub since: Option<String>,
    /// How long it has lasted.
    pub age_ms: Option<u64>,
    /// A human-readable description of the problem and its cause.
    pub text: String,
    /// Suggested remedies, the most likely first.
    pub remedies: Vec<Remedy>,
    /// Machine-readable details, such as `client`, `field`, `key`, `seq` and `error`.
    pub details: BTreeMap<String, String>,
}

/// A command that may fix a problem.
#[derive(Debug, Serialize, ToSchema)]
pub struct Remedy {
    /// The stable name of the action.
    #[schema(example = "message-reject")]
    pub action: String,
    /// A short label for a button.
    pub label: String,
    /// The command line, quoted for a POSIX shell.
    pub command: String,
    /// The command's arguments, by name.
    pub arguments: BTreeMap<String, String>,
}

impl From<wire::Remedy> for Remedy {
    fn from(wire::Remedy { action, label, command, arguments }: wire::Remedy) -> Remedy {
        Remedy { action, label, command, arguments: arguments.into_iter().collect() }
    }
}

/// Why a message, an ordering key or a group is waiting.
#[derive(Debug, Serialize, ToSchema)]
pub struct Explanation {
    /// The consumer group.
    pub group: Option<String>,
    /// `leased`, `backing-off`, `key-blocked`, `no-consumer`, ...
    #[schema(example = "no-consumer")]
    pub cause: String,
    /// A human-readable description of the cause.
    pub text: String,
    /// Machine-readable details.
    pub details: BTreeMap<String, String>,
    /// The suggested remedy, or null if no action is needed.
    pub next: Option<Remedy>,
}

impl From<wire::Explanation> for Explanation {
    fn from(
        wire::Explanation { group, cause, text, details, next }: wire::Explanation,
    ) -> Explanation {
        Explanation {
            group: non_empty(group),
            cause,
            text,
            details: details.into_iter().collect(),
            next: next.map(Remedy::from),
        }
    }
}
