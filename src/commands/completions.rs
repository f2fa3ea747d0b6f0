//! `qwer-q completions SHELL`: generates a completion script from the clap definitions.

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use crate::commands::Arguments;
use crate::failure::Failure;
use crate::output::Output;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q completions bash > ~/.local/share/bash-completion/completions/qwer-q
  qwer-q completions zsh > ~/.zfunc/_qwer-q                 # a folder of fpath
  qwer-q completions fish > ~/.config/fish/completions/qwer-q.fish";

#[derive(Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// Shell to generate completions for
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

/// Prints the completions.
pub(crate) fn run(args: CompletionsArgs) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Arguments::command(), "qwer-q", &mut script);
    let mut output = Output::stdout();
    output.bytes(&script)?;
    output.flush()
}
