//! `qwer-q message list`.

use clap::Args;
use qwerq::MessageList;

use super::{explained, view};
use crate::broker::{BrokerArgs, valid_name};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::input::setting;
use crate::output::Output;

/// Messages of one request.
const PAGE: u32 = 1_000;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Only those of this consumer group
    #[arg(short, long, value_name = "GROUP", value_parser = valid_name)]
    group: Option<String>,
    /// Only those that a consumer holds, or only those that wait for their next attempt
    #[arg(long, value_name = "in-flight|retrying|snoozed", value_parser = |text: &str| setting::one_of(text, &["in-flight", "retrying", "snoozed"]))]
    state: Option<String>,
    /// At most this number, the oldest ones
    #[arg(short = 'n', long, value_name = "N", value_parser = setting::count::<u32>)]
    count: Option<u32>,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ListArgs) -> Result<(), Failure> {
    let (client, mut output) = (args.broker.connect().await?, Output::stdout());
    let (queue, group, state) = (args.queue.to_string(), args.group.clone().unwrap_or_default(), args.state.unwrap_or_default());
    let mut list = MessageList { queue, group, state, ..MessageList::default() };
    let (mut left, mut states) = (args.count.unwrap_or(u32::MAX), Vec::new());
    while left > 0 {
        list.max = left.min(PAGE);
        let page = explained(client.list_messages(&list).await, &client, &args.queue, args.group.as_deref()).await?;
        left = left.saturating_sub(u32::try_from(page.states.len()).expect("a page is small"));
        if args.json {
            page.states.into_iter().try_for_each(|state| output.json(&qwerq_json::MessageState::from(state)))?;
        } else {
            states.extend(page.states);
        }
        if page.next.is_empty() {
            break;
        }
        list.after = page.next;
    }
    if !args.json {
        view::table(&states, args.group.is_none()).print(&mut output)?;
    }
    output.flush()
}
