//! `contract infer`: infers a .proto file from JSON samples. The file goes to stdout, and warnings
//! go to stderr.
//!
//! `samples` reads the samples, and `qwerq_codegen::infer` builds and checks the contract. `models`
//! takes Rust types or a JSON Schema instead of samples.

mod models;
mod samples;

use std::path::{Path, PathBuf};

use clap::Args;
use qwerq_codegen::infer::{Difference, Inferred, infer, is_message_name, message_name};
use qwerq_proto::excerpt;
use serde_json::{Value, json};

use self::samples::Samples;
use crate::broker::{BrokerArgs, valid_name};
use crate::failure::Failure;
use crate::input::setting;
use crate::output::{self, Output};

/// Maximum number of fields that a note lists.
const NAMED_MAX: usize = 12;

/// An argument with one of these extensions is treated as a file, even if it does not exist.
const FILE_ENDS: [&str; 4] = [".json", ".jsonl", ".ndjson", ".txt"];

#[derive(Debug, Args)]
pub(super) struct InferArgs {
    /// A file of JSON lines, or a queue if there is no such file [default: standard input]
    #[arg(value_name = "FILE|QUEUE", conflicts_with_all = ["queue", "file"])]
    source: Option<PathBuf>,
    /// Sample the stored messages of this queue, without consuming them. With --json-schema and
    /// --out: the queue to declare
    #[arg(short, long, value_name = "QUEUE", value_parser = valid_name, conflicts_with = "file")]
    queue: Option<String>,
    /// Sample the JSON lines of this file; - is standard input
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Full name of the message, such as shop.v1.Order [default: from the name of the queue or
    /// file]
    #[arg(short, long = "message", value_name = "NAME", value_parser = parse_message)]
    message_type: Option<String>,
    /// Use only the first N samples
    #[arg(short = 'n', long = "count", value_name = "N", value_parser = setting::count::<usize>)]
    count: Option<usize>,
    /// Skip samples that are not JSON or that no contract could accept
    #[arg(long)]
    skip_invalid: bool,
    #[command(flatten)]
    model: models::ModelArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

fn parse_message(name: &str) -> Result<String, String> {
    match is_message_name(name) {
        true => Ok(name.to_owned()),
        false => {
            Err("use letters, digits and `_`, with dots between components, such as shop.v1.Order"
                .to_owned())
        }
    }
}

impl InferArgs {
    /// The queue, if the samples come from one.
    fn queue(&self) -> Option<String> {
        let word = self.source.as_deref().filter(|path| !path.is_file()).and_then(Path::to_str);
        let word = word.filter(|word| !FILE_ENDS.iter().any(|end| word.ends_with(end)));
        self.queue.clone().or_else(|| valid_name(word?).ok())
    }
}

pub(super) async fn run(args: InferArgs) -> Result<(), Failure> {
    if args.model.is_given() {
        return models::run(&args);
    }

    let queue = args.queue();
    let file =
        args.file.as_deref().or(args.source.as_deref()).filter(|file| *file != Path::new("-"));
    let samples = match &queue {
        Some(queue) => Samples::of_queue(&args.broker.connect().await?, queue, args.count).await?,
        None => Samples::of_file(file, args.count)?,
    };
    let stem = file
        .filter(|file| file.is_file())
        .and_then(Path::file_stem)
        .map(|stem| stem.to_string_lossy().into_owned());
    let name = args
        .message_type
        .clone()
        .unwrap_or_else(|| message_name(&queue.clone().or(stem).unwrap_or_default()));
    let inferred = infer(&samples.texts, &name).map_err(|why| {
        Failure::failed("the inferred contract does not compile")
            .excerpt(why)
            .next_step("give the message another name with -m")
    })?;
    let taken = samples.texts.len() - inferred.refused.len();
    if let Some((at, why)) = inferred.refused.first() {
        let place = samples.place(*at);
        let refused = inferred.refused.len();
        let all = samples.texts.len();
        if taken == 0 || !args.skip_invalid {
            let next = if taken == 0 {
                "each sample must be JSON, such as {\"id\": \"o-1\"}"
            } else {
                "correct them, or add --skip-invalid"
            };
            return Err(Failure::failed(format!("{place}: {why}"))
                .context(format!("invalid samples: {refused} of {all}"))
                .next_step(next));
        }

        output::note(format!(
            "warning: skipped invalid samples: {refused} of {all}; the first is {place}: {why}"
        ));
    }

    let mut output = Output::stdout();
    if args.json {
        output.json(&inferred_json(&inferred, taken))?;
        return output.flush();
    }

    output.bytes(inferred.text.as_bytes())?;
    output.flush()?;
    explain(&inferred, &samples, taken, queue.as_deref());
    Ok(())
}

fn explain(inferred: &Inferred, samples: &Samples, taken: usize, queue: Option<&str>) {
    let message_type = &inferred.message_type;
    if let Some(at) = inferred.first_non_object {
        output::note(format!(
            "warning: {} is not a JSON object, so the type is {message_type}, which has no fields",
            samples.place(at)
        ));
    }

    let all = if taken == 1 { "the sample".to_owned() } else { format!("all {taken} samples") };
    output::note(format!("checked: {message_type} accepts {all}; nothing is registered"));
    if inferred.text.contains("int32") {
        output::note(
            "note: int32 is limited to 2,147,483,647 and uint32 to twice that; write int64 for a \
             field that can grow beyond it",
        );
    }

    if !inferred.differences.is_empty() {
        output::note("JSON readers will see these differences:");
    }
    for Difference { change, paths } in &inferred.differences {
        let mut named: Vec<String> = paths
            .iter()
            .filter(|path| !path.is_empty())
            .take(NAMED_MAX)
            .map(|path| excerpt(path).to_string())
            .collect();
        named.extend(
            (paths.len() > NAMED_MAX).then(|| format!("and {} more", paths.len() - NAMED_MAX)),
        );
        output::note(format!(
            "  {}{}{}",
            change.sentence(),
            if named.is_empty() { "" } else { ": " },
            named.join(", ")
        ));
    }

    output::note(format!(
        "next: save and review it, then `qwer-q contract register {} -p FILE -m {message_type}`",
        queue.unwrap_or("QUEUE")
    ));
}

fn inferred_json(inferred: &Inferred, taken: usize) -> Value {
    let difference = |of: &Difference| json!({"kind": of.change.name(), "message": of.change.sentence(), "fields": of.paths});
    json!({
        "message_type": inferred.message_type,
        "proto": inferred.text,
        "samples": taken,
        "skipped": inferred.refused.len(),
        "differences": inferred.differences.iter().map(difference).collect::<Vec<_>>(),
    })
}
