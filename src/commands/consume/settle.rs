//! The settle action that `consume` applies to each message after its line is read. The default is
//! to acknowledge.

use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use qwerq::Settlement;
use qwerq_proto::duration;

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "What to do with each message")]
pub(crate) struct SettleArgs {
    /// Acknowledge it once its line has been read; this is the default
    #[arg(long, group = "settlement")]
    ack: bool,
    /// Fail this attempt; the queue retries it after its retry_backoff
    #[arg(long, group = "settlement")]
    nack: bool,
    /// With --nack: retry after this delay; 0 retries immediately
    #[arg(long, value_name = "DURATION", requires = "nack", value_parser = duration::parse)]
    delay: Option<Duration>,
    /// Reject it for this reason. It becomes a dead letter, unless the queue has another
    /// --on-failure
    #[arg(long, value_name = "REASON", group = "settlement")]
    reject: Option<String>,
    /// Leave it unsettled, so that it is redelivered after its visibility timeout. The output
    /// includes the lease_id
    #[arg(long, group = "settlement")]
    leave: bool,
    /// Run this shell command with the message's line on its stdin. Exit code 0 acknowledges the
    /// message, and any other fails the attempt
    #[arg(long, value_name = "COMMAND", group = "settlement", value_parser = NonEmptyStringValueParser::new())]
    pub(super) exec: Option<String>,
}

/// How to settle a message once it has been read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Settle {
    /// Settle the message with this action.
    Settled(Settlement),
    /// Leave the message unsettled until its lease expires.
    Left,
}

impl SettleArgs {
    /// Returns whether a flag says what happens to the messages.
    pub(super) fn is_chosen(&self) -> bool {
        self.ack || self.nack || self.reject.is_some() || self.leave || self.exec.is_some()
    }

    pub(crate) fn settle(&self) -> Settle {
        match (&self.reject, self.nack, self.leave) {
            (Some(reason), _, _) => Settle::Settled(Settlement::Reject { reason: reason.clone() }),
            (None, true, _) => {
                Settle::Settled(Settlement::Nack { delay: self.delay, reason: String::new() })
            }
            (None, false, true) => Settle::Left,
            (None, false, false) => Settle::Settled(Settlement::Ack),
        }
    }
}
