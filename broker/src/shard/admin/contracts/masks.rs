//! Keeps a contract with masks for as long as data depends on them. Without the contract, nothing
//! would tell which fields of a stored message are secret.

use qwerq_core::stored::Fields;
use qwerq_core::{Queue, Space};
use qwerq_proto::{ErrorCode, wire};

use crate::dead_letter::{CONTRACT_QUEUE, SOURCE_QUEUE};
use crate::shard::admin::Admin;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::queue_of;

/// The maximum bytes of a shared dead letter queue to search for the letters of one source.
const SEARCHED_BYTES_MAX: u64 = 64 << 20;

impl Admin<'_> {
    /// Refuses to delete a contract with masks while its queue has messages, records, schedules or
    /// dead letters.
    pub(in crate::shard::admin) fn check_masks_are_unused(&mut self, name: &str) -> Handled<()> {
        if self.view.deps.registry.with_masks(name).is_none() {
            return Ok(());
        }
        let state = self.view.state;
        let queue = queue_of(state, name)?;
        let (what, remedy) = if queue.stored_messages() > 0 {
            ("messages", format!("qwer-q queue purge {name}"))
        } else if state.records(queue).is_some_and(|records| records.stored_messages() > 0) {
            ("records", format!("qwer-q queue purge {name} --finished"))
        } else if state.schedules().of(queue.id, "").next().is_some() {
            ("schedules", format!("qwer-q schedule delete NAME -q {name}"))
        } else {
            return self.check_no_dead_letter_is_masked(name);
        };
        Err(would_uncover(name, what, &remedy).into())
    }

    /// Refuses to delete a queue or a contract with masks while it has dead letters, which would
    /// outlive it.
    pub(in crate::shard::admin) fn check_no_dead_letter_is_masked(
        &mut self,
        name: &str,
    ) -> Handled<()> {
        if self.view.deps.registry.with_masks(name).is_none() {
            return Ok(());
        }
        let state = self.view.state;
        let queue = queue_of(state, name)?;
        let own = state.queue_named(&queue.dlq_name()).filter(|own| own.stored_messages() > 0);
        let (holder, remedy) = match (own, state.named_dead_letter_queue(queue)) {
            (Some(own), _) => (own, format!("qwer-q queue purge {}", own.name)),
            (None, Some(named)) if self.may_hold_letters_of(named, name)? => {
                (named, format!("qwer-q dlq purge {name}"))
            }
            _ => return self.check_no_copy_is_masked(queue),
        };
        let error = would_uncover(name, "dead letters", &remedy);
        Err(error.detail("dead_letter_queue", &holder.name).into())
    }

    /// Refuses while the handler of a dead letter queue has left a record or another dead letter of
    /// one of the source's messages.
    fn check_no_copy_is_masked(&mut self, source: &Queue) -> Handled<()> {
        let state = self.view.state;
        let mut chain = vec![source];
        let mut next = 0;
        while let Some(&queue) = chain.get(next) {
            next += 1;
            let holders =
                [state.queue_named(&queue.dlq_name()), state.named_dead_letter_queue(queue)];
            for holder in holders.into_iter().flatten() {
                if chain.iter().all(|known| known.id != holder.id) {
                    chain.push(holder);
                }
            }
        }

        for &holder in &chain[1..] {
            for (store, flag) in [(Some(holder), ""), (state.records(holder), " --finished")] {
                if let Some(store) = store
                    && self.may_hold_letters_of(store, &source.name)?
                {
                    let remedy = format!("qwer-q queue purge {}{flag}", holder.name);
                    return Err(would_uncover(&source.name, "dead letters", &remedy).into());
                }
            }
        }
        Ok(())
    }

    /// Searches a dead letter queue or its records. One that is too large to search may have such letters.
    fn may_hold_letters_of(&mut self, holder: &Queue, source: &str) -> Handled<bool> {
        let messages = holder.messages();
        if messages.bytes() > SEARCHED_BYTES_MAX {
            return Ok(true);
        }
        for seq in std::iter::successors(messages.next_at(0), |seq| messages.next_at(seq + 1)) {
            let is_of_source = |stored: &[u8]| {
                [SOURCE_QUEUE, CONTRACT_QUEUE]
                    .iter()
                    .any(|name| Fields::of(stored).header(name) == Some(source))
            };
            if self.reader.read_message((holder.id, Space::Live), seq, is_of_source)? == Some(true)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn would_uncover(queue: &str, what: &str, remedy: &str) -> wire::Error {
    let text = format!(
        "the contract of `{queue}` masks fields of its {what}, which would become readable without \
         it; remove them first with `{remedy}`"
    );
    ErrorCode::InvalidArgument.with(text).detail("queue", queue)
}
