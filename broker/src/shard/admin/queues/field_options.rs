//! Keeps the options that name a field, `lane_by` and `find_by`, consistent with a queue's
//! contract: whichever of the two changes, the active version must have the field.
//!
//! A queue that is created with such an option has no contract yet. With `lane_by` it accepts no
//! message until it has one. Payloads are read in `publish/lane.rs` and `find_field.rs`.

use qwerq_contracts::Contract;
use qwerq_core::{Queue, QueueOptions};
use qwerq_proto::{ErrorCode, FIND_RULE, LANE_RULE, wire};

use crate::shard::admin::Planner;

/// An option that names a field, with the phrases for its error messages.
struct FieldOption {
    name: &'static str,
    flag: &'static str,
    rule: &'static str,
    path: fn(&QueueOptions) -> &str,
    /// Completes "the queue ... this field".
    does: &'static str,
    /// Completes "... needs one string, integer or enum".
    user: &'static str,
    /// Completes "the field ...".
    purpose: &'static str,
}

const FIELD_OPTIONS: &[FieldOption] = &[
    FieldOption {
        name: "lane_by",
        flag: "--lane-by",
        rule: LANE_RULE,
        path: |options| options.lane_by.as_str(),
        does: "takes its lanes from",
        user: "a lane",
        purpose: "that gives the lane",
    },
    FieldOption {
        name: "find_by",
        flag: "--find-by",
        rule: FIND_RULE,
        path: |options| options.find_by.as_str(),
        does: "finds its messages by",
        user: "find",
        purpose: "by which messages are found",
    },
];

/// The options that are set, each with its path.
fn set_in(options: &QueueOptions) -> impl Iterator<Item = (&'static FieldOption, &str)> {
    FIELD_OPTIONS
        .iter()
        .map(move |option| (option, (option.path)(options)))
        .filter(|(_, path)| !path.is_empty())
}

impl Planner<'_> {
    /// Checks the fields that an update names.
    pub(in crate::shard::admin) fn check_field_options(
        &self,
        queue: &Queue,
        options: &QueueOptions,
    ) -> Result<(), wire::Error> {
        let mut changed =
            set_in(options).filter(|(option, path)| *path != (option.path)(&queue.options));
        changed.try_for_each(|(option, path)| self.check_field(queue, option, path))
    }

    fn check_field(
        &self,
        queue: &Queue,
        option: &FieldOption,
        path: &str,
    ) -> Result<(), wire::Error> {
        let name = &queue.name;
        let contract = self.view.deps.registry.get(&queue.name);
        let what = option.name;
        let Some(active) = contract.as_ref().and_then(|contract| contract.active()) else {
            // The path that the queue was created with may be corrected before the first version is
            // registered.
            if !(option.path)(&queue.options).is_empty() {
                return Ok(());
            }
            let text = format!(
                "{what} names a field of the contract, and queue `{name}` has none; register one, \
                 then set {what}"
            );
            return Err(ErrorCode::ContractRequired.with(text).detail("queue", name));
        };

        active.contract.lane_field(path).map(drop).map_err(|wrong| {
            let text = format!(
                "{what} cannot be `{path}`: {}; {}",
                wrong.cause_for(option.user),
                wrong.suggestion()
            );
            ErrorCode::InvalidArgument.with(text).detail("field", what)
        })
    }

    /// Checks a registered version that is to become the active one again.
    pub(in crate::shard::admin) fn check_version_keeps_fields(
        &self,
        queue: &Queue,
        version: u32,
    ) -> Result<(), wire::Error> {
        let contract = self.view.deps.registry.get(&queue.name);
        let version = contract.as_ref().and_then(|contract| contract.version(version));
        version.map_or(Ok(()), |version| check_keeps_fields(queue, &version.contract))
    }
}

fn lost(
    queue: &Queue,
    contract: &Contract,
    option: &FieldOption,
    path: &str,
) -> Option<wire::SchemaFinding> {
    let wrong = contract.lane_field(path).err()?;
    Some(wire::SchemaFinding {
        rule: option.rule.to_owned(),
        path: path.to_owned(),
        before: format!("the queue {} this field", option.does),
        after: format!("{}; {}", wrong.cause_for(option.user), wrong.suggestion()),
        breaks_old_readers: true,
        what: format!("the new version lacks the field {}", option.purpose),
        instead: format!(
            "keep the field, or change the option first: qwer-q queue update {} {} FIELD|none",
            queue.name, option.flag
        ),
        version: queue.schemas().active().map_or(0, |active| active.version),
        ..wire::SchemaFinding::default()
    })
}

/// A finding for each field that a contract lacks.
pub(in crate::shard::admin) fn missing_field_findings(
    queue: &Queue,
    contract: &Contract,
) -> Vec<wire::SchemaFinding> {
    set_in(&queue.options)
        .filter_map(|(option, path)| lost(queue, contract, option, path))
        .collect()
}

/// Checks a contract that is to become the active one. `force` does not override this.
pub(in crate::shard::admin) fn check_keeps_fields(
    queue: &Queue,
    contract: &Contract,
) -> Result<(), wire::Error> {
    let first = set_in(&queue.options)
        .find_map(|(option, path)| Some((option, lost(queue, contract, option, path)?)));
    let Some((FieldOption { does, rule, .. }, wire::SchemaFinding { path, after, instead, .. })) =
        first
    else {
        return Ok(());
    };

    let name = &queue.name;
    let text = format!(
        "queue `{name}` {does} `{path}`, so its contract must have that field, even with \
         --force:\n  {after}\n  {instead}"
    );
    Err(ErrorCode::SchemaIncompatible
        .with(text)
        .detail("queue", name)
        .detail("rule", rule)
        .detail("path", path))
}

/// Refuses to delete a queue's contract while an option names one of its fields.
pub(in crate::shard::admin) fn check_needs_no_contract(queue: &Queue) -> Result<(), wire::Error> {
    let Some((FieldOption { does, flag, .. }, path)) = set_in(&queue.options).next() else {
        return Ok(());
    };
    let name = &queue.name;
    let text = format!(
        "queue `{name}` {does} the field `{path}` of its contract; remove the option first: \
         qwer-q queue update {name} {flag} none"
    );
    Err(ErrorCode::InvalidArgument.with(text).detail("queue", name))
}
