//! Checks the contract against the options that depend on it: `lane_by` and `find_by` name one of
//! its fields, and `rules = "enforce"` needs valid value rules.

use qwerq_core::QueueOptions;
use qwerq_core::options::Rules;
use qwerq_proto::wire::{self, DefinitionPart};
use qwerq_proto::{ErrorCode, Excerpt, FIND_RULE, LANE_RULE, printable};

use crate::{Change, Linked, Mistake};

/// The maximum number of invalid rules that get a mistake.
const RULES_MAX: usize = 20;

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

const FIELD_OPTIONS: [FieldOption; 2] = [
    FieldOption {
        name: "lane_by",
        flag: "--lane-by",
        rule: LANE_RULE,
        path: |options| &options.lane_by,
        does: "takes its lanes from",
        user: "a lane",
        purpose: "that gives the lane",
    },
    FieldOption {
        name: "find_by",
        flag: "--find-by",
        rule: FIND_RULE,
        path: |options| &options.find_by,
        does: "finds its messages by",
        user: "find",
        purpose: "by which messages are found",
    },
];

pub(super) fn check(change: &Change, linked: &Linked, mistakes: &mut Vec<Mistake>) {
    check_value_rules(change, mistakes);
    mistakes.extend(check_predefined_rules(change, linked));
    for option in &FIELD_OPTIONS {
        mistakes.extend(check_field(change, option).map(|mistake| mistake.key(option.name)));
    }
}

fn check_field(change: &Change, option: &FieldOption) -> Option<Mistake> {
    let FieldOption { name, flag, does, .. } = option;
    let queue = &change.after.name;
    let path = (option.path)(&change.after.options);
    let old_path = (option.path)(&change.before.options);
    if path.is_empty() || path == old_path && !change.changes_contract() {
        return None;
    }
    let mistake = |error| Mistake::new(DefinitionPart::Queue, "", error);

    let Some(contract) = change.after.compiled() else {
        let error = if change.changes_contract() {
            ErrorCode::InvalidArgument.with(format!(
                "queue `{queue}` {does} the field `{path}` of its contract; remove the option \
                 first: qwer-q queue update {queue} {flag} none"
            ))
        } else if old_path.is_empty() {
            ErrorCode::ContractRequired.with(format!(
                "{name} names a field of the contract, and queue `{queue}` has none; register \
                 one, then set {name}"
            ))
        } else {
            // The path that a queue was created with may be corrected before its first version.
            return None;
        };
        let help = format!("give the queue a contract with `message`, or remove `{name}`");
        return Some(mistake(error.detail("queue", queue)).help(help));
    };

    let wrong = contract.lane_field(path).err()?;
    let cause = wrong.cause_for(option.user);
    if path != old_path {
        let text = format!("{name} cannot be `{path}`: {cause}; {}", wrong.suggestion());
        return Some(mistake(ErrorCode::InvalidArgument.with(text).detail("field", name)));
    }
    let finding = wire::SchemaFinding {
        rule: option.rule.to_owned(),
        path: path.to_owned(),
        before: format!("the queue {does} this field"),
        after: format!("{cause}; {}", wrong.suggestion()),
        breaks_old_readers: true,
        what: format!("the new version lacks the field {}", option.purpose),
        instead: format!(
            "keep the field, or change the option first: qwer-q queue update {queue} {flag} FIELD|none"
        ),
        version: change.before.version(),
        ..wire::SchemaFinding::default()
    };
    let what = format!(
        "queue `{queue}` {does} `{path}`, but {name} cannot be that field: {}",
        finding.after
    );
    let help = format!("keep the field, or set `{name}` to another field or to \"none\"");
    Some(Mistake::misfit((DefinitionPart::Queue, ""), queue, &what, finding, false).help(help))
}

/// Refuses to enforce a rule that the broker would ignore.
fn check_value_rules(change: &Change, mistakes: &mut Vec<Mistake>) {
    let Change { after, is_new, .. } = change;
    let is_checked = after.options.rules == Rules::Enforce && change.rechecks_schedules();
    let Some(contract) = after.compiled().filter(|_| is_checked) else { return };
    let queue = &after.name;
    let verb = if *is_new { "create" } else { "update" };
    for rule in contract.value_rules().invalid_rules().iter().take(RULES_MAX) {
        let rule = Excerpt::<1_024>::from(rule.to_string());
        let text = format!(
            "queue `{queue}` cannot enforce an invalid value rule: {}; correct it and register \
             the contract, or enforce no rule with `qwer-q queue {verb} {queue} --rules warn`",
            printable::line(&rule)
        );
        let error = ErrorCode::SchemaInvalid.with(text).detail("queue", queue);
        let mistake = Mistake::new(DefinitionPart::Contract, "", error).key("rules");
        mistakes.push(mistake.help("correct the rule, or set `rules = \"warn\"`"));
    }
}

/// Refuses new files for a registered version if they change the expression of a predefined rule. A
/// version is immutable, but its fingerprint does not cover those expressions.
fn check_predefined_rules(Change { after, .. }: &Change, linked: &Linked) -> Option<Mistake> {
    let new = after.contract.as_ref()?;
    let version = new.stored.as_ref().filter(|stored| **stored != new.record)?.version;
    let registered = linked.registry.get(&after.name)?;
    let rule = new
        .compiled
        .contract
        .predefined_rule_changed_since(&registered.version(version)?.contract)?;
    let text = format!(
        "the predefined rule {} has a different expression than in version {version} of `{}`, \
         which cannot change; to make a new version, give that rule another field number",
        qwerq_proto::excerpt(rule),
        after.name
    );
    let error = ErrorCode::SchemaInvalid.with(text).detail("queue", &after.name);
    Some(Mistake::new(DefinitionPart::Contract, "", error))
}
