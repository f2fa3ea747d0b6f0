//! One thing that a deployment would break, with the clients and messages that it affects.

use std::collections::BTreeMap;
use std::time::SystemTime;

use qwerq_codegen::diagnostic::Place;
use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::{Difference, MISREAD_RULE, REQUIRED_FIELD_RULE, ago};
use qwerq_proto::{printable, wire};
use serde_json::{Value, json};

use crate::commands::apply::plan::Loss;
use crate::commands::apply::wanted;
use crate::commands::contract::now_ms;

/// The maximum number of clients in the text of one harm. JSON lists them all.
const CLIENTS_MAX: usize = 10;

/// Why something breaks, and how to avoid it.
#[derive(Debug, Clone)]
pub(super) struct Cause {
    pub(super) rule: String,
    /// The full name of a field or type, or the queue of an rpc.
    pub(super) path: String,
    pub(super) what: String,
    pub(super) instead: String,
}

impl Cause {
    /// A value that its reader would get wrong.
    pub(super) fn misread(difference: &Difference, instead: &str) -> Cause {
        let Difference { path, written, read, .. } = difference;
        let written =
            if written.is_empty() { "nothing".to_owned() } else { format!("`{written}`") };
        Cause {
            rule: MISREAD_RULE.to_owned(),
            path: path.clone(),
            what: format!("{written} would be read as `{read}`"),
            instead: instead.to_owned(),
        }
    }

    /// A new field that the model requires. `reason` has the form `PROBLEM; REMEDY`.
    pub(super) fn required(path: &str, reason: &str) -> Cause {
        let (problem, remedy) = reason.split_once("; ").unwrap_or((reason, ""));
        Cause {
            rule: REQUIRED_FIELD_RULE.to_owned(),
            path: path.to_owned(),
            what: format!("the model requires this new field, but {problem}"),
            instead: remedy.to_owned(),
        }
    }
}

/// The part of the file that causes a harm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::commands::apply) enum Origin {
    Contract,
    Setting(Loss),
    /// The removal of a queue or an rpc.
    Queue,
    /// The removal of a group.
    Group,
    /// The removal of what another file may have declared.
    OtherFile,
    /// A running schedule of a file that this one only resembles. `--force` does not accept it,
    /// because it cannot tell whether to delete that schedule or to keep it.
    SimilarFile,
    /// The removal of a paused schedule, beside a new one that would run.
    Pause,
}

#[derive(Debug)]
pub(in crate::commands::apply) struct Harm {
    pub(in crate::commands::apply) origin: Origin,
    pub(in crate::commands::apply) queue: String,
    pub(in crate::commands::apply) rule: String,
    pub(in crate::commands::apply) path: String,
    what: String,
    instead: String,
    /// The queue's place in qwerq.toml.
    pub(in crate::commands::apply) place: Place,
    /// The place in a .proto file as `FILE:LINE:COLUMN`, or an empty string.
    pub(in crate::commands::apply) source: String,
    pub(super) clients: Vec<wire::SchemaClient>,
    pub(super) messages: Vec<wire::SchemaCount>,
    pub(in crate::commands::apply) schedules: Vec<String>,
    /// The same harm in the copies of the queue.
    pub(super) copies: Vec<Harm>,
}

/// The harms of one queue's new contract.
pub(super) struct Harms<'a> {
    queue: &'a str,
    place: &'a Place,
    candidate: &'a Contract,
    /// By path and rule.
    found: BTreeMap<(String, String), Harm>,
}

impl<'a> Harms<'a> {
    pub(super) fn new(queue: &'a str, place: &'a Place, candidate: &'a Contract) -> Harms<'a> {
        Harms { queue, place, candidate, found: BTreeMap::new() }
    }

    /// Returns the harm with this cause, to which the caller adds what it affects.
    pub(super) fn with(&mut self, cause: &Cause) -> &mut Harm {
        self.found.entry((cause.path.clone(), cause.rule.clone())).or_insert_with(|| {
            // A removed field has no place, but its message has.
            let parent = cause.path.rsplit_once('.').map_or("", |(parent, _)| parent);
            let mut source = self.candidate.place_of(&cause.path);
            if source.is_empty() {
                source = self.candidate.place_of(parent);
            }
            Harm { source, ..Harm::new(self.queue, self.place, cause.clone()) }
        })
    }

    /// Starts the harms of one of the queue's copies, which [`Harms::add_copy`] takes back.
    pub(super) fn for_copy<'b>(&self, name: &'b str) -> Harms<'b>
    where
        'a: 'b,
    {
        Harms::new(name, self.place, self.candidate)
    }

