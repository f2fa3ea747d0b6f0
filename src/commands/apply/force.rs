//! The flag `--force`, which accepts the harm that a change does to some queues.

use std::collections::BTreeSet;

use qwerq_codegen::config::matches;
use qwerq_proto::excerpt;
use qwerq_text::shell_word;

use super::wanted;
use crate::broker::setup::Found;
use crate::broker::suggestion;
use crate::failure::Failure;

/// The patterns of `--force`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Force<'a>(pub(super) &'a [String]);

impl Force<'_> {
    pub(super) fn includes(self, queue: &str) -> bool {
        self.0.iter().any(|pattern| matches(pattern, queue))
    }

    /// Whether a pattern is the queue's name, without a wildcard.
    pub(super) fn names(self, queue: &str) -> bool {
        self.0.iter().any(|pattern| pattern == queue)
    }

    /// Returns the flags that force `queues` as well as the patterns that were given.
    pub(super) fn flags_with(self, queues: BTreeSet<&String>) -> String {
        let patterns = self.0.iter().chain(queues);
        let flags: Vec<_> = patterns.map(|it| format!("--force {}", shell_word(it))).collect();
        flags.join(" ")
    }

    /// Refuses a pattern that matches no queue of the file or the broker.
    pub(super) fn check(self, queues: &[wanted::Queue], found: &Found) -> Result<(), Failure> {
        let declared = queues.iter().map(|queue| &queue.name);
        let known: Vec<String> = declared.chain(found.others.keys()).cloned().collect();
        let is_used = |pattern: &&String| known.iter().any(|queue| matches(pattern, queue));
        let Some(unknown) = self.0.iter().find(|pattern| !is_used(pattern)) else { return Ok(()) };

        let step = suggestion::similar_names(unknown, &known)
            .map_or_else(|| "correct the name".to_owned(), |name| format!("did you mean {name}?"));
        let text = format!("--force: there is no queue `{}`", excerpt(unknown));
        Err(Failure::usage(text).next_step(step))
    }
}
