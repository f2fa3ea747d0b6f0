//! Describes an rpc that was removed from its service.

use qwerq::SchemaFinding;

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
