//! The result of a compatibility check between two contract versions.

use qwerq_contracts::compatibility::{Change, Layer, is_break, is_stricter_rule};
use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Harm, non_empty};

/// The result of checking a candidate version against the compatibility rule.
#[derive(Debug, Serialize, ToSchema)]
pub struct Verdict {
    /// The queue of the contract.
    pub queue: String,
    /// Whether the broker accepts the candidate.
    pub allowed: bool,
    /// What a refused candidate breaks, in words. Absent if it is allowed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "clients that the broker knows")]
    pub broken: Option<String>,
    /// The rule, such as `wire-json,full,last`.
    #[schema(example = "wire-json,full,last")]
    pub compatibility: String,
    /// The version number that the candidate has, or would get.
    pub version: u32,
    /// Whether this content is already registered, in which case no new version is created.
    pub existed: bool,
    /// Changes that break the rule.
    pub breaks: Vec<Finding>,
    /// What the candidate does to known clients, stored messages and schedules, whatever the rule
    /// allows.
    pub harms: Vec<Harm>,
    /// Changes that the rule allows, but that may surprise a client.
    pub warnings: Vec<Finding>,
    /// With `known-clients`: the clients that the change does not break, although the rule alone
    /// would refuse it.
    pub trusted: Vec<String>,
    /// With `known-clients`: why the broker applied the full rule anyway.
    pub untrusted_because: Option<String>,
    /// The number of value rules in the version.
    pub value_rules: u32,
    /// The queue's option `rules`: `off`, `warn` or `enforce`.
    #[schema(value_type = String)]
    pub rules: Option<String>,
    /// Value rules that have no effect, each with its location and the reason.
    pub rule_warnings: Vec<String>,
    /// Human-readable notes, for example that results are not stored because the queue keeps no
    /// records.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub notes: Vec<String>,
}

impl Verdict {
    /// Describes briefly what a refused candidate breaks. `rule` is the queue's compatibility rule.
    #[must_use]
    pub fn broken(findings: &[wire::SchemaFinding], harms: &[wire::Harm], rule: &str) -> String {
        match findings.iter().find(|finding| is_break(finding)) {
            Some(first) if is_stricter_rule(first) => {
                "publishers, because the queue enforces its value rules".to_owned()
            }
            Some(_) => format!("the rule {rule}"),
            None if harms.first().is_some_and(|harm| harm.clients.is_empty()) => {
                "stored messages, schedules or masks".to_owned()
            }
            None => "clients that the broker knows".to_owned(),
        }
    }
}

impl From<wire::SchemaResponse> for Verdict {
    fn from(response: wire::SchemaResponse) -> Verdict {
        let broken = response
            .refused
            .then(|| Verdict::broken(&response.findings, &response.harms, &response.compatibility));
        let version = response.version.unwrap_or_default();
        let (breaks, warnings) = Finding::breaks_and_warnings(response.findings);
        Verdict {
            harms: response.harms.into_iter().map(|it| Harm::new(it, &version.queue)).collect(),
            queue: version.queue,
            allowed: !response.refused,
            broken,
            compatibility: response.compatibility,
            version: version.version,
            existed: response.existed,
            breaks,
            warnings,
            trusted: response.trusted,
            untrusted_because: non_empty(response.untrusted_because),
            value_rules: response.value_rules,
            rules: Some(response.rules),
            rule_warnings: response.rule_warnings,
            notes: response.notes,
        }
    }
}

/// A difference between two versions that breaks a client, or may surprise one.
#[derive(Debug, Serialize, ToSchema)]
pub struct Finding {
    /// A heading of docs/reference/compatibility.md.
    pub rule: String,
    /// The declaring message and field, the enum and value, or the type itself.
    pub path: String,
    /// The definition in the old version.
    pub before: Option<String>,
    /// The definition in the new version.
    pub after: Option<String>,
    /// The location in the old version, as `file:line:column`.
    pub old_place: Option<String>,
    /// The location in the new version, as `file:line:column`.
    pub new_place: Option<String>,
    /// Readers of the new version cannot read old messages.
    pub breaks_new_readers: bool,
    /// Readers of the old version cannot read new messages.
    pub breaks_old_readers: bool,
    /// A description of the rule.
    pub what: String,
    /// How to make the change compatibly.
    pub instead: String,
    /// The version that the candidate was compared with.
    pub version: u32,
    /// The clients that read messages. Broken clients come first, then unaffected ones, at most 20
    /// of each.
    pub clients: Vec<FindingClient>,
}

