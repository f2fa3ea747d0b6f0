//! `qwer-q gen`: contracts in, typed clients out.
//!
//! The compiler is `qwerq-codegen`; here it is said what it works on. `plan` reads flags or
//! qwerq.toml, `contracts` brings the contracts of a broker, a folder or the lock, `emission`
//! writes, compares or previews, `one_program` warns of outputs that exclude each other, `unnamed`
//! of code that is no output; `verify`, `push` and `proto_tree` are commands of their own.
//! `repository` brings the same contracts to `apply`.

mod contracts;
mod emission;
mod one_program;
mod plan;
mod proto_tree;
mod push;
pub(crate) mod repository;
mod suffix;
mod target;
mod unchecked_outbox;
mod unnamed;
mod verify;
mod watch;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use qwerq_codegen::config::CONFIG;
use qwerq_codegen::diagnostic::Diagnostics;

use crate::broker::{BrokerArgs, suggestion};
use crate::failure::Failure;
use crate::output;

use emission::Emission;
use plan::Plan;
use target::{AdditionName, Lang, RuntimeName, Suffix};

/// What `--help` says below the flags.
pub(super) const EXAMPLES: &str = "\
Without --lang and --out, qwerq.toml says what to generate. The contracts are stored in qwerq.lock in the same folder. Commit both files.

Exit codes: 0 done or up to date, 1 failed, refused or out of date, 2 wrong usage, 3 cannot reach the broker.

Examples:
  qwer-q gen                       # what qwerq.toml says, from the broker
  qwer-q gen --locked              # the same from qwerq.lock, offline
  qwer-q gen --check               # in CI, offline: is the code the lock's?
  qwer-q gen verify                # for CI: is the lock what the broker has?
  qwer-q gen --dry-run             # name each file that would change
  qwer-q gen --lang go --out queues --from proto/      # without qwerq.toml";

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct GenArgs {
    #[command(subcommand)]
    command: Option<GenCommand>,
    #[command(flatten)]
    run: RunArgs,
}

#[derive(Debug, Subcommand)]
enum GenCommand {
    /// Compare qwerq.lock with the broker's contracts
    #[command(
        after_help = "Exit codes: 0 the same, 1 failed, 2 wrong usage, 3 cannot reach the broker, \
            4 they differ and are compatible, 5 they differ and break the code that was made from \
            the lock.\n\nExamples:\n  qwer-q gen verify\n  qwer-q gen verify --config \
            web/qwerq.toml --broker queue.example"
    )]
    Verify(verify::VerifyArgs),
    /// Register the contracts of the folder that qwerq.toml names. If one breaks its queue's rule,
    /// none is registered
    #[command(
        after_help = "Exit codes: 0 registered or allowed, 1 failed or refused, 2 wrong usage, 3 \
            cannot reach the broker.\n\nExamples:\n  qwer-q gen push --check     # for CI: would \
            the broker allow it?\n  qwer-q gen push\n  qwer-q gen push --force orders"
    )]
    Push(push::PushArgs),
}

