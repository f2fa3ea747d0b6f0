//! The checks of shell scripts and GitHub workflows.

use super::files::{Files, Language};
use crate::step::Step;

const SHELL: Language = Language { extensions: &["bash", "sh"], interpreters: &["bash", "sh"] };
const YAML: Language = Language { extensions: &["yaml", "yml"], interpreters: &[] };

const ACTIONLINT: &str = "github.com/rhysd/actionlint/cmd/actionlint@v1.7.12";

/// Returns the steps that run ShellCheck and actionlint. actionlint also passes the scripts inside
/// a workflow to ShellCheck.
pub(super) fn steps(files: &Files) -> Vec<Step> {
    let mut workflows = files.to_lint(&YAML);
    workflows.retain(|file| file.with_file_name("").ends_with(".github/workflows"));
    vec![
        Step::new("shell lints", "shellcheck", &[]).args(files.to_lint(&SHELL)),
        Step::new("workflows", "go", &["run", ACTIONLINT, "-pyflakes="]).args(workflows),
    ]
}
