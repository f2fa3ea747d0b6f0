//! Runs Cargo from a program that Cargo itself has started: a test or `xtask`.

use std::process::Command;

/// Cargo [without the package](without_package) of the running program.
pub fn command() -> Command {
    without_package(Command::new(env!("CARGO")))
}

/// Removes the variables that describe the running program's package from a Cargo command. The
/// build script of `ring` watches them, so each caller would otherwise recompile `ring` and
/// everything that depends on it.
pub fn without_package(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| {
            name.starts_with("CARGO_PKG_")
                || name.starts_with("CARGO_MANIFEST_")
                || name == "OUT_DIR"
        }) {
            command.env_remove(name);
        }
    }
    command
}
