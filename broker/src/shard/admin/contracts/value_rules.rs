//! Keeps a queue's `rules` option consistent with its contract: enforced rules must be valid, and
//! scheduled messages must satisfy them.
//!
//! Published messages are checked in `net/rules.rs` and `publish/rules.rs`.

use qwerq_contracts::Contract;
use qwerq_core::Queue;
use qwerq_core::options::Rules;
use qwerq_proto::{ErrorCode, Excerpt, SCHEDULE_RULE, excerpt, printable, wire};

use crate::shard::admin::Planner;

/// The maximum number of rules that one reply lists.
const NAMED_MAX: usize = 20;

impl Planner<'_> {
    /// Checks the new `rules` option of an update.
    pub(in crate::shard::admin) fn check_rules(
        &self,
        queue: &Queue,
        rules: Rules,
    ) -> Result<(), wire::Error> {
        let contract =
            self.view.deps.registry.get(&queue.name).filter(|_| rules != queue.options.rules);
        let Some(active) = contract.as_ref().and_then(|contract| contract.active()) else {
            return Ok(());
        };

        check_rules_are_valid(&queue.name, false, &active.contract, rules)?;
        let findings = self.schedules_broken_by(queue, &active.contract, rules);
        let Some(first) = findings.first() else { return Ok(()) };
        let lines: String = findings
            .iter()
            .map(|finding| format!("\n  {}: {}", finding.path, printable::line(&finding.after)))
            .collect();
        let text = format!(
            "queue `{0}` cannot enforce its value rules, because its schedules would \
             stop:{lines}\n  correct their messages first; see `qwer-q schedule list -q {0}`",
            queue.name
        );
        Err(ErrorCode::SchemaIncompatible
            .with(text)
            .detail("queue", &queue.name)
            .detail("rule", SCHEDULE_RULE)
            .detail("path", &first.path))
    }

    /// Checks a registered version that is to become the active one again.
    pub(in crate::shard::admin) fn check_version_rules(
        &self,
        queue: &Queue,
        version: u32,
    ) -> Result<(), wire::Error> {
        let contract = self.view.deps.registry.get(&queue.name);
        let version = contract.as_ref().and_then(|contract| contract.version(version));
        version.map_or(Ok(()), |version| {
            check_rules_are_valid(&queue.name, false, &version.contract, queue.options.rules)
        })
    }

    /// A version is immutable, but its fingerprint does not cover the expressions of predefined
    /// rules. Returns a warning if the new text of a registered version changes such an expression.
    ///
    /// # Errors
    /// When it does, and the queue enforces its rules.
    pub(in crate::shard::admin) fn check_predefined(
        &self,
        queue: &Queue,
        new: &Contract,
        rules: Rules,
    ) -> Result<Option<String>, wire::Error> {
        let contract = self.view.deps.registry.get(&queue.name);
        let Some(known) =
            contract.as_ref().and_then(|contract| contract.by_fingerprint(new.fingerprint()))
        else {
            return Ok(None);
        };

        let Some(rule) = new.predefined_rule_changed_since(&known.contract) else {
            return Ok(None);
        };
        let change = format!(
            "the text changes the expression of the predefined rule {}, and is otherwise version \
             {}",
            excerpt(rule),
            known.version
        );
        let instead = "to make a new version, give that rule another field number";
        if rules == Rules::Enforce {
            let text = format!("{change} of `{}`, which cannot change; {instead}", queue.name);
            return Err(ErrorCode::SchemaInvalid.with(text).detail("queue", &queue.name));
        }

        Ok(Some(format!(
            "{change}. The change has no effect, and the broker keeps the old text; {instead}"
        )))
    }
}

/// Refuses to enforce a contract with a rule that the broker would ignore. `force` does not
/// override this. `is_new` is whether the queue does not exist yet.
pub(in crate::shard::admin) fn check_rules_are_valid(
    queue: &str,
    is_new: bool,
    contract: &Contract,
    rules: Rules,
) -> Result<(), wire::Error> {
    if rules != Rules::Enforce || contract.value_rules().invalid_rules().is_empty() {
        return Ok(());
    }
    let text = format!(
        "queue `{0}` cannot enforce value rules that make no sense: {1}. Correct them and register \
         the contract, or enforce no rule with `qwer-q queue {2} {0} --rules warn`",
        excerpt(queue),
        printable::line(&invalid_rule_lines(contract, "").join("; ")),
        if is_new { "create" } else { "update" }
    );
    Err(ErrorCode::SchemaInvalid.with(text).detail("queue", excerpt(queue)))
}

/// Adds the number of value rules and their warnings to a reply.
pub(in crate::shard::admin) fn with_rules(
    mut response: wire::SchemaResponse,
    contract: &Contract,
    rules: Rules,
) -> wire::SchemaResponse {
    response.value_rules = u32::try_from(contract.value_rules().count()).unwrap_or(u32::MAX);
    response.rules = rules.to_string();
    response
        .rule_warnings
        .extend(invalid_rule_lines(contract, "; the broker leaves this rule out"));
    response.rule_warnings.extend_from_slice(contract.value_rules().warnings());
    response
}

/// Returns one line for each invalid rule, with `end` appended.
fn invalid_rule_lines(contract: &Contract, end: &str) -> Vec<String> {
    let rules = contract.value_rules().invalid_rules();
    let named = rules
        .iter()
        .take(NAMED_MAX)
        .map(|rule| format!("{}{end}", Excerpt::<1_024>::from(rule.to_string())));
    named
        .chain(
            (rules.len() > NAMED_MAX)
                .then(|| format!("{} more rules make no sense", rules.len() - NAMED_MAX)),
        )
        .collect()
}
