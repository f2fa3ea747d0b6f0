//! Builds and describes a harm. All routes print these texts, so they name a harm alike.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use qwerq_contracts::compatibility::{ago, group_suffix, token_suffix};
use qwerq_proto::{ErrorCode, printable, wire};

/// The id of the harm that new limits delete stored messages.
pub const LIMIT_RULE: &str = "limit-deletes";
/// The id of the harm that records of finished messages are erased.
pub const RECORDS_RULE: &str = "records-erased";
/// The id of the harm that a new filter takes stored messages from a group.
pub const FILTER_SKIPS_RULE: &str = "filter-skips";
/// The id of the harm that `group_expiry` deletes a group with its backlog.
pub const EXPIRY_RULE: &str = "group-expires";
/// The id of the harm that a stream's backlog stops its publishers.
pub const FILLS_RULE: &str = "stream-fills";
/// The id of the harm that stored messages exceed a new limit, so that publishes would fail.
pub const REFUSES_RULE: &str = "limit-refuses";
/// The id of the harm that messages wait for longer than the new `message_ttl`.
pub const TTL_RULE: &str = "ttl-expires";
/// The id of the harm that a new filter matches none of a stream's events.
pub const STARVES_RULE: &str = "filter-matches-nothing";

/// The maximum number of clients, and of counts in copies, in the text of one harm.
const NAMED_MAX: usize = 10;

/// Returns a harm that affects nothing yet.
#[must_use]
pub fn new(
    rule: &str,
    path: &str,
    what: impl Into<String>,
    instead: impl Into<String>,
) -> wire::Harm {
    let (rule, path) = (rule.to_owned(), path.to_owned());
    wire::Harm { rule, path, what: what.into(), instead: instead.into(), ..wire::Harm::default() }
}

/// Adds a client of `queue` to a harm.
pub fn add_client(harm: &mut wire::Harm, queue: &str, client: &wire::SchemaClient) {
    let client = Some(client.clone());
    harm.clients.push(wire::ClientUse { queue: queue.to_owned(), client, ..Default::default() });
}

/// Adds messages of `queue` to a harm.
pub fn add_messages(harm: &mut wire::Harm, queue: &str, count: wire::SchemaCount) {
    harm.messages.push(wire::HarmedMessages { queue: queue.to_owned(), count: Some(count) });
}

/// Describes the cause on one line, without what it affects.
#[must_use]
pub fn summary(harm: &wire::Harm) -> String {
    printable::line(&format!("{}: {} [{}]", harm.path, harm.what, harm.rule)).to_string()
}

/// Describes a harm of `queue` on several lines. Control characters in names are escaped.
#[must_use]
pub fn describe(harm: &wire::Harm, queue: &str, now_ms: u64) -> String {
    let mut lines = vec![summary(harm)];
    let mut clients: Vec<_> =
        harm.clients.iter().filter_map(|it| Some((&it.queue, it.client.as_ref()?))).collect();
    clients.sort_by_key(|(_, client)| (!client.connected, Reverse(client.last_seen_ms)));
    for (queue, client) in clients.iter().take(NAMED_MAX) {
        lines.push(describe_client(client, queue, now_ms));
    }
    let further = clients.len().saturating_sub(NAMED_MAX) as u64 + harm.further_clients;
    if further > 0 {
        lines.push(format!("and {further} more clients"));
    }

    let (own, of_copies): (Vec<_>, Vec<_>) = harm.messages.iter().partition(|it| it.queue == queue);
    lines
        .extend(own.iter().chain(of_copies.iter().take(NAMED_MAX)).copied().map(describe_messages));
    if of_copies.len() > NAMED_MAX {
        lines.push("and more messages in other copies".to_owned());
    }
    lines.extend(harm.schedules.iter().map(|name| format!("schedule: {name} of {queue}")));
    lines.push(format!("instead: {}", harm.instead));
    lines.iter().map(|line| printable::line(line)).collect::<Vec<_>>().join("\n    ")
}

fn describe_client(client: &wire::SchemaClient, queue: &str, now_ms: u64) -> String {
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
        format!("last seen {} ago", ago(now_ms.saturating_sub(client.last_seen_ms)))
    };
    let name = format!("`{}` {}", client.client, client.client_version);
    let group = group_suffix(&client.client, &client.group);
    let tokens = token_suffix(&client.tokens);
    format!("client: {} {verb} {queue}{group}{tokens} ({contract}, {seen})", name.trim_end())
}

fn describe_messages(messages: &wire::HarmedMessages) -> String {
    let count = messages.count.unwrap_or_default();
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
    format!("messages: {} in {}{version}", parts.join(", "), messages.queue)
}

/// Returns the error for a change of options or filters that has these harms, unless it has none.
#[must_use]
pub fn refusal(harms: &[wire::Harm], queue: &str, now_ms: u64) -> Option<wire::Error> {
    let described: Vec<_> = harms.iter().map(|harm| describe(harm, queue, now_ms)).collect();
    let text = format!("the change would do harm to `{queue}`:\n  {}", described.join("\n  "));
    (!harms.is_empty()).then(|| {
        ErrorCode::HarmfulChange.with(text).detail("queue", queue).detail("rules", rules(harms))
    })
}

/// Lists the distinct rules of some harms, separated by commas.
pub(crate) fn rules(harms: &[wire::Harm]) -> String {
    let rules: BTreeSet<&str> = harms.iter().map(|harm| harm.rule.as_str()).collect();
    Vec::from_iter(rules).join(",")
}
