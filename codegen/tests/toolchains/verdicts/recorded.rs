//! What protoc says of each input, as it is committed: a line for each rule, with one sign for each
//! place.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::{fs, path::PathBuf};

use super::inputs::Input;

/// By the name of an input: whether protoc accepts it.
pub(crate) struct Verdicts(BTreeMap<String, bool>);

fn file() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/toolchains/verdicts/verdicts.txt"))
}

impl Verdicts {
    pub(crate) fn new(inputs: &[Input], accepted: &[bool]) -> Verdicts {
        Verdicts(
            inputs.iter().map(|input| input.name.clone()).zip(accepted.iter().copied()).collect(),
        )
    }

    /// Reads them; the signs of a line are in the order in which the names of its inputs are
    /// sorted.
    pub(crate) fn committed() -> Verdicts {
        let text = fs::read_to_string(file()).expect("the verdicts are committed");
        let lines: BTreeMap<&str, &str> =
            text.lines().filter_map(|line| line.split_once(' ')).collect();
        let mut verdicts = BTreeMap::new();
        for (rule, names) in by_rule(super::inputs::all().into_iter().map(|input| input.name)) {
            let signs = lines.get(rule.as_str()).copied().unwrap_or_default();
            assert_eq!(
                signs.len(),
                names.len(),
                "verdicts.txt is not made of these inputs at {rule}; run `cargo xtask bless`"
            );
            verdicts.extend(names.into_iter().zip(signs.chars().map(|sign| sign == '+')));
        }
        Verdicts(verdicts)
    }

    pub(crate) fn accepts(&self, name: &str) -> bool {
        self.0[name]
    }

    pub(crate) fn commit(&self) {
        let mut text = String::new();
        for (rule, names) in by_rule(self.0.keys().cloned()) {
            let signs: String =
                names.iter().map(|name| if self.0[name] { '+' } else { '-' }).collect();
            writeln!(text, "{rule} {signs}").expect("a string takes text");
        }
        fs::write(file(), text).expect("the file can be written");
    }
}

fn by_rule(names: impl Iterator<Item = String>) -> BTreeMap<String, Vec<String>> {
    let mut rules: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for name in names {
        rules.entry(Input::rule_of(&name).to_owned()).or_default().push(name);
    }
    for names in rules.values_mut() {
        names.sort();
    }
    rules
}
