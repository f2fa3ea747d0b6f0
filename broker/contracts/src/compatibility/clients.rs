//! Describes which clients a change breaks. For example: breaks `billing` 1.4 (reads `total_cents`,
//! last seen 2 h ago); `search` is not affected.

use qwerq_proto::{ONEOF_MEMBER_RULE, wire};

use super::{REUSED_NUMBER_RULE, is_advisory};

/// Describes the clients of a finding. Returns `None` if it has no known clients.
pub(super) fn describe(finding: &wire::SchemaFinding) -> Option<String> {
    let (mut hit, others): (Vec<_>, Vec<_>) =
        finding.clients.iter().partition(|client| client.breaks);
    let mut parts = Vec::new();
    if !hit.is_empty() {
        let further = match finding.further_clients {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        // A client is listed once for each of its groups, with its most recent activity.
        let identity = |client: &wire::FindingClient| {
            let group = group_suffix(&client.client, &client.group);
            (client.client.clone(), client.client_version.clone(), group, client.reads.clone())
        };
        hit.sort_by_key(|client| (identity(client), !client.connected, client.unseen_ms));
        hit.dedup_by_key(|client| identity(client));
        let is_new_member = finding.rule == ONEOF_MEMBER_RULE;
        let with_reads = !is_advisory(finding) && finding.rule != REUSED_NUMBER_RULE;
        let hit: Vec<String> = hit.into_iter().map(|it| broken(it, with_reads)).collect();
        parts.push(match is_new_member {
            true => format!("{}{further} cannot read it", hit.join(", ")),
            false => format!("breaks {}{further}", hit.join(", ")),
        });
    }

    if !others.is_empty() {
        let mut names: Vec<String> =
            others.iter().map(|client| format!("`{}`", client.client)).collect();
        names.dedup();
        let verb = if names.len() == 1 { "is" } else { "are" };
        parts.push(format!("{} {verb} not affected", listed(&names)));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

fn broken(client: &wire::FindingClient, with_reads: bool) -> String {
    let version = if client.client_version.is_empty() {
        String::new()
    } else {
        format!(" {}", client.client_version)
    };
    let reads = if client.reads.is_empty() {
        "reads everything".to_owned()
    } else {
        format!("reads `{}`", client.reads)
    };
    let seen = if client.connected {
        "connected".to_owned()
    } else {
        format!("last seen {} ago", ago(client.unseen_ms))
    };
    let details = if with_reads { format!("{reads}, {seen}") } else { seen };
    let group = group_suffix(&client.client, &client.group);
    let tokens = token_suffix(&client.tokens);
    format!("`{}`{version}{group}{tokens} ({details})", client.client)
}

/// Returns a text such as ` with the token billing`, or an empty one if there are no tokens.
#[must_use]
pub fn token_suffix(tokens: &[String]) -> String {
    match tokens {
        [] => String::new(),
        [token] => format!(" with the token {token}"),
        _ => format!(" with the tokens {}", listed(tokens)),
    }
}

/// Returns a text such as ` in group billing`, if the group says more than the client's name. That
/// is often only the name of its HTTP library.
#[must_use]
pub fn group_suffix(client: &str, group: &str) -> String {
    if ["", qwerq_proto::name::DEFAULT_GROUP, client].contains(&group) {
        return String::new();
    }
    format!(" in group {group}")
}

/// Joins names as `a`, `a and b`, or `a, b and c`.
pub(super) fn listed(names: &[String]) -> String {
    match names {
        [] => String::new(),
        [one] => one.clone(),
        [rest @ .., last] => format!("{} and {last}", rest.join(", ")),
    }
}

/// Formats a duration in its largest unit, such as `2 h`.
#[must_use]
pub fn ago(ms: u64) -> String {
    const UNITS: [(u64, &str); 3] = [(24 * 60 * 60, "days"), (60 * 60, "h"), (60, "min")];
    let seconds = ms / 1_000;
    let unit = UNITS.iter().find(|(length, _)| seconds >= *length);
    match unit {
        Some((length, "days")) if seconds / length == 1 => "1 day".to_owned(),
        Some((length, name)) => format!("{} {name}", seconds / length),
        None => format!("{seconds} s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn description_separates_broken_clients_from_unaffected_ones() {
        let client = |name: &str, breaks| wire::FindingClient {
            client: name.to_owned(),
            breaks,
            ..wire::FindingClient::default()
        };
        let billing = wire::FindingClient {
            client_version: "1.4".to_owned(),
            reads: "total_cents".to_owned(),
            unseen_ms: 2 * 60 * 60 * 1_000 + 5,
            ..client("billing", true)
        };
        let description = |clients: Vec<wire::FindingClient>| {
            describe(&wire::SchemaFinding { clients, ..wire::SchemaFinding::default() })
        };
        assert_eq!(
            description(vec![billing, client("search", false), client("mailer", false)]).as_deref(),
            Some(
                "breaks `billing` 1.4 (reads `total_cents`, last seen 2 h ago); `search` and \
                 `mailer` are not affected"
            )
        );

        let old = wire::FindingClient { unseen_ms: 26 * 60 * 60 * 1_000, ..client("audit", true) };
        let here = wire::FindingClient { connected: true, ..client("desk", true) };
        let expected = "breaks `audit` (reads everything, last seen 1 day ago), `desk` (reads \
            everything, connected)";
        let earlier = wire::FindingClient { unseen_ms: 5, ..client("desk", true) };
        assert_eq!(
            description(vec![old.clone(), earlier, here.clone(), old, here]).as_deref(),
            Some(expected)
        );
        assert_eq!(
            description(vec![client("search", false)]).as_deref(),
            Some("`search` is not affected")
        );
        assert_eq!(description(Vec::new()), None);
    }
}
