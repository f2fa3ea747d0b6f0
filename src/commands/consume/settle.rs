//! The settle action that `consume` applies to each message after its line is read. The default is
//! to acknowledge.

use std::time::Duration;

use clap::Args;
use qwerq::Settlement;
use qwerq_proto::duration;

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "What to do with each message")]
pub(crate) struct SettleArgs {
    /// Acknowledge it; this is the default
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