impl Finding {
    /// Splits findings into breaking changes and warnings.
    #[must_use]
    pub fn breaks_and_warnings(findings: Vec<wire::SchemaFinding>) -> (Vec<Finding>, Vec<Finding>) {
        let (breaks, warnings): (Vec<_>, Vec<_>) = findings.into_iter().partition(is_break);
        (
            breaks.into_iter().map(Finding::from).collect(),
            warnings.into_iter().map(Finding::from).collect(),
        )
    }
}

impl From<wire::SchemaFinding> for Finding {
    fn from(finding: wire::SchemaFinding) -> Finding {
        Finding {
            rule: finding.rule,
            path: finding.path,
            before: non_empty(finding.before),
            after: non_empty(finding.after),
            old_place: non_empty(finding.old_place),
            new_place: non_empty(finding.new_place),
            breaks_new_readers: finding.breaks_new_readers,
            breaks_old_readers: finding.breaks_old_readers,
            what: finding.what,
            instead: finding.instead,
            version: finding.version,
            clients: finding.clients.into_iter().map(FindingClient::from).collect(),
        }
    }
}

/// A known client that a finding concerns.
#[derive(Debug, Serialize, ToSchema)]
pub struct FindingClient {
    /// The name of the client.
    pub client: String,
    /// The version that the client reports.
    pub client_version: Option<String>,
    /// `consume`, `call` or `serve`.
    pub role: String,
    /// The consumer group.
    pub group: Option<String>,
    /// The names of the tokens that it has used. Only admins see them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tokens: Vec<String>,
    /// Whether the change breaks this client.
    pub breaks: bool,
    /// The changed field that the client reads.
    pub reads: Option<String>,
    /// Whether the client is currently connected.
    pub connected: bool,
    /// The time since the client was last seen.
    pub unseen_ms: u64,
}

impl From<wire::FindingClient> for FindingClient {
    fn from(client: wire::FindingClient) -> FindingClient {
        FindingClient {
            client: client.client,
            client_version: non_empty(client.client_version),
            role: client.role,
            group: non_empty(client.group),
            tokens: client.tokens,
            breaks: client.breaks,
            reads: non_empty(client.reads),
            connected: client.connected,
            unseen_ms: client.unseen_ms,
        }
    }
}

/// A change between two versions.
#[derive(Debug, Serialize, ToSchema)]
pub struct SchemaChange {
    /// A heading of docs/reference/compatibility.md.
    pub rule: String,
    /// The message and field, the enum and value, or the type.
    pub path: String,
    /// The definition in the old version.
    pub before: Option<String>,
    /// The definition in the new version.
    pub after: Option<String>,
    /// The lowest level at which it breaks new readers of old messages: `wire`, `wire-json` or
    /// `source`.
    pub breaks_new_readers_at: Option<&'static str>,
    /// The lowest level at which it breaks old readers of new messages.
    pub breaks_old_readers_at: Option<&'static str>,
    /// A description of the rule.
    pub what: String,
    /// How to make the change compatibly.
    pub instead: String,
}

impl From<&Change> for SchemaChange {
    fn from(change: &Change) -> SchemaChange {
        SchemaChange {
            rule: change.rule.id().to_owned(),
            path: change.path.clone(),
            before: non_empty(change.before.clone()),
            after: non_empty(change.after.clone()),
            breaks_new_readers_at: change.breaks.backward.map(level),
            breaks_old_readers_at: change.breaks.forward.map(level),
            what: change.rule.what().to_owned(),
            instead: change.rule.instead().to_owned(),
        }
    }
}

/// The name of a layer in a compatibility rule.
#[must_use]
pub fn level(layer: Layer) -> &'static str {
    match layer {
        Layer::Wire => "wire",
        Layer::Json => "wire-json",
        Layer::Source => "source",
    }
}
