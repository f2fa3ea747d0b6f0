//! The table of services: what each one publishes, reads, calls and serves, and whether its
//! contracts are current. It is built from the broker's records of its clients.
//!
//! A service is a client name and its application, if any. For admins, each token makes a service
//! of its own.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_proto::{COMMAND_LINE, wire};

use super::time::Time;

/// The roles, in the order of the table's columns, each with its heading.
pub(super) const ROLES: [(&str, &str); 4] =
    [("publish", "Publishes"), ("consume", "Reads"), ("call", "Calls"), ("serve", "Serves")];

/// How many queues a cell shows before the rest is folded.
const UNFOLDED_MAX: usize = 12;

/// A row of `service_table.html`.
pub(super) struct Service {
    /// See [`label`].
    pub(super) client: String,
    /// Empty if the broker knows none, or if the visitor is not an admin.
    pub(super) token: String,
    /// One for each of [`ROLES`].
    pub(super) cells: Vec<Cell>,
    /// The queues whose active version it does not have, each with an explanation.
    pub(super) mismatches: BTreeSet<(String, String)>,
    /// `current`, `untyped` or `partly untyped`. Empty if it has mismatches, or if none of its
    /// queues has a contract.
    pub(super) contracts: &'static str,
    /// When it was last seen, or `None` if it is connected.
    pub(super) seen: Option<Time>,
}

/// The queues that a service uses in one role.
pub(super) struct Cell {
    pub(super) heading: &'static str,
    /// Each queue with the consumer group, which may be empty.
    pub(super) queues: Vec<(String, String)>,
    pub(super) folded: Vec<(String, String)>,
}

/// One way in which a service uses a queue.
struct Use {
    application: String,
    queue: String,
    active_version: u32,
    client: wire::SchemaClient,
}

/// Groups the records by service, and sorts the services by name.
pub(super) fn of(records: Vec<wire::ClientUse>) -> Vec<Service> {
    let mut clients: BTreeMap<(String, String), Vec<Use>> = BTreeMap::new();
    for wire::ClientUse { queue, active_version, client, token, application } in records {
        let client = client.unwrap_or_default();
        // An operator's command is not a service once it has ended.
        if client.connected || client.client != COMMAND_LINE {
            let uses = clients.entry((client.client.clone(), token)).or_default();
            uses.push(Use { application, queue, active_version, client });
        }
    }

    let mut services: BTreeMap<(String, String), Vec<Use>> = BTreeMap::new();
    for ((client, token), uses) in clients {
        for used in without_earlier_builds(uses) {
            let name = label(&client, &used.application);
            services.entry((name, token.clone())).or_default().push(used);
        }
    }
    services.into_iter().map(|(name, uses)| service(name, &uses)).collect()
}

/// Returns the name to show for a client, such as `billing` or `storefront (next)`.
pub(super) fn label(client: &str, application: &str) -> String {
    match (client, application) {
        ("", "") => "(no name)".to_owned(),
        (name, "") | ("", name) => name.to_owned(),
        _ => format!("{application} ({client})"),
    }
}

/// Keeps the connected uses of each application, queue, role and group, or else the most recent one.
/// Otherwise an updated service would look outdated for 30 days.
fn without_earlier_builds(mut uses: Vec<Use>) -> Vec<Use> {
    uses.sort_by_key(|it| std::cmp::Reverse((it.client.connected, it.client.last_seen_ms)));
    let mut known: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    uses.retain(|it| {
        let key = (it.queue.clone(), it.client.role.clone(), it.client.group.clone());
        let later = known.entry(key).or_default();
        // If a build reports no application, any later build may be its successor.
        let is_earlier =
            later.contains(&it.application) || (it.application.is_empty() && !later.is_empty());
        later.insert(it.application.clone());
        !is_earlier || it.client.connected
    });
    uses
}

