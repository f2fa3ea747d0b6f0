//! The single-pass check agrees with the exact one on seeded and corrupted messages.

use qwerq_contracts::Unknown;
use qwerq_test_support::rng::Rng;

use super::seeded::{CONTRACTS, messages};
use super::{NOW_MS, broken};

#[test]
fn the_fast_walk_accepts_nothing_that_the_exact_walks_refuse() {
    let mut rng = Rng::new(2);
    let mut fast = 0;
    let mut merged = 0;
    let mut refused = 0;
    for (name, mut payload) in messages(1, 20_000) {
        let contract = &CONTRACTS[name];
        assert_eq!(contract.value_rules().invalid_rules(), []);
        if !payload.is_empty() && rng.percent(20) {
            let at = rng.below(payload.len());
            payload[at] ^= 1 << rng.below(8);
        }

        let is_valid = broken(contract, &payload).is_empty();
        let is_strictly_valid =
            is_valid && contract.validate_exactly(&payload, Unknown::Refuse).is_ok();
        assert_eq!(
            contract.validate_with_rules(&payload, Unknown::Refuse, NOW_MS).is_ok(),
            is_strictly_valid,
            "{name} {payload:x?}"
        );

        *match (is_valid, contract.fast_walk_accepts(&payload, Unknown::Accept, NOW_MS)) {
            (true, true) => &mut fast,
            (true, false) => &mut merged,
            (false, _) => &mut refused,
        } += 1;
    }
    assert!(fast > 2_000 && merged > 1_000 && refused > 2_000, "{fast} {merged} {refused}");
}
