//! Removes clap's spelling suggestions where following one could do harm.
//!
//! clap compares only letters, so it answers `apply --format` with `--force`, and `token renew`
//! with `revoke`.

use clap::error::{ContextKind, ContextValue};

use super::typo::is_typo;

/// The flags that delete, skip or repeat messages, widen a change, or override a safeguard.
const FLAGS: &[&str] = &[
    "--accept-failures",
    "--ack",
    "--admin",
    "--all",
    "--all-groups",
    "--allow-compatible",
    "--cluster-bootstrap",
    "--force",
    "--nack",
    "--no-headers",
    "--prune",
    "--rebind",
    "--reject",
    "--repair",
    "--skip",
    "--take-over",
    "--with-dead-letters",
    "--yes",
];

/// The commands that cannot be undone. They are still suggested for an obvious misspelling.
const COMMANDS: &[&str] = &[
    "cancel", "delete", "drop", "purge", "recover", "redrive", "reject", "release", "remove",
    "retire", "revoke", "rotate", "seek",
];

/// Removes the harmful flags and commands that `error` suggests.
pub fn remove(error: &mut clap::Error) {
    remove_flag(error);
    remove_commands(error);
}

fn remove_flag(error: &mut clap::Error) {
    let flag = context(error, ContextKind::SuggestedArg);
    if FLAGS.contains(&flag.as_str()) {
        error.remove(ContextKind::SuggestedArg);
        // The usage line includes the suggested flag.
        error.remove(ContextKind::Usage);
    }
    if flag == "--all-groups" {
        let tip = "without flags, all dead letters return to the groups in which they failed";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }

    // For a flag before its subcommand, the tip reads `'redrive --all-groups' exists`.
    let tip = context(error, ContextKind::Suggested);
    let typed = context(error, ContextKind::InvalidArg);
    if tip.split([' ', '\'']).any(|word| word != typed && FLAGS.contains(&word)) {
        error.remove(ContextKind::Suggested);
    }
}

fn remove_commands(error: &mut clap::Error) {
    let typed = context(error, ContextKind::InvalidSubcommand);
    let Some(ContextValue::Strings(mut commands)) = error.remove(ContextKind::SuggestedSubcommand)
    else {
        return;
    };

    commands.retain(|command| !COMMANDS.contains(&command.as_str()) || is_typo(&typed, command));
    if !commands.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(commands));
    }
}

fn context(error: &clap::Error, kind: ContextKind) -> String {
    error.get(kind).map(ToString::to_string).unwrap_or_default()
}
