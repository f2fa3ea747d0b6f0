//! The checks of shell scripts, GitHub workflows, Ruby and PHP.

use super::files::{Files, Language};
use crate::step::Step;

const SHELL: Language = Language { extensions: &["bash", "sh"], interpreters: &["bash", "sh"] };
const PHP: Language = Language { extensions: &["php"], interpreters: &[] };
const RUBY: Language = Language { extensions: &["rb"], interpreters: &[] };
const YAML: Language = Language { extensions: &["yaml", "yml"], interpreters: &[] };

const ACTIONLINT: &str = "github.com/rhysd/actionlint/cmd/actionlint@v1.7.12";

/// Returns the steps that run ShellCheck, actionlint, and the checks of the Ruby and PHP
/// interpreters. actionlint also passes the scripts inside a workflow to ShellCheck.
pub(super) fn steps(files: &Files) -> Vec<Step> {
    let mut workflows = files.to_lint(&YAML);
    workflows.retain(|file| file.with_file_name("").ends_with(".github/workflows"));
    let mut steps = vec![
        Step::new("shell lints", "shellcheck", &[]).args(files.to_lint(&SHELL)),
        Step::new("workflows", "go", &["run", ACTIONLINT, "-pyflakes="]).args(workflows),
    ];
    for (language, tool, flag) in [(PHP, "php", "-l"), (RUBY, "ruby", "-wc")] {
        for file in files.to_lint(&language) {
            let name = format!("syntax of {}", file.display());
            steps.push(Step::new(&name, tool, &[flag]).args([file]));
        }
    }
    steps
}
