//! Warns about value rules that cannot be evaluated, such as an `int32` rule on an `int64` field.

use qwerq_codegen::contract::ContractSource;
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};

use super::contracts::{Linked, answer};

/// Returns one warning per invalid rule in the messages, replies and results of `contracts`.
pub(super) fn warnings(contracts: &[ContractSource]) -> Diagnostics {
    let mut linked = Linked::default();
    let mut warnings = Vec::new();
    for source in contracts.iter().filter(|source| source.may_have_value_rules()) {
        let Ok(files) = linked.files(source) else { continue };
        let Ok(contract) = files.contract(&source.message_type, answer(source), source.fingerprint)
        else {
            continue;
        };

        for rule in contract.value_rules().invalid_rules() {
            let warning = Diagnostic::warning(rule.to_string()).help(
                "correct the rule; the broker skips it, and a client with `validate` may refuse \
                 every message",
            );
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }
    Diagnostics(warnings)
}
