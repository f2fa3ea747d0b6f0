//! Reports the parts of qwerq.toml that `serve --apply` skipped at startup.

use qwerq_proto::wire;

use super::{Report, remedy};

/// A declaration that conflicted with the broker's state.
#[derive(Debug, Clone)]
pub struct Skipped {
    /// The queue that it belongs to, which may not exist.
    pub queue: String,
    /// What was skipped, such as `the contract`.
    pub subject: String,
    /// Why it was skipped.
    pub reason: String,
}

impl Skipped {
    pub(crate) fn problem(&self) -> wire::Trouble {
        Report::of_queue("apply-skipped", "warn", &self.queue)
            .text(" differed from the --apply file at startup")
            .end_title(": ")
            .text(format!("the broker skipped {} (", self.subject))
            .error(&self.reason)
            .text(
                "). Update the file, or apply it by hand. It is checked again at the next startup.",
            )
            .detail("skipped", &self.subject)
            .remedy(remedy::help("apply", "How to apply the file"))
            .finish()
    }
}
