//! Compares our compatibility check with `buf breaking`, on thousands of mutated public schemas.
//!
//! Our levels wire, wire-json and source (full, last) correspond to buf's categories WIRE,
//! WIRE_JSON and PACKAGE. A table in docs/reference/compatibility.md explains each disagreement.
//! The test fails on a disagreement that the table lacks, and on a row that no pair produces.
//! `cargo xtask test --full` installs the schemas and buf.

mod command;
mod mutate;
mod originals;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};

use verdicts::{Disagreement, documented};

use crate::report::{in_target, installed, print_uncaptured};

/// The seed for choosing and mutating files.
const SEED: u64 = 20_261_201;

/// The number of pairs to compare.
const PAIRS: usize = 2_400;

#[test]
fn buf_agrees_except_for_documented_differences() {
    let Some(buf) = installed(in_target("python/bin/buf")) else { return };
    let Some(corpus) = installed(in_target("corpus/google-proto-files-5.0.3")) else { return };
    let pairs = mutate::pairs(&originals::take(&corpus, SEED), SEED, PAIRS);
    let mut shown: BTreeMap<Disagreement, Vec<String>> = BTreeMap::new();
    let mut agreed = 0;
    let changes: Vec<_> = pairs.iter().map(verdicts::changes).collect();
    for level in verdicts::LEVELS {
        let theirs = command::breaking(&buf, &pairs, level.category);
        for (number, pair) in pairs.iter().enumerate() {
            let ours = verdicts::ours(&changes[number], level.level);
            let theirs = theirs.get(&number).cloned().unwrap_or_default();
            if ours.is_empty() == theirs.is_empty() {
                agreed += 1;
                continue;
            }
            for disagreement in Disagreement::of(level.name, pair.change, &ours, &theirs) {
                shown.entry(disagreement).or_default().push(pair.story.clone());
            }
        }
    }

    print_uncaptured(&format!(
        "{} pairs at 3 levels: buf agrees {agreed} times, {} kinds of disagreement",
        pairs.len(),
        shown.len()
    ));
    let known = documented();
    let found: BTreeSet<_> = shown.keys().cloned().collect();
    let new: Vec<_> = found
        .difference(&known)
        .map(|new| format!("{new}: {:?}", &shown[new][..shown[new].len().min(3)]))
        .collect();
    assert!(new.is_empty(), "not in docs/reference/compatibility.md:\n{}", new.join("\n"));

    let stale: Vec<_> = known.difference(&found).map(ToString::to_string).collect();
    assert!(
        stale.is_empty(),
        "in docs/reference/compatibility.md, and shown by no pair:\n{}",
        stale.join("\n")
    );
}
