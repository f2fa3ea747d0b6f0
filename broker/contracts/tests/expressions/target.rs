//! Checks the properties that must hold for any expression text. The seeded test and cargo-fuzz
//! both call it.

use qwerq_contracts::Contract;

/// Compiles the text, and runs it on each payload. Returns whether it compiled.
pub(crate) fn expression(contract: &Contract, text: &str, payloads: &[&[u8]]) -> bool {
    match contract.filter(text) {
        Ok(filter) => {
            for payload in payloads {
                let mut steps = 0;
                let verdict = filter.matches_counting(payload, 0, &mut steps);
                assert!(steps <= 20_000 + 100 * payload.len() as u64, "it took {steps} steps");
                assert_eq!(filter.matches(payload, 0), verdict, "the verdict is always the same");
            }
            true
        }
        Err(error) => {
            let line =
                text.split('\n').nth(error.line as usize - 1).expect("the place is in the text");
            assert!(error.column as usize <= line.chars().count() + 1, "the place is in the line");
            assert!(!error.to_string().contains(char::is_control), "{error:?}");
            false
        }
    }
}
