//! [`Harm`]: one thing that a deployment would break, and the part of the file that causes it.

use std::time::SystemTime;

use qwerq_codegen::diagnostic::Place;
use qwerq_definition::harm;
use qwerq_proto::wire;
use serde_json::{Value, json};

use crate::commands::apply::wanted;
use crate::commands::contract::now_ms;

/// The part of the file that causes a harm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::commands::apply) enum Origin {
    Contract,
    Setting(Loss),
    /// The removal of a queue or an rpc.
    Queue,
    /// A table that no longer declares its queue, or its contract.
    Table,
    /// The removal of a group.
    Group,
    /// The removal of a paused schedule, beside a new one that would run.
    Pause,
}

/// The kind of setting that removes stored data, or refuses new data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::commands::apply) enum Loss {
    Limits,
    Records,
    Filters,
    /// `group_expiry` deletes a group with its backlog.
    Groups,
    /// The stored messages would fill the queue, or are larger than it accepts.
    Publishes,
    /// Messages wait for longer than `message_ttl`.
    Expiry,
}

impl Loss {
    /// Returns the names of the queue's options that can cause it.
    pub(in crate::commands::apply) fn options(self) -> &'static [&'static str] {
        match self {
            Loss::Limits => &["max_age_ms", "max_messages", "max_bytes", "on_full"],
            Loss::Records => &["keep_finished_ms", "keep_finished_bytes"],
            Loss::Filters => &[],
            Loss::Groups => &["group_expiry_ms"],
            Loss::Publishes => &["on_full", "max_messages", "max_bytes", "max_message_bytes"],
            Loss::Expiry => &["message_ttl_ms"],
        }
    }
}

#[derive(Debug)]
pub(in crate::commands::apply) struct Harm {
    pub(in crate::commands::apply) origin: Origin,
    pub(in crate::commands::apply) queue: String,
    /// The place of its cause in qwerq.toml.
    pub(in crate::commands::apply) place: Place,
    /// Its cause, and what it affects.
    pub(in crate::commands::apply) found: wire::Harm,
}

impl Harm {
    /// Returns a harm of what has left the file, which the broker cannot know.
    pub(super) fn new(origin: Origin, queue: &str, place: &Place, found: wire::Harm) -> Harm {
        Harm { origin, queue: queue.to_owned(), place: place.clone(), found }
    }

    /// Locates a harm from the broker's verdict on a queue.
    pub(in crate::commands::apply) fn of_broker(queue: &wanted::Queue, found: wire::Harm) -> Harm {
        let loss = match found.rule.as_str() {
            harm::LIMIT_RULE => Loss::Limits,
            harm::RECORDS_RULE => Loss::Records,
            harm::FILTER_SKIPS_RULE | harm::STARVES_RULE => Loss::Filters,
            harm::EXPIRY_RULE => Loss::Groups,
            harm::FILLS_RULE | harm::REFUSES_RULE => Loss::Publishes,
            harm::TTL_RULE => Loss::Expiry,
            _ => return Harm::new(Origin::Contract, &queue.name, queue.place_of_contract(), found),
        };
        let place = loss.options().iter().find_map(|name| queue.place_of(name));
        Harm::new(Origin::Setting(loss), &queue.name, place.unwrap_or(&queue.place), found)
    }

    pub(super) fn deletes_messages(&self) -> bool {
        matches!(
            self.origin,
            Origin::Setting(Loss::Limits | Loss::Filters | Loss::Groups | Loss::Expiry)
        )
    }

    /// Whether it is a consequence of this break of the compatibility rule.
    pub(super) fn follows_from(&self, finding: &wire::SchemaFinding) -> bool {
        let is_inside = |outer: &str| {
            self.found
                .path
                .strip_prefix(outer)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        // A changed enum value is misread in each field that has the enum as its type.
        let has_changed_enum = finding.rule.starts_with("enum-")
            && finding.path.rsplit('.').nth(1).is_some_and(|name| {
                self.found
                    .what
                    .split(|c: char| !c.is_alphanumeric() && c != '_')
                    .any(|it| it == name)
            });
        self.origin == Origin::Contract && (is_inside(&finding.path) || has_changed_enum)
    }

    pub(super) fn affects_anything(&self) -> bool {
        let wire::Harm { clients, messages, schedules, .. } = &self.found;
        !(clients.is_empty() && messages.is_empty() && schedules.is_empty())
    }

    /// Adds the clients and the backlog of the queue, or of one of its copies.
    pub(super) fn add_users<'a>(
        &mut self,
        queue: &str,
        clients: impl Iterator<Item = &'a wire::SchemaClient>,
        waiting: u64,
        delayed: u64,
    ) {
        for client in clients {
            harm::add_client(&mut self.found, queue, client);
        }
        if waiting + delayed > 0 {
            harm::add_messages(
                &mut self.found,
                queue,
                wire::SchemaCount { waiting, delayed, ..Default::default() },
            );
        }
    }

    /// Returns the cause, without what it affects.
    pub(in crate::commands::apply) fn summary(&self) -> String {
        harm::summary(&self.found)
    }

    pub(in crate::commands::apply) fn describe(&self) -> String {
        harm::describe(&self.found, &self.queue, now_ms(SystemTime::now()))
    }

    pub(in crate::commands::apply) fn json(&self) -> Value {
        let mut object = json!(qwerq_json::Harm::new(self.found.clone(), &self.queue));
        object["action"] = json!("break");
        object["queue"] = json!(self.queue);
        object["file"] = json!(self.place.file);
        object["line"] = json!(self.place.line_column.map(|at| at.0));
        object
    }
}
