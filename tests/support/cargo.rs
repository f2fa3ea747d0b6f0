//! Cargo, for a program that Cargo has started: a test or `xtask`.

use std::process::Command;

/// Cargo [without the package](without_package) of the running program.
pub fn command() -> Command {
    without_package(Command::new(env!("CARGO")))
}

/// A command that runs Cargo, without the variables that describe the running program's package.
/// The build script of `ring` watches them, so each caller would compile it again, and everything
/// that depends on it.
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