    pub(super) fn add_copy(&mut self, copy: Harms<'_>) {
        for harm in copy.found.into_values() {
            let [rule, path, what, instead] =
                [&harm.rule, &harm.path, &harm.what, &harm.instead].map(String::clone);
            self.with(&Cause { rule, path, what, instead }).copies.push(harm);
        }
    }

    pub(super) fn into_list(self) -> Vec<Harm> {
        self.found.into_values().collect()
    }
}

impl Harm {
    pub(super) fn new(queue: &str, place: &Place, cause: Cause) -> Harm {
        let Cause { rule, path, what, instead } = cause;
        Harm {
            origin: Origin::Contract,
            queue: queue.to_owned(),
            rule,
            path,
            what,
            instead,
            place: place.clone(),
            source: String::new(),
            clients: Vec::new(),
            messages: Vec::new(),
            schedules: Vec::new(),
            copies: Vec::new(),
        }
    }

    /// A setting that deletes stored data, or refuses new data. `what` counts the stored data.
    pub(super) fn of_loss(queue: &wanted::Queue, loss: Loss, what: &str) -> Harm {
        let (rule, instead) = match loss {
            Loss::Limits => ("limit-deletes", "check the value, or lower it when less is stored"),
            Loss::Records => ("records-erased", "check the value, or purge the records first"),
            Loss::Filters => ("filter-skips", "check the filter, or let the group catch up first"),
            Loss::Groups => ("group-expires", "check the value, or start the group's consumers"),
            Loss::Publishes => (
                "stream-fills",
                "let the groups catch up, delete those that nobody reads, raise the limit, or keep \
                 `on_full = \"drop-oldest\"`",
            ),
        };
        let cause = Cause {
            rule: rule.to_owned(),
            path: queue.name.clone(),
            what: what.to_owned(),
            instead: instead.to_owned(),
        };
        let place = loss.options().iter().find_map(|name| queue.place_of(name));
        let harm = Harm::new(&queue.name, place.unwrap_or(&queue.place), cause);
        Harm { origin: Origin::Setting(loss), ..harm }
    }

    pub(super) fn deletes_messages(&self) -> bool {
        matches!(self.origin, Origin::Setting(Loss::Limits | Loss::Filters | Loss::Groups))
    }

