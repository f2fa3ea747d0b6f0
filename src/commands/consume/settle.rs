//! What `consume` does with each message once its line was read: acknowledges it, or something else
//! that was asked for.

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
    /// With --nack: retry it after this time; 0 is at once
    #[arg(long, value_name = "DURATION", requires = "nack", value_parser = duration::parse)]
    delay: Option<Duration>,
    /// Reject it for this reason. It becomes a dead letter, unless the queue has another
    /// --on-failure
    #[arg(long, value_name = "REASON", group = "settlement")]
    reject: Option<String>,
    /// Do not settle it. It is delivered again after its visibility timeout; its line has the
    /// lease_id
    #[arg(long, group = "settlement")]
    leave: bool,
}

/// What becomes of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Settle {
    /// It is settled like this.
    Settled(Settlement),
    /// Its lease runs.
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
