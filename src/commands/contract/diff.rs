//! `contract diff`: shows the text diff between two versions, and the breaking changes at each
//! compatibility level.

use clap::Args;
use qwerq::{Client, Schema, SourceFile};
use qwerq_contracts::Answer;
use qwerq_contracts::compatibility::{Change, Layer, Rule, Version, compare};
use qwerq_json::{SchemaChange, SchemaDiff, TextChange, level};
use qwerq_proto::printable;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct DiffArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Earlier version
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    from: u32,
    /// Later version [default: the active one]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    to: Option<u32>,
    /// Print one JSON object: the breaking changes at every compatibility level, and the text diff
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: DiffArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let from = fetch(&client, &args.queue, Some(args.from)).await?;
    let to = fetch(&client, &args.queue, args.to).await?;
    let old = linked(&from)?;
    let new = linked(&to)?;
    let changes = compare(&old, &new).map_err(|error| Failure::failed(error.to_string()))?;
    let mut output = Output::stdout();
    if args.json {
        output.json(&SchemaDiff {
            queue: args.queue.to_string(),
            from: from.version.version,
            to: to.version.version,
            changes: changes.iter().map(SchemaChange::from).collect(),
            texts: TextChange::all(&from.sources, &to.sources),
        })?;
    } else {
        print_texts(&from, &to, &mut output)?;
        for change in &changes {
            output.line(change_words(change))?;
        }
        if changes.is_empty() {
            output.line("no breaking changes at any level")?;
        }
    }
    output.flush()
}

async fn fetch(client: &Client, queue: &str, version: Option<u32>) -> Result<Schema, Failure> {
    client.schema(queue, version).await.map_err(|error| broker::failure(error, Some(queue)))
}

fn linked(schema: &Schema) -> Result<Version, Failure> {
    let answer = Answer::of(&schema.version.reply_type, &schema.version.result_type);
    Version::compile(&schema.descriptor_set, &schema.version.message_type, answer).map_err(
        |error| Failure::failed(format!("cannot read version {}: {error}", schema.version.version)),
    )
}

fn print_texts(from: &Schema, to: &Schema, output: &mut Output) -> Result<(), Failure> {
    let mut diffs =
        file_diffs((&from.sources, from.version.version), (&to.sources, to.version.version))
            .into_iter();
    diffs.try_for_each(|diff| output.lines(&diff))
}

/// Returns a unified diff for each file that differs between two versions.
pub(crate) fn file_diffs(from: (&[SourceFile], u32), to: (&[SourceFile], u32)) -> Vec<String> {
    let heads = |path: &str| {
        [from.1, to.1].map(|version| format!("{} (version {version})", printable::line(path)))
    };
    TextChange::between(from.0, to.0, &heads).into_iter().map(|change| change.diff).collect()
}

fn change_words(change: &Change) -> String {
    let side =
        |name: &str, layer: Option<Layer>| layer.map(|layer| format!("{name} at {}", level(layer)));
    let sides: Vec<_> =
        [side("new readers", change.breaks.backward), side("old readers", change.breaks.forward)]
            .into_iter()
            .flatten()
            .collect();
    let otherwise = if change.rule == Rule::ValueRuleStricter {
        "publishers, if the queue enforces its rules"
    } else {
        "nobody for sure"
    };
    let sides = if sides.is_empty() { otherwise.to_owned() } else { sides.join(", ") };
    format!("{}: {} [{}] breaks {sides}", change.path, change.rule.what(), change.rule)
}