fn service((client, token): (String, String), uses: &[Use]) -> Service {
    let mismatches: BTreeSet<_> =
        uses.iter().filter_map(|it| Some((it.queue.clone(), mismatch(it)?))).collect();
    let with_contract = || uses.iter().filter(|it| it.active_version != 0);
    let has_typed = with_contract().any(|it| !it.client.contract.is_empty());
    let has_untyped = with_contract().any(|it| it.client.contract.is_empty());
    let contracts = match (has_typed, has_untyped) {
        _ if !mismatches.is_empty() => "",
        (true, false) => "current",
        (true, true) => "partly untyped",
        (false, true) => "untyped",
        (false, false) => "",
    };

    let is_connected = uses.iter().any(|it| it.client.connected);
    let last_seen_ms = uses.iter().map(|it| it.client.last_seen_ms).max().unwrap_or(0);
    Service {
        client,
        token,
        cells: ROLES.into_iter().map(|role| cell(role, uses)).collect(),
        mismatches,
        contracts,
        seen: (!is_connected).then(|| Time::short(last_seen_ms)),
    }
}

/// Describes how a client's contract version differs from the active one, if it does.
fn mismatch(Use { active_version, client, .. }: &Use) -> Option<String> {
    if client.contract.is_empty() {
        return None;
    }
    match (client.version, *active_version) {
        (0, _) => Some("unregistered version".to_owned()),
        (own, active) if own == active => None,
        (own, active) => Some(format!("v{own}, active is v{active}")),
    }
}

fn cell((role, heading): (&str, &'static str), uses: &[Use]) -> Cell {
    let of_role = uses.iter().filter(|it| it.client.role == role);
    let all: BTreeSet<_> = of_role.map(|it| (it.queue.clone(), it.client.group.clone())).collect();
    let mut queues = Vec::from_iter(all);
    let folded = queues.split_off(queues.len().min(UNFOLDED_MAX));
    Cell { heading, queues, folded }
}

/// Returns the names of the services that have this role, in their order.
pub(super) fn names(mut records: Vec<wire::ClientUse>, role: &str) -> Vec<String> {
    records.retain(|it| it.client.as_ref().is_some_and(|client| client.role == role));
    let name = |Service { client, token, .. }| {
        if token.is_empty() || token == client { client } else { format!("{client} ({token})") }
    };
    of(records).into_iter().map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A consumer of `orders`, whose active version is 2.
    fn billing(version: u32, connected: bool, last_seen_ms: u64) -> wire::ClientUse {
        let client = wire::SchemaClient {
            client: "billing".to_owned(),
            role: "consume".to_owned(),
            version,
            contract: vec![7; 32].into(),
            connected,
            last_seen_ms,
            ..wire::SchemaClient::default()
        };
        wire::ClientUse {
            queue: "orders".to_owned(),
            active_version: 2,
            client: Some(client),
            ..wire::ClientUse::default()
        }
    }

    #[test]
    fn applications_under_one_launcher_are_separate_services() {
        let of_application = |application: &str, connected, last_seen_ms| wire::ClientUse {
            application: application.to_owned(),
            ..billing(2, connected, last_seen_ms)
        };
        // The build without an application is from before an upgrade of the client library.
        let records = vec![
            of_application("shop", true, 9),
            of_application("kiosk", false, 7),
            of_application("", false, 5),
        ];
        assert_eq!(names(records, "consume"), ["kiosk (billing)", "shop (billing)"]);
    }

    #[test]
    fn service_is_judged_by_its_running_builds_or_else_its_last_one() {
        for (records, is_current) in [
            (vec![billing(1, false, 9), billing(2, true, 5)], true),
            (vec![billing(1, false, 5), billing(2, false, 9)], true),
            (vec![billing(1, false, 9), billing(2, false, 5)], false),
            (vec![billing(1, true, 9), billing(2, true, 9)], false),
            (vec![billing(0, true, 9)], false),
        ] {
            let services = of(records);
            assert_eq!(services.len(), 1);
            assert_eq!(services[0].contracts == "current", is_current);
            assert_eq!(services[0].mismatches.is_empty(), is_current);
        }
    }
}
