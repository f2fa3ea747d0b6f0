//! `qwer-q queue refusals`.

use clap::Args;
use qwerq_json as json;
use qwerq_proto::report_text::readable_payload;
use qwerq_proto::wire::Refusal;
use qwerq_text::timestamp;

use super::messages;
use crate::broker::{BrokerArgs, RevealArg};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct RefusalsArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: RefusalsArgs) -> Result<(), Failure> {
    let queue: &str = &args.queue;
    let refusals = args.broker.connect_with(args.reveal).await?.refusals(queue).await?;
    let mut output = Output::stdout();
    if args.json {
        for refusal in refusals {
            output.json(&json::Refusal::from(refusal))?;
        }
    } else if refusals.is_empty() {
        output.line(format!("{queue} has no refusals since this broker started"))?;
    } else {
        let paragraphs: Vec<_> = refusals.iter().map(paragraph).collect();
        for line in &paragraphs.join(&String::new()) {
            output.line(line)?;
        }
    }
    output.flush()
}

/// The lines of one refusal. An error and a payload are too long for a table.
fn paragraph(refusal: &Refusal) -> Vec<String> {
    let part = |before: &str, text: &str| {
        if text.is_empty() { String::new() } else { format!("{before}{text}") }
    };
    let client = if refusal.client.is_empty() { "(no name)" } else { &refusal.client };
    let cause = format!(
        "{}{}{}",
        refusal.code,
        part(" at field ", &refusal.field),
        part(", rule ", &refusal.rule)
    );
    vec![
        format!("{} {}: {cause}", messages(refusal.count), refusal.outcome),
        format!("  client   {client}{}", part(" from ", &refusal.from)),
        format!("  first    {}", timestamp::format_ms(refusal.first_ms)),
        format!("  last     {}", timestamp::format_ms(refusal.last_ms)),
        format!("  error    {}", refusal.message),
        format!("  payload  {} B{}", refusal.payload_bytes, part(": ", &readable_payload(refusal))),
    ]
}
