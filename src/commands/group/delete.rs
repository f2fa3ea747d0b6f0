//! `qwer-q group delete`.

use clap::{Arg, Args};
use qwerq::GroupChange;
use qwerq_proto::name::HANDLER_SUFFIX;

use super::GroupOfQueueArgs;
use super::change::{self, ChangeArgs};
use crate::broker::valid_name;
use crate::failure::Failure;

#[derive(Debug, Args)]
#[command(mut_arg("group", group_or_handler))]
pub(super) struct DeleteArgs {
    #[command(flatten)]
    name: GroupOfQueueArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Lets `-g` name a group's dead letter handler too.
fn group_or_handler(flag: Arg) -> Arg {
    let parse = |text: &str| {
        valid_name(text.strip_suffix(HANDLER_SUFFIX).unwrap_or(text)).map(|_| text.to_owned())
    };
    flag.value_parser(parse)
        .help("Name of the consumer group. GROUP:dead-letters removes only its dead letter handler")
}

pub(super) async fn run(args: DeleteArgs) -> Result<(), Failure> {
    change::run(&args.name, GroupChange::Delete, args.change).await
}
