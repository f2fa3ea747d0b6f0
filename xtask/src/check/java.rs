//! The check of Java files. Their tests compile them with every warning as an error, because they
//! need generated code.

use super::files::{Files, Language};
use super::try_install;
use crate::step::Step;
use crate::stubs;

const JAVA: Language = Language { extensions: &["java"], interpreters: &[] };

/// Installs google-java-format, and returns its step.
pub(super) fn steps(files: &Files) -> Vec<Step> {
    try_install(stubs::install_formatter);
    let formatter = stubs::formatter();
    let missing = (!formatter.exists()).then(|| "google-java-format is not installed".to_owned());
    let step = Step::new("java format", "java", &["-jar"])
        .args([&formatter])
        .args(["--dry-run", "--set-exit-if-changed"])
        .args(files.to_lint(&JAVA));
    vec![step.blocked_by(missing)]
}
