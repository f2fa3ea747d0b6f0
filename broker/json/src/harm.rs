//! What a change of a queue would break, delete or strand.

use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{SchemaClient, non_empty};

/// Something that a change breaks, deletes or strands. The broker refuses the change unless it is
/// forced.
#[derive(Debug, Serialize, ToSchema)]
pub struct Harm {
    /// The stable id of its kind.
    #[schema(example = "limit-deletes")]
    pub rule: String,
    /// The full name of a field or type, or else the name of the queue.
    pub path: String,
    /// What happens.
    pub message: String,
    /// How to avoid it.
    pub help: String,
    /// The location of the field or type in the new contract, as `file:line:column`.
    pub source: Option<String>,
    /// The clients that it breaks, of the queue and of its copies.
    pub clients: Vec<SchemaClient>,
    /// The number of further clients, which are not listed.
    pub further_clients: u64,
    /// The stored messages that it affects.
    pub messages: Vec<HarmedMessages>,
    /// The names of the schedules that it affects.
    pub schedules: Vec<String>,
}

/// The messages of one contract version that a harm affects. The numbers are 0 if they were not
/// counted.
#[derive(Debug, Serialize, ToSchema)]
pub struct HarmedMessages {
    /// The contract version, or 0 for messages without one.
    pub version: u32,
    /// The messages in the queue, including those in flight.
    pub waiting: u64,
    /// The messages that are not due yet.
    pub delayed: u64,
    /// The dead letters.
    pub dead: u64,
    /// The copy of the queue that has them. Absent for the queue itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<String>,
}

impl Harm {
    /// Converts a harm of a change of `queue`.
    #[must_use]
    pub fn new(harm: wire::Harm, queue: &str) -> Harm {
        let messages = |messages: wire::HarmedMessages| {
            let wire::SchemaCount { version, waiting, delayed, dead } =
                messages.count.unwrap_or_default();
            let copy = Some(messages.queue).filter(|name| name != queue);
            HarmedMessages { version, waiting, delayed, dead, copy }
        };
        Harm {
            rule: harm.rule,
            path: harm.path,
            message: harm.what,
            help: harm.instead,
            source: non_empty(harm.source),
            clients: harm.clients.into_iter().map(SchemaClient::from).collect(),
            further_clients: harm.further_clients,
            messages: harm.messages.into_iter().map(messages).collect(),
            schedules: harm.schedules,
        }
    }
}
