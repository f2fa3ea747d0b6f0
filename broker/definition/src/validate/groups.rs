//! Checks the options and filters of groups. Whether a filter or the contract changes, the filter
//! must compile, because its group would otherwise receive no messages.

use qwerq_contracts::{EXPRESSION_BYTES_MAX, ExpressionError};
use qwerq_core::controls::OwnLimits;
use qwerq_core::options::Mode;
use qwerq_proto::controls::{NO_FILTER, named};
use qwerq_proto::name::DLQ_SUFFIX;
use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{ErrorCode, FILTER_RULE, excerpt};

use crate::{Change, Group, Linked, Mistake};

/// The maximum total size of the filters of a queue's groups, which are part of its controls.
pub const GROUP_FILTERS_BYTES_MAX: usize = 1 << 20;

pub(super) fn check(change: &Change, linked: &Linked, mistakes: &mut Vec<Mistake>) {
    let queue = &change.after.name;
    let mut last_new_filter = None;
    for (name, group) in &change.after.groups {
        mistakes.extend(check_lanes(change, name, group));
        if group.filter == change.before.filter_of(name) {
            mistakes.extend(check_kept_filter(change, queue, name, &group.filter));
        } else if !group.filter.is_empty() {
            mistakes.extend(check_new_filter(change, linked, name, &group.filter));
            last_new_filter = Some(name);
        }
    }
    let dead_letters = format!("{queue}{DLQ_SUFFIX}");
    for (name, filter) in &linked.dead_letter_filters {
        mistakes.extend(check_kept_filter(change, &dead_letters, name, filter));
    }

    if let Some(name) = last_new_filter.filter(|_| linked.filter_bytes > GROUP_FILTERS_BYTES_MAX) {
        let text = format!(
            "the filters of the groups of `{queue}` may have {GROUP_FILTERS_BYTES_MAX} bytes \
             together; shorten or remove some"
        );
        let error = ErrorCode::InvalidArgument.with(text).detail("limit", GROUP_FILTERS_BYTES_MAX);
        mistakes.push(Mistake::new(DefinitionPart::Filter, name, error));
    }
}

fn check_lanes(
    Change { before, after, .. }: &Change,
    name: &str,
    group: &Group,
) -> Option<Mistake> {
    let limits = group.options.lane_limits;
    let is_same = before.groups.get(name).is_some_and(|old| old.options == group.options);
    let kind = match after.options.mode {
        _ if is_same || limits == OwnLimits::default() => return None,
        Mode::Stream => "a stream",
        Mode::Queue if after.name.ends_with(DLQ_SUFFIX) => "a dead letter queue",
        Mode::Queue => return None,
    };
    let key = match limits {
        OwnLimits { max_in_flight: Some(_), .. } => "lane_max_in_flight",
        OwnLimits { rate: Some(_), .. } => "lane_rate",
        _ => "lane_burst",
    };
    let text = format!(
        "`{}` is {kind}, which has no lanes; limit the whole group with `max_in_flight` or `rate`",
        after.name
    );
    Some(Mistake::new(DefinitionPart::Group, name, ErrorCode::WrongMode.with(text)).key(key))
}

