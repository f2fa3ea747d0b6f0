//! The checks of JavaScript and TypeScript files.

use std::path::Path;

use super::files::{Files, Language};
use super::try_install;
use crate::browser;
use crate::step::{Step, root};
use crate::typescript::{self, RUNTIME, TOOLS};

const JAVASCRIPT: Language = Language {
    extensions: &["cjs", "cts", "js", "jsx", "mjs", "mts", "ts", "tsx"],
    interpreters: &[],
};

/// The folders whose TypeScript the client's `npm test` compiles, with stricter settings.
const CLIENT_FOLDERS: [&str; 3] = ["bench", "src", "test"];

/// Installs Prettier, ESLint and TypeScript, and returns their steps.
pub(super) fn steps(files: &Files) -> Vec<Step> {
    try_install(typescript::install_for_checks);
    // The client's packages include the types of Node.
    try_install(typescript::install);
    // The browser tests get their types from playwright-core.
    try_install(browser::install);

    let linted = files.to_lint(&JAVASCRIPT);
    let mut typed = files.to_type_check(&JAVASCRIPT);
    typed.retain(|file| !is_compiled_with_client(file));
    vec![
        step("javascript format", "prettier", "--check", "prettier.json").args(&linted),
        step("javascript lints", "eslint", "--max-warnings=0", "eslint.config.js").args(&linted),
        Step::new("javascript types", "node", &[&format!("{TOOLS}/check_types.js")]).args(typed),
        client_with_oldest_compiler(),
    ]
}

/// Users compile the client's sources with their own TypeScript, which may be as old as 5.9.
///
/// The tools pin that version as `typescript`, because typescript-eslint needs the JavaScript API
/// that TypeScript 7 has replaced. The other type checks use `typescript-7`.
fn client_with_oldest_compiler() -> Step {
    let tsc = format!("{TOOLS}/node_modules/typescript/bin/tsc");
    let project = format!("{RUNTIME}/tsconfig.package.json");
    Step::new("typescript client with tsc 5.9", "node", &[&tsc, "--noEmit", "--project", &project])
}

fn is_compiled_with_client(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "ts")
        && CLIENT_FOLDERS.iter().any(|name| file.starts_with(Path::new(RUNTIME).join(name)))
}

fn step(name: &str, tool: &str, flag: &str, config: &str) -> Step {
    let tools = root().join(TOOLS);
    let tool = tools.join("node_modules/.bin").join(tool);
    Step::new(name, &tool.to_string_lossy(), &[flag, "--config"]).args([tools.join(config)])
}
