//! Warns about a program that publishes to an outbox without checking the contract's value rules.
//!
//! All generated code has an outbox, so only the program's sources show whether it is used. They
//! are read only if a contract has rules and the output lacks `validate`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use qwerq_codegen::contract::ContractSource;
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_codegen::members::Member;

use super::project_sources;
use super::target::Target;

/// Returns a warning for each queue with rules whose outbox the target's project uses.
pub(super) fn warnings(
    target: &Target,
    contracts: &[ContractSource],
    members: &[Member],
) -> Diagnostics {
    let mut warnings = Diagnostics::default();
    if target.settings.validates || !contracts.iter().any(ContractSource::has_value_rules) {
        return warnings;
    }
    let used = uses_in_project(target);
    for Member { queue, name, .. } in members {
        let Some((file, line)) = used.get(&normalized(name)) else { continue };
        if contracts.iter().any(|contract| contract.queue == *queue && contract.has_value_rules()) {
            let what = format!(
                "the outbox of {queue} does not check value rules, so an invalid message is \
                 committed before the broker sees it"
            );
            let advice = format!(
                "add `with = [\"validate\"]` to the [[output]] of {}, or give --with validate",
                target.out.display()
            );
            warnings.push(
                Diagnostic::warning(what)
                    .at(file.display().to_string(), Some((*line, 1)))
                    .help(advice),
            );
        }
    }
    warnings
}

/// Returns a file and line that publish to each member's outbox, by normalized member name.
fn uses_in_project(target: &Target) -> BTreeMap<String, (PathBuf, usize)> {
    let mut used = BTreeMap::new();
    project_sources::read(target, |path, source| {
        for (member, line) in uses(source) {
            used.entry(member).or_insert_with(|| (path.to_owned(), line));
        }
    });
    used
}

/// Finds calls such as `outbox.orders.publish` and `outbox().orders().row`, and returns the member
/// name and line of each.
fn uses(source: &str) -> Vec<(String, usize)> {
    let source = source.to_ascii_lowercase();
    let mut line = 1;
    let mut counted = 0;
    let used = |(at, _): (usize, &str)| {
        line += source[counted..at].matches('\n').count();
        counted = at;
        let (member, rest) = next_name(source[at + "outbox".len()..].trim_start_matches('_'))?;
        let (method, _) = next_name(rest)?;
        (method.starts_with("publish") || matches!(method, "row" | "rows" | "row_with"))
            .then(|| (normalized(member), line))
    };
    source.match_indices("outbox").filter_map(used).collect()
}

/// Returns the identifier after the next dot, and the remaining text.
fn next_name(text: &str) -> Option<(&str, &str)> {
    let text = text
        .trim_start_matches("()")
        .trim_start()
        .strip_prefix('.')?
        .trim_start()
        .trim_start_matches("r#");
    Some(text.split_at(
        text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()),
    ))
}

/// Normalizes a member name so that its spellings in all languages compare equal.
fn normalized(name: &str) -> String {
    name.replace('_', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_outbox_publishes_are_found_in_each_language() {
        let cases = [
            ("await outbox.ordersCreated.publish(client, order)", Some(1)),
            ("\nqueues.outbox.orders_created.publish_all(session, orders)", Some(2)),
            ("queues.Outbox.OrdersCreated.Publish(ctx, qwerq.Tx(tx.Exec), order)", Some(1)),
            (
                "// outbox\r\nlet row = queues::outbox()\r\n    .orders_created()\r\n    \
                 .row(&order)?;",
                Some(2),
            ),
            ("await queues.outbox.publish(order)", None),
            ("select * from outbox.orders_created where é", None),
            ("outbox", None),
        ];
        for (source, line) in cases {
            let expected: Vec<_> =
                line.map(|line| ("orderscreated".to_owned(), line)).into_iter().collect();
            assert_eq!(uses(source), expected, "{source}");
        }
    }
}