fn check_new_filter(
    change: &Change,
    linked: &Linked,
    group: &str,
    expression: &str,
) -> Option<Mistake> {
    let queue = &change.after.name;
    let mistake = |error| Mistake::new(DefinitionPart::Filter, group, error);
    // A `.dlq` has the contract of the queue that its letters come from.
    let source = queue.strip_suffix(DLQ_SUFFIX);
    let of_source = source.and_then(|source| linked.registry.get(source)?.active().cloned());
    let contract = if source.is_some() {
        of_source.as_ref().map(|it| &it.contract)
    } else {
        change.after.compiled()
    };
    let owner = source.unwrap_or(queue);
    let Some(contract) = contract else {
        let help = "give the queue a contract with `message`, or remove `where`";
        return Some(mistake(no_contract_for_filter(owner)).help(help));
    };

    match linked.registry.filter(contract, expression) {
        Err(error) => {
            let ExpressionError { message, line, column, suggestion, .. } = &error;
            let example = "write an expression such as 'total_cents > 100'";
            Some(
                mistake(filter_error(owner, expression, &error))
                    .what(format!(
                        "where: {message} (line {line}, column {column} of the expression)"
                    ))
                    .help(suggestion.as_deref().unwrap_or(example)),
            )
        }
        Ok(filter) if filter.uses_now() => {
            let text = "the filter of a group may not use `now`, because its result for a message \
                must never change; compare with a fixed `timestamp(...)`, or give the messages a \
                time to live";
            Some(mistake(ErrorCode::InvalidExpression.with(text).detail("queue", queue)))
        }
        // The stored messages would appear not to match, and the group would lose them.
        Ok(_) if change.changes_contract() && linked.has_messages => {
            let conflict = contract.filter_error_after(change.before.compiled(), expression)?;
            let text = format!(
                "where: {}; apply this when the queue is empty, or with `where = \"{NO_FILTER}\"` \
                 until then",
                conflict.message
            );
            let mut misread = mistake(ErrorCode::SchemaIncompatible.with(text));
            misread.report.can_be_forced = conflict.can_be_forced;
            Some(misread)
        }
        Ok(_) => None,
    }
}

/// Checks a filter that stays against a changed contract. `of` is the queue of its group.
fn check_kept_filter(change: &Change, of: &str, group: &str, expression: &str) -> Option<Mistake> {
    if expression.is_empty() || !change.changes_contract() {
        return None;
    }
    let queue = &change.after.name;
    let update = format!("qwer-q group update {group} -q {of} --where");
    let Some(contract) = change.after.compiled() else {
        let text = format!(
            "the filter of group `{group}` needs the contract of `{queue}`; remove the filter \
             first: `{update} none`"
        );
        let error = ErrorCode::InvalidArgument.with(text).detail("queue", queue);
        return Some(Mistake::new(DefinitionPart::Contract, "", error));
    };

    let conflict = contract.filter_error_after(change.before.compiled(), expression)?;
    let what = format!(
        "the new contract breaks the filter of {}: {}",
        named(of, group, None),
        conflict.message
    );
    let finding = wire::SchemaFinding {
        rule: FILTER_RULE.to_owned(),
        path: if of == queue { format!("group {group}") } else { format!("group {group} of {of}") },
        before: format!("its filter is `{}`", excerpt(expression)),
        after: conflict.message,
        breaks_old_readers: true,
        what: "the new version breaks the filter of a group".to_owned(),
        instead: format!("keep the field, or change the filter first: `{update} EXPRESSION|none`"),
        version: change.before.version(),
        ..wire::SchemaFinding::default()
    };
    let (at, help) = if of == queue {
        let help = "keep the field, or declare the group with another `where`; \"none\" removes it";
        ((DefinitionPart::Filter, group), help.to_owned())
    } else {
        ((DefinitionPart::Contract, ""), finding.instead.clone())
    };
    Some(Mistake::misfit(at, queue, &what, finding, conflict.can_be_forced).help(help))
}

/// Returns the error for a filter on a queue without a contract.
#[must_use]
pub fn no_contract_for_filter(queue: &str) -> wire::Error {
    let queue = excerpt(queue);
    let text = format!(
        "a filter reads the fields of a contract, and queue `{queue}` has none; register one with \
         `qwer-q contract register -q {queue} -p FILE -m TYPE`"
    );
    ErrorCode::ContractRequired.with(text).detail("queue", queue)
}

/// Returns the error for a filter that does not compile.
#[must_use]
pub fn filter_error(queue: &str, expression: &str, error: &ExpressionError) -> wire::Error {
    let mut refusal = ErrorCode::InvalidExpression.with(error.to_string()).detail("queue", queue);
    refusal = refusal.detail("line", error.line).detail("column", error.column);
    if expression.len() <= EXPRESSION_BYTES_MAX {
        refusal = refusal.detail("expression", expression);
    }
    if let Some(suggestion) = &error.suggestion {
        refusal = refusal.detail("suggestion", suggestion);
    }
    refusal
}
