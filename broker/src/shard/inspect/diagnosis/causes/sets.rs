//! Describes a message that waits for parts, for STATUS and EXPLAIN.

use qwerq_core::{DelayedKey, MissingParts, Queue, QueueId, Space};
use qwerq_proto::mask::MASK;
use qwerq_proto::wire;

use crate::problems::{Problem, Report, remedy};
use crate::quantity::{age, counted};
use crate::shard::Fault;
use crate::shard::inspect::{Reader, View};
use crate::shard::publish::relations::wire_parts;
use crate::shard::screen::Screen;

impl Reader<'_> {
    /// Returns the delay key of a delayed message, as `screen` shows it.
    pub(in crate::shard) fn delay_key(
        &mut self,
        id: QueueId,
        screen: &Screen,
        waiting: DelayedKey,
    ) -> Result<String, Fault> {
        let queue = self.view.affected_queue(id);
        let key = queue.delayed().delay_key(waiting);
        if !screen.has_masks() || key.is_empty() {
            return Ok(key.to_owned());
        }
        let read = |stored: &[u8]| screen.keys(&queue.name, 0, stored).delay_key;
        let shown = self.read_message((id, Space::Delayed), waiting.number, read)?;
        Ok(shown.unwrap_or_else(|| MASK.to_owned()))
    }

    /// Describes the stuck set with the earliest deadline.
    pub(super) fn sets_are_stuck(
        &mut self,
        report: &mut Report,
        queue: &Queue,
        sets: u64,
    ) -> Result<(), Fault> {
        report
            .text(" has ")
            .highlight(counted(sets, "set", "sets"))
            .text(" of parts that cannot complete")
            .detail("sets", sets);
        if let Some((waiting, missing)) = self.view.stuck_sets.of(queue).next() {
            let screen = self.view.plain_screen(&queue.name);
            let delay_key = &self.delay_key(queue.id, &screen, waiting)?;
            report
                .end_title(". ")
                .text("In ")
                .quote(delay_key)
                .text(format!(", {}. ", absent(missing).join(" and ")));
            report.text(format!(
                "Publish the set again or release it; its deadline is in {}",
                self.view.time_left(waiting)
            ));
            report
                .detail("lost", missing.lost)
                .detail("unpublished", missing.unpublished)
                .remedy(remedy::release(&queue.name, delay_key));
        }
        report.text(".");
        Ok(())
    }
}

impl View<'_> {
    /// Rewrites the explanation of a delayed message if it waits for parts.
    pub(in crate::shard) fn explain_set(
        &self,
        queue: &Queue,
        (waiting, delay_key): (DelayedKey, &str),
        explanation: &mut wire::Explanation,
    ) {
        let Some(parts) = queue.relations().set(waiting).as_ref().map(wire_parts) else { return };
        let mut facts = vec![parts.summary()];
        let mut details = vec![
            ("parts", parts.count),
            ("acknowledged", parts.acknowledged()),
            ("failed", parts.failed()),
        ];
        let mut state = "waits for its parts";

        if let Some(missing) = MissingParts::of(self.state, queue, waiting) {
            facts.extend(absent(missing));
            details.extend([("lost", missing.lost), ("unpublished", missing.unpublished)]);
            let is_abandoned = || {
                missing.unpublished > 0
                    && self.stuck_sets.of(queue).any(|(stuck, _)| stuck == waiting)
            };
            if missing.lost > 0 || is_abandoned() {
                state = "waits for a set that cannot complete";
                explanation
                    .details
                    .insert("trouble".to_owned(), Problem::StuckSets(1).kind().to_owned());
                explanation.next = Some(remedy::release(&queue.name, delay_key));
            }
        }

        explanation.text = format!(
            "the message {state}: {}; its deadline is in {}",
            facts.join(", "),
            self.time_left(waiting)
        );
        explanation.details.extend(
            details.into_iter().map(|(name, number)| (name.to_owned(), number.to_string())),
        );
    }

    fn time_left(&self, waiting: DelayedKey) -> String {
        age(waiting.due.saturating_sub(self.clock.now()))
    }
}

/// One clause for each kind of part that no consumer will receive.
fn absent(missing: MissingParts) -> Vec<String> {
    let kinds = [
        (missing.lost, "removed or skipped without being handled"),
        (missing.unpublished, "not published"),
    ];
    let present = kinds.into_iter().filter(|(parts, _)| *parts > 0);
    present
        .map(|(parts, fate)| format!("{} {fate}", counted(parts.into(), "part was", "parts were")))
        .collect()
}
