//! Confirmation prompts for destructive actions. Without a terminal, `--yes` is required.

use std::io::{self, IsTerminal};

use clap::Args;
use qwerq::Refusal;

use crate::failure::Failure;
use crate::output;

#[derive(Debug, Clone, Copy, Args)]
pub struct ConfirmationArgs {
    /// Do not ask for confirmation; needed in scripts
    #[arg(short = 'y', long)]
    yes: bool,
}

impl ConfirmationArgs {
    /// Prompts for confirmation, and fails unless the user confirms or passed `--yes`. `action`
    /// completes "this would ...", such as `delete queue jobs`.
    pub fn ask(self, action: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if !on_a_terminal() {
            return Err(Failure::usage(format!(
                "this would {action}, and there is no terminal to confirm it"
            ))
            .next_step("add --yes to do it"));
        }
        ask(action)
    }

    /// Whether the user has passed `--yes`.
    pub fn is_given(self) -> bool {
        self.yes
    }

    /// Shows the harms for which the broker has refused a change, and fails unless the user accepts
    /// them on a terminal.
    pub fn accept(self, refusal: &Refusal) -> Result<(), Failure> {
        if !on_a_terminal() {
            return Err(Failure::refused(refusal, None).into_usage());
        }
        output::note_lines(&refusal.message);
        ask("make the change despite its harms")
    }

    /// Like [`Self::ask`], but proceeds without confirmation if there is no terminal.
    pub fn ask_if_interactive(self, action: &str) -> Result<(), Failure> {
        if self.yes || !on_a_terminal() { Ok(()) } else { ask(action) }
    }
}

/// Prompts for `what`. Without a terminal, fails with a hint to use `flag`.
pub fn ask_for(what: &str, flag: &str) -> Result<String, Failure> {
    if !on_a_terminal() {
        return Err(Failure::usage(format!(
            "this needs {what}, and there is no terminal to type it"
        ))
        .next_step(format!("pass it with {flag}")));
    }
    let mut answer = String::new();
    output::prompt(&format!("Type {what}:"))
        .and_then(|()| io::stdin().read_line(&mut answer))
        .map_err(|error| {
            Failure::failed(format!("cannot prompt for input: {error}"))
                .next_step(format!("pass it with {flag}"))
        })?;
    Ok(answer.trim().to_owned())
}

fn on_a_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

fn ask(action: &str) -> Result<(), Failure> {
    let mut answer = String::new();
    output::prompt(&format!("This will {action}. Continue? [y/N]"))
        .and_then(|()| io::stdin().read_line(&mut answer))
        .map_err(|error| {
            Failure::failed(format!("cannot prompt for input: {error}"))
                .next_step("add --yes to skip the question")
        })?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::failed("not confirmed, so nothing was done")),
    }
}
