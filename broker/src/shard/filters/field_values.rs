//! [`FieldValues`]: lets the groups that compare the same field with constants share one read of
//! each message.
//!
//! The first such group to read a message notes a hash of the field's value. The others reject
//! whole runs of messages by those hashes, and evaluate only the rest.

use std::ops::Range;
use std::sync::Arc;

use qwerq_contracts::Equality;
use qwerq_core::{QueueId, Seq};
use rustc_hash::FxHashMap;

use super::matcher::Matcher;

/// The number of positions in a block.
const BLOCK: usize = 256;

/// The maximum number of blocks, which take 3 KiB each. Groups take turns, so few are in use at once.
const BLOCKS_MAX: usize = 512;

/// What is known about one field of one message.
#[derive(Debug, Clone, Copy)]
enum Slot {
    Unread,
    /// Each group must evaluate the message itself.
    Unknown,
    /// The contract version of the message, and the hash of the value.
    Value {
        version: u32,
        hash: u32,
    },
}

/// The values of recently read messages, as the active contract versions decode them.
#[derive(Default)]
pub(super) struct FieldValues {
    /// The blocks by queue, field path and number.
    blocks: FxHashMap<(QueueId, Arc<str>, u64), Box<[Slot; BLOCK]>>,
}

/// One group's view of the values from a position to the end of its block.
pub(super) struct Lookup<'a> {
    matcher: &'a Matcher,
    equality: &'a Equality,
    slots: &'a mut [Slot],
}

impl FieldValues {
    pub(super) fn clear(&mut self) {
        self.blocks.clear();
    }

    /// Returns the values of the first of `seqs`, or `None` if the filter cannot use any.
    pub(super) fn lookup<'a>(
        &'a mut self,
        matcher: &'a Matcher,
        queue: QueueId,
        seqs: Range<Seq>,
    ) -> Option<Lookup<'a>> {
        let equality = matcher.equality()?;
        if self.blocks.len() >= BLOCKS_MAX {
            self.clear();
        }

        let number = seqs.start / BLOCK as u64;
        let offset = |seq: Seq| {
            usize::try_from(seq - number * BLOCK as u64).map_or(BLOCK, |offset| offset.min(BLOCK))
        };
        let key = (queue, Arc::clone(equality.path()), number);
        let block = self.blocks.entry(key).or_insert_with(|| Box::new([Slot::Unread; BLOCK]));
        Some(Lookup { matcher, equality, slots: &mut block[offset(seqs.start)..offset(seqs.end)] })
    }
}

impl Lookup<'_> {
    /// Returns how many of the first messages are known not to match.
    pub(super) fn rejected(&self) -> u64 {
        let mut count = 0;
        let mut checked_version = None;
        for slot in &*self.slots {
            let Slot::Value { version, hash } = *slot else { break };
            if !self.equality.excludes(hash) {
                break;
            }
            if checked_version != Some(version) && !self.matcher.reads_unchanged(version) {
                break;
            }
            checked_version = Some(version);
            count += 1;
        }
        count
    }

    /// Notes the value of the first message, which is `stored`. Returns whether that shows that the
    /// message does not match.
    pub(super) fn read_first(&mut self, stored: &[u8]) -> bool {
        if !matches!(self.slots[0], Slot::Unread) {
            return false;
        }
        let value = Matcher::accepted_payload(stored).and_then(|(version, payload)| {
            Some(Slot::Value { version, hash: self.equality.hash_in(payload)? })
        });
        self.slots[0] = value.unwrap_or(Slot::Unknown);
        self.rejected() > 0
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use qwerq_contracts::Contract;
    use qwerq_contracts::registry::{ContractVersion, Registry};
    use qwerq_proto::wire;
    use qwerq_test_support::regions::{CONTRACT, order, registration};

    use super::*;

    #[test]
    fn a_hundred_groups_read_each_message_at_most_twice() {
        let registry = Arc::new(Registry::new());
        let set = registration("orders", CONTRACT).descriptor_set;
        let contract = Contract::compile(&set, "shop.Order", None).unwrap();
        registry.install(
            "orders",
            ContractVersion { version: 1, registered_at: 0, contract },
            true,
        );
        let stored = |seq: u32| {
            let payload = order(seq % 100).payload;
            wire::Delivered { schema_version: 1, payload, ..Default::default() }.encode_to_vec()
        };
        let messages: Vec<_> = (0..1_000).map(stored).collect();

        let mut values = FieldValues::default();
        let mut reads = 0;
        for group in 0..100 {
            let matcher = Matcher::new(&registry, "orders", &format!("number == {group}")).unwrap();
            let mut evaluated = Vec::new();
            let mut seq = 0;
            while seq < 1_000 {
                let mut lookup = values.lookup(&matcher, QueueId(1), seq..1_000).unwrap();
                let rejected = lookup.rejected();
                if rejected == 0 {
                    reads += 1;
                    if !lookup.read_first(&messages[usize::try_from(seq).unwrap()]) {
                        evaluated.push(seq);
                    }
                }
                seq += rejected.max(1);
            }
            assert_eq!(evaluated, Vec::from_iter((group..1_000).step_by(100)));
        }
        assert!(reads <= 2_000, "{reads} reads");
    }
}
