//! The `qwer-q` command line: the broker, and all tools for operators and shell scripts.
//!
//! - `commands/` has a file per command: `queue create` is `commands/queue/create.rs`, and
//!   `publish` is `commands/publish/mod.rs`.
//! - `cli/support` (the crate `qwerq-cli-support`) has the code that commands share: input, output,
//!   connections and failures.
//! - `cli/bench`, `cli/demo` and `cli/outbox` are the crates of those three commands.
//!
//! [`run`] parses the arguments, runs one command, and returns its exit code. `main.rs` only calls
//! it, because Cargo can compile a library in parallel with the broker, but a binary only
//! afterwards.

// `output` keeps text from clients from acting on the terminal, and `println!` would bypass it.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod commands;

use std::process::ExitCode;

use clap::{ArgMatches, FromArgMatches};
use qwerq_cli_support::{broker, failure, input, output};

use broker::suggestion;
use commands::{Arguments, command_line, project_file};

/// Parses the command line, runs the command, and returns the process exit code.
pub fn run() -> ExitCode {
    input::process_one::end_on_signals();
    let parsed = matches().and_then(|matches| {
        let arguments = Arguments::from_arg_matches(&matches)
            .map_err(|error| error.format(&mut command_line()))?;
        Ok((arguments, matches))
    });
    let (arguments, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(mut error) => {
            input::harmful_tips::remove(&mut error);
            let Some(text) = output::secrets::hidden_in_usage(&error) else { error.exit() };
            text.lines().for_each(output::note);
            return failure::Failure::usage(text).exit_code();
        }
    };
    let code = match arguments.command.run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            let failure = suggestion::add_to(failure, &matches);
            if !failure.is_silent() {
                output::note_lines(failure.report());
            }
            failure.exit_code()
        }
    };
    output::log::flush();
    code
}

/// Parses the command line. A qwerq.toml in a parent directory is passed on as `--config`.
fn matches() -> Result<ArgMatches, clap::Error> {
    let matches = command_line().try_get_matches()?;
    let Some(config) = project_file::in_parent(&matches) else { return Ok(matches) };
    output::note(format!("note: using {}", config.display()));
    let flag = ["--config".into(), config.into_os_string()];
    command_line().try_get_matches_from(std::env::args_os().chain(flag))
}
