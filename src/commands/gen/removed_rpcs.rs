//! Asks a broker which of its queues belong to an rpc that was removed from its service, and
//! describes such an rpc.

use std::collections::{BTreeMap, BTreeSet};

use qwerq::{Client, ErrorCode, SchemaFinding, SchemaVersion};
use qwerq_codegen::removed_rpcs::{self, Registered};
use qwerq_proto::router;

use crate::broker::setup::pipelined;

/// The id of the finding about a removed rpc.
pub(crate) const RULE: &str = "rpc-removed";

/// Returns the warning about a removed rpc. `effect` is what happens without its old workers.
pub(crate) fn finding(queue: &str, effect: &str, instead: &str) -> SchemaFinding {
    SchemaFinding {
        rule: RULE.to_owned(),
        path: queue.to_owned(),
        what: format!("the rpc was removed or renamed, so {effect} once the old workers stop"),
        instead: instead.to_owned(),
        ..SchemaFinding::default()
    }
}

/// Formats the finding, which has no declarations to compare.
pub(crate) fn describe(finding: &SchemaFinding) -> String {
    let SchemaFinding { path, what, rule, instead, .. } = finding;
    format!("{path}: {what} [{rule}]\n    instead: {instead}")
}

/// Returns the wanted queues whose rpc is gone. `active` are all contracts that the token can see.
///
/// This assumes that each service is registered as a whole, from one repository. Otherwise a live
/// rpc can look removed.
pub(crate) async fn find(
    client: &Client,
    active: &[SchemaVersion],
    wants: impl Fn(&str) -> bool,
) -> Result<BTreeSet<String>, qwerq::Error> {
    let mut by_prefix: BTreeMap<&str, Vec<&SchemaVersion>> = BTreeMap::new();
    for version in active {
        if let Some((prefix, _)) = router::split(&version.queue) {
            by_prefix.entry(prefix).or_default().push(version);
        }
    }

    let mut removed = BTreeSet::new();
    for siblings in by_prefix.values().filter(|siblings| siblings.len() > 1) {
        let has_rpc = siblings.iter().any(|it| !it.reply_type.is_empty() || !it.router.is_empty());
        if !has_rpc || !siblings.iter().any(|it| wants(&it.queue)) {
            continue;
        }

        let sets = pipelined(siblings.iter().map(|it| descriptors(client, it))).await;
        let sets = sets.into_iter().collect::<Result<Vec<_>, _>>()?;
        let contracts = siblings.iter().zip(&sets).map(|(version, set)| registered(version, set));
        removed.extend(removed_rpcs::find(&contracts.collect::<Vec<_>>()));
    }
    removed.retain(|queue| wants(queue));
    Ok(removed)
}

pub(crate) fn registered<'a>(version: &'a SchemaVersion, set: &'a [u8]) -> Registered<'a> {
    Registered {
        queue: &version.queue,
        message_type: &version.message_type,
        descriptor_set: set,
        registered_at_ms: version.registered_at_ms,
    }
}

/// Returns a version's descriptor set, which is empty if it was deleted since the listing.
pub(crate) async fn descriptors(
    client: &Client,
    version: &SchemaVersion,
) -> Result<bytes::Bytes, qwerq::Error> {
    use ErrorCode::{Forbidden, QueueNotFound, SchemaNotFound};

    match client.schema(&version.queue, Some(version.version)).await {
        Ok(schema) => Ok(schema.descriptor_set),
        Err(error) if matches!(error.code(), Some(Forbidden | QueueNotFound | SchemaNotFound)) => {
            Ok(bytes::Bytes::new())
        }
        Err(error) => Err(error),
    }
}
