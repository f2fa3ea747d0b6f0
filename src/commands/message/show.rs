//! `qwer-q message show`.

use clap::Args;
use qwerq::MessageInfo;
use serde_json::json;

use super::{NameArgs, view};
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::output::Output;
use crate::output::message_json::MessageLines;

#[derive(Debug, Args)]
pub(super) struct ShowArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Print one JSON object: the message as `peek` prints it, and `groups`
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ShowArgs) -> Result<(), Failure> {
    let (client, mut output) = (args.broker.connect().await?, Output::stdout());
    let MessageInfo { message, states, .. } = args.name.find(&client).await?;
    let line = MessageLines::default().peeked_line(&client, &args.name.queue, &message).await?;
    if args.json {
        // The line is not parsed again, because a body may be nested deeper than a JSON parser reads.
        let fields = line.strip_suffix('}').expect("a message is an object");
        output.bytes_line(format!(
            "{fields},\"groups\":{}}}",
            json!(states.into_iter().map(qwerq_json::MessageState::from).collect::<Vec<_>>())
        ))?;
        return output.flush();
    }
    output.line(&line)?;
    for state in &states {
        output.line("")?;
        output.line(view::sentence(state))?;
        if !state.failures.is_empty() {
            view::failures(&state.failures).print(&mut output)?;
        }
    }
    output.flush()
}
