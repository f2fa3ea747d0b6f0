//! `qwer-q gen`: generates typed clients from contracts.
//!
//! `qwerq-codegen` is the compiler; this module supplies its input. `inference` updates .proto
//! files from their models, `plan` reads flags or qwerq.toml, `contracts` loads contracts from a
//! broker, directory or lock file, and `emission` writes, compares or previews the output.
//! `recovery` repairs the lock after a merge, and `conflicts` skips contracts that contradict
//! others. `one_program` and `shared_types` compare the outputs with each other. `unnamed` finds
//! unlisted generated code, and `lock_copies` stale copies of the lock. `verify` and `proto_tree` are
//! separate commands. `repository` loads the same contracts for `apply`.

mod compiled;
mod conflicts;
mod contracts;
mod emission;
mod folder_locks;
mod foreign;
pub(crate) mod git;
mod go_aliases;
mod go_imports;
mod go_managed;
pub(crate) mod go_module;
pub(crate) mod inference;
mod invalid_rules;
mod lock_copies;
mod null_checks;
pub(crate) mod offline;
mod one_program;
pub(crate) mod paths;
mod plan;
mod project_sources;
mod proto_tree;
mod recovery;
pub(crate) mod removed_rpcs;
pub(crate) mod repository;
pub(crate) mod routers;
mod shared_types;
mod skipped_version;
mod stable_paths;
mod suffix;
mod target;
pub(crate) mod tsconfig;
mod typescript_files;
mod unfinished;
mod unnamed;
mod verify;
mod watch;
pub(crate) mod watched_files;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use qwerq_codegen::config::CONFIG;
use qwerq_codegen::diagnostic::Diagnostics;

use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::{self, Output};

use emission::Emission;
use folder_locks::FolderLocks;
use inference::{Drift, Inferred, Tables, Trigger};
use plan::Plan;
pub(crate) use target::RuntimeName;
use target::{AdditionName, GoPackagesName, Lang, Suffix};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "Without --lang and --out, qwerq.toml defines what to generate. \
    The contracts are stored in qwerq.lock in the same directory. Commit both files.

Exit codes: 0 done or up to date, 1 failed, refused or out of date, 2 usage error, 3 cannot reach \
    the broker.

Examples:
  qwer-q gen                       # as set in qwerq.toml, from the broker
  qwer-q gen --locked              # the same from qwerq.lock, offline
  qwer-q gen --check               # in CI, offline: is the code up to date?
  qwer-q gen verify                # for CI: do lock and broker match?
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
        after_help = "Exit codes: 0 the same, 1 failed, 2 usage error, 3 cannot reach the broker, \
            4 they differ and are compatible, 5 they differ and break the code generated from the \
            lock.\n\nExamples:\n  qwer-q gen verify\n  qwer-q gen verify --allow-compatible   \
            # for CI: fail only on a break\n  qwer-q gen verify --config web/qwerq.toml \
            --broker queue.example"
    )]
    Verify(verify::VerifyArgs),
}

