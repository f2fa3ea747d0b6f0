//! The checks of Go files and modules.

use super::files::{Files, Language};
use crate::step::{Step, root};

const GO: Language = Language { extensions: &["go"], interpreters: &[] };
const MODULES: Language = Language { extensions: &["mod"], interpreters: &[] };

/// Returns the steps that run gofmt on each file, and `go vet` on each module.
pub(super) fn steps(files: &Files) -> Vec<Step> {
    let mut steps = vec![Step::new("go format", "gofmt", &["-d"]).args(files.to_lint(&GO))];
    for manifest in files.to_type_check(&MODULES) {
        let folder = manifest.parent().expect("a file is in a folder");
        let name = format!("go vet in {}", folder.display());
        steps.push(Step::new(&name, "go", &["vet", "./..."]).directory(&root().join(folder)));
    }
    steps
}