#[derive(Debug, Args)]
struct RunArgs {
    /// Language of the client; with --out instead of qwerq.toml
    #[arg(long, value_enum, requires = "out")]
    lang: Option<Lang>,
    /// Folder for the output; files that gen did not write stay
    #[arg(long, value_name = "DIR", requires = "lang")]
    out: Option<PathBuf>,
    /// Folder of .proto files to use instead of a broker's contracts; its qwerq.toml names the
    /// queues
    #[arg(long, value_name = "DIR", requires = "lang")]
    from: Option<PathBuf>,
    /// Folder to search for imports of --from; can be repeated
    #[arg(short = 'I', long = "include", value_name = "DIR", requires = "from")]
    includes: Vec<PathBuf>,
    /// TypeScript: the suffix of imports: js for Node and bundlers, ts for Deno, Bun and type
    /// stripping, none for bundlers that need it [default: that of the existing output; else js, or
    /// none in a Next.js project]
    #[arg(long, value_enum, value_name = "SUFFIX")]
    import_suffix: Option<Suffix>,
    /// TypeScript: write enums as constant objects, so that Node runs the files without a compiler;
    /// with --import-suffix ts
    #[arg(long)]
    erasable_syntax: bool,
    /// Go: import path of --out [default: from the go.mod in or above that folder]
    #[arg(long, value_name = "PATH")]
    go_module: Option<String>,
    /// Go, Python, TypeScript: where the client's runtime is: copy: in the output; package: in a
    /// package that the program depends on
    #[arg(long, value_enum, value_name = "WHERE", requires = "lang")]
    runtime: Option<RuntimeName>,
    /// What to add: validate checks value rules before a publish; otel gives Go hooks with
    /// OpenTelemetry traces and metrics
    #[arg(long, value_enum, value_name = "ADDITION", requires = "lang")]
    with: Vec<AdditionName>,
    #[command(flatten)]
    config: ConfigArgs,
    /// Use the contracts in qwerq.lock, without a broker; fail if the file would change
    #[arg(long, conflicts_with = "from")]
    locked: bool,
    /// Write nothing; fail with a diff if the output is out of date. With qwerq.toml this needs no
    /// broker
    #[arg(long)]
    check: bool,
    /// Write nothing; show what would be written and removed
    #[arg(long, conflicts_with = "check")]
    dry_run: bool,
    /// Generate again whenever qwerq.toml, a .proto file or a contract of the broker changes, until
    /// Ctrl-C
    #[arg(long, conflicts_with_all = ["check", "dry_run", "emit_proto", "locked", "lang"])]
    watch: bool,
    /// Only write the contracts as .proto files into this folder, without their comments
    #[arg(long, value_name = "DIR", conflicts_with_all = ["check", "dry_run", "out"])]
    emit_proto: Option<PathBuf>,
    #[command(flatten)]
    broker: BrokerArgs,
}

/// Where qwerq.toml is.
#[derive(Debug, Args)]
struct ConfigArgs {
    /// File that says what to generate; qwerq.lock is in the same folder
    #[arg(long, value_name = "FILE", default_value = CONFIG)]
    config: PathBuf,
}

/// The queues whose contracts may break their rule.
#[derive(Debug, Args)]
pub(crate) struct ForceArgs {
    /// Register this queue's contract even if it breaks the compatibility rule; can be repeated
    #[arg(long = "force", value_name = "QUEUE")]
    pub(crate) queues: Vec<String>,
}

impl ForceArgs {
    /// Refuses a name that is none of the queues with a contract.
    pub(crate) fn check<'a>(
        &self,
        with_contract: impl Iterator<Item = &'a String>,
    ) -> Result<(), Failure> {
        let known: Vec<String> = with_contract.cloned().collect();
        let Some(unknown) = self.queues.iter().find(|queue| !known.contains(queue)) else {
            return Ok(());
        };
        let step = suggestion::alike(unknown, &known).map_or_else(
            || "name a queue that has `message`".to_owned(),
            |name| format!("did you mean {name}?"),
        );
        Err(Failure::usage(format!("--force: the file gives no queue `{unknown}` a contract"))
            .next_step(step))
    }
}

pub(crate) fn run(args: GenArgs) -> Result<(), Failure> {
    match args.command {
        Some(GenCommand::Verify(args)) => verify::run(&args),
        Some(GenCommand::Push(args)) => push::run(&args),
        None if args.run.watch => watch::run(&args.run),
        None => generate(&args.run),
    }
}

fn generate(args: &RunArgs) -> Result<(), Failure> {
    let plan = Plan::of(args)?;
    let contracts = plan.contracts(&args.broker)?;
    if let Some(folder) = &args.emit_proto {
        if contracts.contracts.is_empty() {
            let failure = Failure::failed("there is no contract, so there is nothing to write");
            return Err(failure.next_step("register one with `qwer-q contract register`"));
        }
        return proto_tree::write(&contracts.contracts, folder);
    }
    let emission = Emission::compile(&plan, &contracts)?;
    match (args.check, args.dry_run) {
        (true, _) => {
            if plan.keeps_lock {
                unnamed::warn(&plan);
            }
            emission.check()
        }
        (false, true) => emission.preview(),
        (false, false) if args.locked => emission.write_locked(),
        (false, false) => emission.write(),
    }
}

fn failure(found: &Diagnostics) -> Failure {
    Failure::failed("the contracts cannot be compiled").excerpt(found.to_string())
}

fn warn(found: &Diagnostics) {
    if !found.0.is_empty() {
        output::note_lines(found.to_string());
    }
}
