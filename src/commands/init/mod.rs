//! `qwer-q init`: creates a project, or adds QWER-Q to an existing one.
//!
//! Each language has a module that reads the project and chooses its files and commands. Their texts
//! are in `templates/`, and `scaffold` fills them in. No existing file is ever changed.

/// Includes a file of `templates/`.
macro_rules! template {
    ($name:literal) => {
        include_str!(concat!("templates/", $name, ".tmpl"))
    };
}

mod go;
mod java;
mod node_manager;
mod package_json;
mod python;
mod rust;
mod scaffold;
mod source;
mod typescript;

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use qwerq_codegen::config::CONFIG;
use qwerq_text::shell_word;

use super::r#gen::RuntimeName;
use super::r#gen::offline::Project;
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::{self, Output};
use scaffold::Scaffold;
use source::Source;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "Writes a contract, qwerq.toml, a publisher, a worker and a \
    test, generates the client, and prints the commands that run them. Existing files are never \
    overwritten.

Examples:
  qwer-q init shop --lang typescript
  qwer-q init                          # in an existing project
  qwer-q init --runtime package        # without a copy of the client library";

/// A language that has a project template.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Lang {
    Go,
    Java,
    Python,
    Rust,
    #[value(name = "typescript", alias = "ts")]
    TypeScript,
}

#[derive(Debug, Args)]
pub(crate) struct InitArgs {
    /// Project directory, created if it does not exist
    #[arg(value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Language of the project [default: detected from its files]
    #[arg(long, value_enum)]
    lang: Option<Lang>,
    /// How to provide the client library. copy: include it in the output. package: install it as a
    /// dependency [default: copy; package in Rust, or with --runtime-source]
    #[arg(long, value_enum, value_name = "WHERE")]
    runtime: Option<RuntimeName>,
    /// Where the package comes from: the folder of a QWER-Q clone, or a Git URL with an optional
    /// #TAG or #COMMIT [default: the clone that qwer-q was built in, or else its release tag]
    #[arg(long, value_name = "DIR|URL")]
    runtime_source: Option<String>,
}

pub(crate) fn run(args: &InitArgs) -> Result<(), Failure> {
    let dir = &args.dir;
    let config = dir.join(CONFIG);
    if config.exists() {
        return output::say(format!(
            "{} already exists, so nothing was written; start the project with `qwer-q dev`",
            config.display()
        ));
    }

    let lang = args.lang.map_or_else(|| detect(dir), Ok)?;
    let scaffold = Scaffold::new(lang, dir, package_source(args, lang)?.as_ref());
    for (name, text) in &scaffold.files {
        let path = dir.join(name);
        let is_new = create(&path, text).map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", path.display()))
        })?;
        output::say(format!("{} {name}", if is_new { "created" } else { "kept existing" }))?;
    }

    // The project has its own contract, so no broker is contacted.
    let no_broker = BrokerArgs::local(([127, 0, 0, 1], 0).into());
    let generated =
        Project::load(&config, &no_broker).and_then(|project| project.generate(Output::stdout()));
    print_next_steps(dir, &scaffold)?;
    generated
}

fn detect(dir: &Path) -> Result<Lang, Failure> {
    let mut found = Lang::value_variants().to_vec();
    found.retain(|lang| scaffold::is_project(*lang, dir));
    let problem = match found[..] {
        [lang] => return Ok(lang),
        [] => "there is no project here to detect the language from",
        _ => "the project uses several languages",
    };
    Err(Failure::usage(problem).next_step("add --lang with typescript, python, go, rust or java"))
}

/// Returns the source of the client package, or `None` if the project takes the language's default
/// or a copy.
fn package_source(args: &InitArgs, lang: Lang) -> Result<Option<Source>, Failure> {
    let wants_package = args.runtime == Some(RuntimeName::Package) || args.runtime_source.is_some();
    if lang == Lang::Java && wants_package {
        let failure = Failure::usage("the Java library is always copied into the project");
        return Err(failure.next_step("leave out --runtime and --runtime-source"));
    }

    let problem = match (args.runtime, &args.runtime_source) {
        (Some(RuntimeName::Copy), Some(_)) => "--runtime-source applies only to a package",
        (Some(RuntimeName::Copy), None) if lang == Lang::Rust => {
            "the Rust client is always a crate"
        }
        (Some(RuntimeName::Package), None) => return Ok(Some(Source::of_this_build())),
        (_, None) => return Ok(None),
        (_, Some(source)) => {
            let invalid = |problem: String| Failure::usage(format!("--runtime-source: {problem}"));
            return Source::parse(source).map(Some).map_err(invalid);
        }
    };
    Err(Failure::usage(problem).next_step("leave out `--runtime copy`"))
}

/// Writes a new file. Returns false if the path already exists.
fn create(path: &Path, text: &str) -> io::Result<bool> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    match File::create_new(path) {
        Ok(mut file) => file.write_all(text.as_bytes()).map(|()| true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}

fn print_next_steps(dir: &Path, scaffold: &Scaffold) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.lines(
        "\nThe sample queue `orders` can have only one owner on a broker. Before you apply it to a\n\
         shared broker, rename it in qwerq.toml and in the programs.",
    )?;
    output
        .lines("\nIn production, let the broker create only the queues that you have declared:")?;
    let config = dir.strip_prefix(".").unwrap_or(dir).join(CONFIG);
    let config = shell_word(&config.to_string_lossy());
    output.line(format!("  qwer-q serve --apply {config} --auto-create false"))?;
    for edit in &scaffold.edits {
        output.line("")?;
        output.line(&edit.instruction)?;
        for line in &edit.lines {
            output.line(format!("+ {line}"))?;
        }
    }

    output.lines("\nInstall the dependencies, and start the broker:")?;
    if dir != Path::new(".") {
        output.line(format!("  cd {}", shell_word(&dir.to_string_lossy())))?;
    }
    for command in &scaffold.install {
        output.line(format!("  {command}"))?;
    }
    output.line("  qwer-q dev")?;

    output.lines("\nIn another terminal, run the test, publish an order, and start the worker:")?;
    for command in &scaffold.run {
        output.line(format!("  {command}"))?;
    }
    output.flush()
}