#[derive(Debug, Args)]
struct RunArgs {
    /// Client language; use with --out instead of qwerq.toml
    #[arg(long, value_enum, requires = "out")]
    lang: Option<Lang>,
    /// Output directory; files that gen did not write are kept
    #[arg(long, value_name = "DIR", requires = "lang")]
    out: Option<PathBuf>,
    /// Directory of .proto files, or an image, to use instead of a broker's contracts; the
    /// directory's qwerq.toml names the queues
    #[arg(long, value_name = "DIR", requires = "lang")]
    from: Option<PathBuf>,
    /// Directory to search for imports of --from; can be repeated
    #[arg(short = 'I', long = "include", value_name = "DIR", requires = "from")]
    includes: Vec<PathBuf>,
    /// TypeScript: the suffix of imports: js for Node and bundlers, ts for Deno, Bun and type
    /// stripping, none for bundlers that need it [default: that of the existing output; else js, or
    /// none in a Next.js project]
    #[arg(long, value_enum, value_name = "SUFFIX")]
    import_suffix: Option<Suffix>,
    /// TypeScript: write enums as constant objects, so that Node runs the files without a compiler;
    /// with --import-suffix ts [default: as in the existing output; else false]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    erasable_syntax: Option<bool>,
    /// TypeScript: mark the generated files with @ts-nocheck
    #[arg(long, requires = "lang")]
    ts_nocheck: bool,
    /// Make unknown keys, missing fields and undeclared groups compile errors; --strict=false lets a
    /// program omit fields [default: true]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        requires = "lang"
    )]
    strict: Option<bool>,
    /// Go, proto: Go import path of --out [default: from the go.mod in or above that directory]
    #[arg(long, value_name = "PATH")]
    go_module: Option<String>,
    /// Go: import the packages that go_package names, or copy them into the output [default: auto,
    /// which imports those that the module can resolve and keeps existing copies]
    #[arg(long, value_enum, value_name = "HOW", requires = "lang")]
    go_packages: Option<GoPackagesName>,
    /// Go, Python, TypeScript: how to provide the client runtime. copy: include it in the output.
    /// package: import it as a dependency
    #[arg(long, value_enum, value_name = "WHERE", requires = "lang")]
    runtime: Option<RuntimeName>,
    /// Optional features: validate checks value rules before publishing; otel adds Go hooks for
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
    /// Regenerate whenever qwerq.toml, a .proto file or a contract of the broker changes, until
    /// Ctrl-C
    #[arg(long, conflicts_with_all = ["check", "dry_run", "emit_proto", "locked", "lang"])]
    watch: bool,
    /// Only write the contracts as .proto files into this directory, without services; see also
    /// --lang proto
    #[arg(long, value_name = "DIR", conflicts_with_all = ["check", "dry_run", "out"])]
    emit_proto: Option<PathBuf>,
    #[command(flatten)]
    broker: BrokerArgs,
}

/// Where qwerq.toml is.
#[derive(Debug, Args)]
struct ConfigArgs {
    /// Configuration file; qwerq.lock is kept in the same directory
    #[arg(long, value_name = "FILE", default_value = CONFIG)]
    config: PathBuf,
}

pub(crate) fn run(args: GenArgs) -> Result<(), Failure> {
    match args.command {
        Some(GenCommand::Verify(args)) => verify::run(&args),
        None if args.run.watch => watch::run(&args.run),
        None => infer_and_generate(&args.run),
    }
}

/// Only a plain run updates the .proto files of `[[infer]]` tables. `--lang` ignores qwerq.toml.
fn infer_and_generate(args: &RunArgs) -> Result<(), Failure> {
    let config = &args.config.config;
    if args.lang.is_some() {
        return generate(args);
    }

    if args.check {
        Drift::find(config, Tables::All)?.check()?;
    } else if args.locked {
        Drift::find(config, Tables::WithModels)?.check()?;
    } else if args.dry_run {
        if Drift::find(config, Tables::All)?.preview()? {
            return Ok(());
        }
    } else if args.emit_proto.is_some() {
        inference::warn_of_drift(config);
    } else {
        Inferred::update(config, Trigger::Command).report(Output::stdout())?;
    }
    generate(args)
}

fn generate(args: &RunArgs) -> Result<(), Failure> {
    let plan = Plan::of(args)?;
    let mut locks = FolderLocks::acquire(&plan);
    let mut contracts = plan.contracts(&args.broker)?;
    if args.check
        && plan.asks_broker()
        && let Some(out) = &args.out
    {
        contracts.keep_version_numbers(out);
    }
    if let Some(folder) = &args.emit_proto {
        if contracts.contracts.is_empty() {
            let failure = Failure::failed("there is no contract, so there is nothing to write");
            return Err(failure.next_step("register one with `qwer-q contract register`"));
        }
        return proto_tree::write(&contracts.contracts, folder);
    }

    let emission = Emission::compile(&plan, &contracts, args.locked || args.check)?;
    match (args.check, args.dry_run) {
        (true, _) => {
            if plan.keeps_lock {
                unnamed::warn(&plan);
            }
            emission.check()?;
            emission.check_lock_copies()
        }
        (false, true) => emission.preview(),
        (false, false) if args.locked => emission.write_locked(&mut locks),
        (false, false) => {
            emission.write(&mut locks, Output::stdout())?;
            if let Err(failure) = emission.check_lock_copies() {
                output::note_lines(failure.warning());
            }
            Ok(())
        }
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
