//! `contract get`: prints one version as .proto text, descriptors or JSON.

use std::path::{Component, Path, PathBuf};

use clap::{Args, ValueEnum};
use qwerq::{Schema, SourceFile};
use qwerq_contracts::{bundled, proto_text};
use qwerq_json as json;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::output::{self, Output};

#[derive(Debug, Args)]
pub(super) struct GetArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Version number [default: the active one]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    version: Option<u32>,
    /// Output format: the .proto text, the binary FileDescriptorSet, or everything as one JSON
    /// object
    #[arg(long, value_enum, default_value_t = Format::Proto)]
    format: Format,
    /// Write the .proto files into this directory, imports included, instead of printing them
    #[arg(short, long, value_name = "DIR", conflicts_with = "format")]
    output: Option<PathBuf>,
    #[command(flatten)]
    broker: BrokerArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Proto,
    Descriptor,
    Json,
}

pub(super) async fn run(args: GetArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let schema = client
        .schema(&args.queue, args.version)
        .await
        .map_err(|error| broker::failure(error, Some(&args.queue)))?;
    let mut output = Output::stdout();
    match (&args.output, args.format) {
        (Some(folder), _) => write_files(&texts(&schema)?, folder, &mut output)?,
        (None, Format::Proto) => print_files(&shown(texts(&schema)?), &mut output)?,
        (None, Format::Descriptor) => output.bytes(&schema.descriptor_set)?,
        (None, Format::Json) => output.json(&json::Schema::new(
            schema.version,
            &schema.descriptor_set,
            schema.sources,
        ))?,
    }
    output.flush()
}

/// Returns the registered source files, or files printed from the descriptors if there are none.
fn texts(schema: &Schema) -> Result<Vec<SourceFile>, Failure> {
    if !schema.sources.is_empty() {
        return Ok(schema.sources.clone());
    }
    proto_text::print(&schema.descriptor_set).map_err(|why| {
        Failure::failed(format!(
            "the contract was registered from descriptors, and they cannot be \
            written as text: {why}"
        ))
        .next_step("use --format descriptor or --format json")
    })
}

/// Omits a copy of `validate.proto`. The compiler bundles that file, so the output can still be
/// registered.
fn shown(files: Vec<SourceFile>) -> Vec<SourceFile> {
    let (shown, hidden): (Vec<_>, Vec<_>) = files.into_iter().partition(bundled::is_shown);
    for file in hidden {
        output::note(format!(
            "the contract's own copy of {} is not printed; `--output DIR` writes it",
            file.path
        ));
    }
    shown
}

/// Prints a single file unchanged, or several files each under a comment with its name.
fn print_files(files: &[SourceFile], output: &mut Output) -> Result<(), Failure> {
    match files {
        [file] => output.bytes(file.text.as_bytes()),
        files => files.iter().try_for_each(|file| {
            output.line(format!("// {}", file.path))?;
            output.bytes_line(file.text.trim_end())?;
            output.line("")
        }),
    }
}

fn write_files(files: &[SourceFile], folder: &Path, output: &mut Output) -> Result<(), Failure> {
    for file in files {
        // The paths come from whoever registered the contract, so they must not escape the folder.
        let relative = Path::new(&file.path);
        if !relative.components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(Failure::failed(format!(
                "the contract has a file named `{}`, which is not a path inside a directory",
                file.path
            ))
            .next_step("use --format json, which has the text too"));
        }

        let path = folder.join(relative);
        let written = path
            .parent()
            .map_or(Ok(()), std::fs::create_dir_all)
            .and_then(|()| std::fs::write(&path, &file.text));
        written.map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", path.display()))
        })?;
        output.line(path.display().to_string())?;
    }
    Ok(())
}