    /// Whether it is a consequence of this break of the compatibility rule.
    pub(super) fn follows_from(&self, finding: &wire::SchemaFinding) -> bool {
        let is_inside = |outer: &str| {
            self.path
                .strip_prefix(outer)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        // A changed enum value is misread in each field that has the enum as its type.
        let has_changed_enum = finding.rule.starts_with("enum-")
            && finding.path.rsplit('.').nth(1).is_some_and(|name| {
                self.what.split(|c: char| !c.is_alphanumeric() && c != '_').any(|it| it == name)
            });
        self.origin == Origin::Contract && (is_inside(&finding.path) || has_changed_enum)
    }

    pub(super) fn affects_anything(&self) -> bool {
        !(self.clients.is_empty()
            && self.messages.is_empty()
            && self.schedules.is_empty()
            && self.copies.is_empty())
    }

    pub(super) fn add_backlog(&mut self, waiting: u64, delayed: u64) {
        if waiting + delayed > 0 {
            self.messages.push(wire::SchemaCount { waiting, delayed, ..Default::default() });
        }
    }

    /// Returns the cause, without what it affects.
    pub(in crate::commands::apply) fn summary(&self) -> String {
        printable::line(&format!("{}: {} [{}]", self.path, self.what, self.rule)).to_string()
    }

    /// Adds a client, unless it was the last one added.
    pub(super) fn add_client(&mut self, client: &wire::SchemaClient) {
        if self.clients.last() != Some(client) {
            self.clients.push(client.clone());
        }
    }

    /// Formats it on several lines. Control characters in names are escaped.
    pub(in crate::commands::apply) fn describe(&self) -> String {
        let mut lines = vec![self.summary()];

        let now = now_ms(SystemTime::now());
        let mut clients: Vec<_> = self.all_clients().collect();
        clients.sort_by_key(|(_, it)| (!it.connected, std::cmp::Reverse(it.last_seen_ms)));
        let named = clients.iter().take(CLIENTS_MAX);
        lines.extend(named.map(|(harm, client)| harm.describe_client(client, now)));
        if clients.len() > CLIENTS_MAX {
            lines.push(format!("and {} more clients", clients.len() - CLIENTS_MAX));
        }

        lines.extend(self.messages.iter().map(|count| self.describe_messages(count)));
        let mut of_copies = self.all_messages().skip(self.messages.len());
        let named = of_copies.by_ref().take(CLIENTS_MAX);
        lines.extend(named.map(|(harm, count)| harm.describe_messages(count)));
        lines.extend(of_copies.next().map(|_| "and more messages in other copies".to_owned()));
        lines.extend(self.schedules.iter().map(|it| format!("schedule: {it} of {}", self.queue)));
        lines.push(format!("instead: {}", self.instead));
        lines.iter().map(|line| printable::line(line)).collect::<Vec<_>>().join("\n    ")
    }

    /// Returns the clients of the queue and of its copies, each with the harm of its own queue.
    fn all_clients(&self) -> impl Iterator<Item = (&Harm, &wire::SchemaClient)> {
        let harms = [self].into_iter().chain(&self.copies);
        harms.flat_map(|harm| harm.clients.iter().map(move |client| (harm, client)))
    }

    /// Like [`Harm::all_clients`], for the messages.
    fn all_messages(&self) -> impl Iterator<Item = (&Harm, &wire::SchemaCount)> {
        let harms = [self].into_iter().chain(&self.copies);
        harms.flat_map(|harm| harm.messages.iter().map(move |count| (harm, count)))
    }

    fn describe_client(&self, client: &wire::SchemaClient, now: u64) -> String {
        let verb = match client.role.as_str() {
            "publish" => "publishes to",
            "consume" => "consumes",
            "call" => "calls",
            _ => "serves",
        };
        let contract = match client.version {
            0 => "no known contract version".to_owned(),
            version => format!("contract version {version}"),
        };
        let seen = if client.connected {
            "connected".to_owned()
        } else {
            format!("last seen {} ago", ago(now.saturating_sub(client.last_seen_ms)))
        };
        let name = format!("`{}` {}", client.client, client.client_version);
        format!("client: {} {verb} {} ({contract}, {seen})", name.trim_end(), self.queue)
    }

    fn describe_messages(&self, count: &wire::SchemaCount) -> String {
        let states = [(count.waiting, "waiting"), (count.delayed, "delayed"), (count.dead, "dead")];
        let used = states.iter().filter(|(number, _)| *number > 0);
        let mut parts: Vec<_> = used.map(|(number, state)| format!("{number} {state}")).collect();
        if parts.is_empty() {
            parts.push("an unknown number".to_owned());
        }
        let version = match count.version {
            0 => String::new(),
            version => format!(" (contract version {version})"),
        };
        format!("messages: {} in {}{version}", parts.join(", "), self.queue)
    }

    pub(in crate::commands::apply) fn json(&self) -> Value {
        let client = |(harm, client): (&Harm, &wire::SchemaClient)| {
            qwerq_json::SchemaClient::from(wire::ClientUse {
                queue: harm.queue.clone(),
                client: Some(client.clone()),
                ..wire::ClientUse::default()
            })
        };
        let messages = |(harm, it): (&Harm, &wire::SchemaCount)| {
            let wire::SchemaCount { version, waiting, delayed, dead } = it;
            let mut count =
                json!({"version": version, "waiting": waiting, "delayed": delayed, "dead": dead});
            if harm.queue != self.queue {
                count["copy"] = harm.queue.as_str().into();
            }
            count
        };
        json!({
            "action": "break",
            "queue": self.queue,
            "rule": self.rule,
            "path": self.path,
            "message": self.what,
            "help": self.instead,
            "file": self.place.file,
            "line": self.place.line_column.map(|at| at.0),
            "clients": self.all_clients().map(client).collect::<Vec<_>>(),
            "messages": self.all_messages().map(messages).collect::<Vec<_>>(),
            "schedules": self.schedules,
        })
    }
}
