//! `qwer-q man`: generates man(1) pages from the clap definitions.

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args, Command, CommandFactory};
use clap_mangen::Man;

use crate::commands::Arguments;
use crate::failure::Failure;
use crate::output::Output;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q man | man -l -
  qwer-q man queue create | man -l -
  qwer-q man --out ~/.local/share/man/man1";

#[derive(Debug, Args)]
pub(crate) struct ManArgs {
    /// Command to print the page of, such as `queue create` [default: qwer-q itself]
    #[arg(value_name = "COMMAND", conflicts_with = "out")]
    command: Vec<String>,
    /// Write the pages of all commands into this directory instead
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

/// Prints one page, or writes all of them.
pub(crate) fn run(args: ManArgs) -> Result<(), Failure> {
    let mut root = Arguments::command();
    // Gives every command its full name and the flags that it inherits.
    root.build();
    let mut output = Output::stdout();
    match &args.out {
        Some(folder) => output.line(format!(
            "wrote {} pages to {}",
            write_pages(&root, folder)?,
            folder.display()
        ))?,
        None => output.bytes(&page(find(&root, &args.command)?)?)?,
    }
    output.flush()
}

/// The command of that name below `root`.
fn find<'a>(root: &'a Command, names: &[String]) -> Result<&'a Command, Failure> {
    names.iter().try_fold(root, |command, name| {
        command.find_subcommand(name).ok_or_else(|| {
            let path = command.get_bin_name().unwrap_or("qwer-q");
            Failure::usage(format!("`{path}` has no command `{name}`"))
                .next_step(format!("`{path} --help` lists its commands"))
        })
    })
}

fn page(command: &Command) -> Result<Vec<u8>, Failure> {
    let mut page = Vec::new();
    let man = Man::new(command.clone())
        .section("1")
        .source(concat!("qwer-q ", env!("CARGO_PKG_VERSION")))
        .manual("QWER-Q");
    man.render(&mut page).map_err(|error| {
        Failure::failed(format!("cannot render the man page of {}: {error}", command.get_name()))
    })?;
    Ok(page)
}

/// Writes the pages of a command and all its subcommands, and returns their number.
fn write_pages(command: &Command, folder: &Path) -> Result<usize, Failure> {
    let file = folder.join(format!("{}.1", file_stem(command)));
    let write = |page: Vec<u8>| fs::create_dir_all(folder).and_then(|()| fs::write(&file, page));
    write(page(command)?)
        .map_err(|error| Failure::failed(format!("cannot write {}: {error}", file.display())))?;
    command
        .get_subcommands()
        .filter(|child| child.get_name() != "help")
        .try_fold(1, |count, child| Ok(count + write_pages(child, folder)?))
}

/// Returns the page's file name without its extension, such as `qwer-q-queue-create`.
fn file_stem(command: &Command) -> &str {
    command.get_display_name().unwrap_or_else(|| command.get_name())
}
