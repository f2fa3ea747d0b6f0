//! The flag `--force`, which lets a contract break its queue's compatibility rule.

use clap::Args;

use crate::broker::suggestion;
use crate::failure::Failure;

/// The queues whose contracts may break their rule.
#[derive(Debug, Args)]
pub(super) struct ForceArgs {
    /// Register this queue's contract even if it breaks the compatibility rule; can be repeated
    #[arg(long = "force", value_name = "QUEUE")]
    pub(super) queues: Vec<String>,
}

impl ForceArgs {
    /// Fails if `--force` names a queue for which the file declares no contract.
    pub(super) fn check<'a>(
        &self,
        with_contract: impl Iterator<Item = &'a String>,
    ) -> Result<(), Failure> {
        let known: Vec<String> = with_contract.cloned().collect();
        let Some(unknown) = self.queues.iter().find(|queue| !known.contains(queue)) else {
            return Ok(());
        };
        let step = suggestion::similar_names(unknown, &known).map_or_else(
            || "name a queue that has `message`".to_owned(),
            |name| format!("did you mean {name}?"),
        );
        Err(Failure::usage(format!(
            "--force: the file declares no contract for a queue named \
            `{unknown}`"
        ))
        .next_step(step))
    }
}
