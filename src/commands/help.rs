//! The first page of `--help`, which lists the commands by when people need them. clap has only one
//! heading for all commands.

use std::fmt::Write;

use clap::CommandFactory;

use super::Arguments;

/// The headings and their commands. Each command appears exactly once.
pub(super) const GROUPS: [(&str, &[&str]); 3] = [
    (
        "Every day",
        &[
            "demo", "init", "dev", "serve", "apply", "gen", "publish", "consume", "call", "queue",
            "contract", "group", "schedule", "outbox",
        ],
    ),
    (
        "On call",
        &["status", "explain", "find", "message", "dlq", "peek", "cancel", "lane", "audit"],
    ),
    (
        "Operating",
        &[
            "cluster",
            "token",
            "cert",
            "health",
            "backup",
            "restore",
            "export",
            "doctor",
            "compact",
            "bench",
            "completions",
            "man",
        ],
    ),
];

/// Returns the command-line definition, with the grouped help page.
pub(crate) fn command_line() -> clap::Command {
    let root = Arguments::command();
    let header = *root.get_styles().get_header();
    let literal = *root.get_styles().get_literal();
    let mut page = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        writeln!(page, "\n{header}{heading}:{header:#}").expect("a string takes all text");
        for name in names {
            let about = root
                .find_subcommand(name)
                .and_then(clap::Command::get_about)
                .expect("each name is a command with a summary");
            writeln!(page, "  {literal}{name:<11}{literal:#}  {about}")
                .expect("a string takes all text");
        }
    }
    root.help_template(format!("{page}\n{header}Options:{header:#}\n{{options}}{{after-help}}"))
}
