//! The figures of the last release, which are committed in `recorded.toml`.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde::{Deserialize, Serialize};

use super::Figure;
use crate::support::child::Finish;

const HEADER: &str =
    "# The scorecard writes this file when QWERQ_RECORD names a released binary.\n\n";

/// Returns the version that a binary reports.
pub(super) fn release_of(binary: &str) -> String {
    let output = Command::new(binary).arg("--version").finish();
    let text = String::from_utf8(output.stdout).expect("the version is text");
    text.split_whitespace().nth(1).expect("the version follows the name").to_owned()
}

/// The values of one run of a row, by the figure's name.
type Values = BTreeMap<String, usize>;

#[derive(Serialize, Deserialize)]
pub(super) struct Recorded {
    /// The version that was measured.
    pub(super) release: String,
    /// The values by the row's name.
    rows: BTreeMap<String, Values>,
}

impl Recorded {
    pub(super) fn load() -> Recorded {
        let text = fs::read_to_string(path()).expect("the file is committed");
        toml::from_str(&text).expect("the file has a release, and a table for each row")
    }

    pub(super) fn save(&self) {
        let text = toml::to_string(self).expect("maps of numbers are valid TOML");
        fs::write(path(), format!("{HEADER}{text}")).expect("the file is writable");
    }

    /// Stores a row's figures, and discards all figures of another release.
    pub(super) fn insert(&mut self, row: &str, release: &str, figures: &[Figure]) {
        if self.release != release {
            *self = Recorded { release: release.to_owned(), rows: BTreeMap::new() };
        }
        let values = figures.iter().map(|figure| (figure.name.clone(), figure.value)).collect();
        self.rows.insert(row.to_owned(), values);
    }

    pub(super) fn value(&self, row: &str, figure: &str) -> Option<usize> {
        self.rows.get(row)?.get(figure).copied()
    }
}

fn path() -> PathBuf {
    crate::support::root().join("tests/cluster/slow_compat/fleet/scorecard/recorded.toml")
}
