//! Warns about value rules that cannot be evaluated, such as an `int32` rule on an `int64` field.

use qwerq_codegen::contract::ContractSource;
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_contracts::{Answer, Contract, bundled};

/// Returns one warning per invalid rule in the messages, replies and results of `contracts`.
pub(super) fn warnings(contracts: &[ContractSource]) -> Diagnostics {
    let import = bundled::VALIDATE.as_bytes();
    let mut warnings = Vec::new();
    for source in contracts {
        // Most schemas do not import the rules, and need not be linked.
        if !source.descriptor_set.windows(import.len()).any(|bytes| bytes == import) {
            continue;
        }
        let answer = Answer::either(source.reply_type.as_deref(), source.result_type.as_deref());
        let Ok(contract) = Contract::restore(&source.descriptor_set, &source.message_type, answer)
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
