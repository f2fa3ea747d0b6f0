//! Warns about a new field that the project's model requires. This never fails the check: only a
//! broker knows whether older messages or their publishers still exist.

use qwerq::SchemaFinding;
use qwerq_codegen::contract::ContractSource;
use qwerq_contracts::compatibility::REQUIRED_FIELD_RULE;
use qwerq_contracts::registry::Side;
use qwerq_contracts::{Answer, Contract};

use crate::commands::r#gen::inference::RequiredFields;

/// Returns a warning for each of the `required` fields that `after` adds to `before`.
pub(super) fn findings(
    required: &RequiredFields,
    before: &ContractSource,
    after: &ContractSource,
) -> Vec<SchemaFinding> {
    if required.is_empty() {
        return Vec::new();
    }
    // The comparison has reported a contract that cannot be read.
    let (Some(old), Some(new)) = (compile(before), compile(after)) else { return Vec::new() };

    let mut added = new.additions(Side::Message, &old, &old, None).missing;
    added.extend(new.additions(Side::Reply, &old, &old, None).missing);
    let mut findings = Vec::new();
    for path in added {
        let Some(reason) = required.get(&path) else { continue };
        let (problem, remedy) = reason.split_once("; ").unwrap_or((reason, ""));
        findings.push(SchemaFinding {
            rule: REQUIRED_FIELD_RULE.to_owned(),
            after: "required by the model".to_owned(),
            new_place: new.place_of(&path),
            what: format!("The model requires this new field, but {problem}."),
            instead: format!("{remedy}; `qwer-q apply --check` tells whether older messages exist"),
            path,
            ..SchemaFinding::default()
        });
    }
    findings
}

fn compile(contract: &ContractSource) -> Option<Contract> {
    let answer = Answer::either(contract.reply_type.as_deref(), contract.result_type.as_deref());
    Contract::restore(&contract.descriptor_set, &contract.message_type, answer).ok()
}
