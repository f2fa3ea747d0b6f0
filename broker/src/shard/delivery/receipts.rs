//! Receipts for front ends: the shard signs one for each delivery, and verifies it when it is
//! presented.
//!
//! The signing key is an option of the queue, so it survives a restart, all nodes have it, and a
//! later queue of the same name has a different one. The core decides what a receipt can still do
//! (`dispatch/lease/receipts.rs`).
//!
//! The lease of such a delivery is written before its reply is sent. A cluster also waits for its
//! quorum. A single broker does not wait for the sync, which would cost a third of its throughput
//! (docs/adr/protocols/0060).

use prost::Message;
use qwerq_core::dispatch::{GroupKey, Receipt, Redeemed, Redemption, Standing};
use qwerq_core::stored::{field_bytes, field_varint, varint};
use qwerq_core::{
    Body, Delivery, GroupId, Millis, Proposal, Queue, QueueId, QueueOptions, SessionId,
};
use qwerq_proto::name::DEFAULT_GROUP;
use qwerq_proto::{Opcode, encode_payload_frame, wire};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq;

use super::fetch::FETCHED_MESSAGES;
use crate::limits::VISIBILITY_TIMEOUT_MS_MAX;
use crate::session::Requester;
use crate::session::local::{ReceivedFields, Redeem};
use crate::shard::connections::reply::{self, Reply};
use crate::shard::delivery::failed_attempts::FailureReport;
use crate::shard::lookup::queue_of;
use crate::shard::{Fault, Shard, WithReceipts};

/// The outcomes of a [`Redeem`]. Its reply has one byte per receipt, which is an index into this
/// array.
pub(crate) const REDEEMED: [Redeemed; 5] =
    [Redeemed::Done, Redeemed::Gone, Redeemed::Superseded, Redeemed::Late, Redeemed::Invalid];

/// The sizes of a receipt's big-endian fields: group, position, arrival time, attempt, epoch and
/// lease.
const PART_BYTES: [usize; 6] = [4, 8, 6, 4, 8, 8];

const CONTENT_BYTES: usize = 38;

/// A guess costs a request, so 80 bits are plenty.
const SIGNATURE_BYTES: usize = 10;

/// The replies to fetches with receipts, which wait until their leases are written.
#[derive(Default)]
pub(in crate::shard) struct LeasedReplies {
    /// The receipts of the reply that is being built.
    receipts: Vec<Receipt>,
    /// Replies whose leases are not in a batch yet.
    new: Vec<(LeasedReply, Vec<Receipt>)>,
    /// Replies whose leases the next turn writes.
    in_batch: Vec<LeasedReply>,
}

struct LeasedReply {
    session: SessionId,
    frame: Vec<u8>,
}

impl LeasedReplies {
    /// Whether no reply is waiting.
    pub(super) fn is_empty(&self) -> bool {
        self.new.is_empty() && self.in_batch.is_empty()
    }

    /// Holds the FETCHED that was just built, if it has receipts. Returns whether it was held.
    pub(super) fn hold(&mut self, requester: Requester, fetched: &[u8]) -> bool {
        if self.receipts.is_empty() {
            return false;
        }
        let mut frame = Vec::with_capacity(fetched.len() + 16);
        encode_payload_frame(&mut frame, Opcode::Fetched, requester.request_id, fetched);
        self.new.push((
            LeasedReply { session: requester.session, frame },
            std::mem::take(&mut self.receipts),
        ));
        true
    }
}

impl Shard {
    /// Writes the leases of this turn's fetches with receipts, or adds them to the next batch, and
    /// sends the replies whose leases are written.
    pub(in crate::shard) fn store_leases(&mut self) -> Result<(), Fault> {
        if self.leader.fetches.leased.is_empty() {
            return Ok(());
        }
        let mut written = std::mem::take(&mut self.leader.fetches.leased.in_batch);
        let now = self.clock.now();
        let runs_alone = self.in_cluster.is_none();
        let mut may_defer = runs_alone
            && self.log.is_empty()
            && self.leader.pipeline.is_empty()
            && self.leader.first_seqs.is_empty();
        for (answer, receipts) in std::mem::take(&mut self.leader.fetches.leased.new) {
            let mut is_stored = false;
            let mut has_ended = false;
            for proposal in self.leader.dispatch.store_leases(&self.state, now, &receipts) {
                if matches!(proposal, Proposal::Leased(_)) {
                    is_stored = true;
                    self.log.propose(now, proposal);
                } else {
                    has_ended = true;
                    self.note_failure(&proposal, FailureReport::default());
                    self.propose(now, proposal);
                }
            }

            may_defer &= !has_ended;
            if has_ended || (is_stored && !runs_alone) {
                self.leader
                    .replies
                    .push(Reply::Frames { session: answer.session, bytes: answer.frame });
            } else if is_stored {
                self.leader.fetches.leased.in_batch.push(answer);
            } else {
                written.push(answer);
            }
        }

        if may_defer && !self.log.is_empty() {
            self.write_deferred()?;
            written.append(&mut self.leader.fetches.leased.in_batch);
        }
        for LeasedReply { session, frame } in written {
            self.send(session, |out| out.extend_from_slice(&frame));
        }
        Ok(())
    }

    /// Handles a fetch with receipts. Creates the queue's signing key first if it has none.
    pub(in crate::shard) fn receive_with_receipts(
        &mut self,
        requester: Requester,
        fetch: &wire::Fetch,
        with: WithReceipts,
    ) -> Result<(), Fault> {
        let queue = match queue_of(&self.state, &fetch.queue) {
            Ok(queue) => queue,
            Err(error) => {
                self.leader.replies.push(reply::error(requester, &error));
                return Ok(());
            }
        };
        if queue.options.receipt_key.is_none() {
            let options =
                QueueOptions { receipt_key: Some(rand::random()), ..queue.options.clone() };
            let body = Body::QueueUpdated { queue: queue.id, options };
            self.commit()?;
            self.audit_log(requester.into()).push_change(body);
            self.commit()?;
        }
        self.fetch(requester, fetch, Some(with));
        Ok(())
    }

    /// Appends a delivery to a FETCHED, with its receipt and its attachment. Returns whether its
    /// message could be read.
    pub(super) fn put_with_receipt(
        &mut self,
        now: Millis,
        group: GroupKey,
        delivery: &Delivery,
        out: &mut Vec<u8>,
    ) -> Result<bool, Fault> {
        let queue = self.state.queue(group.queue).expect("a delivery comes from a queue");
        let key = queue.options.receipt_key.expect("the queue got its key before the fetch");
        let first_at = queue.groups()[&group.group]
            .attempts()
            .get(&delivery.seq)
            .map_or(now, |tried| tried.first_at);
        let own = &mut self.scratch;
        let receipt = Receipt::of(group, delivery);
        own.clear();
        field_bytes(own, 1, &signed(&key, &receipt));
        field_varint(own, 2, delivery.seq);
        field_varint(own, 3, delivery.attempt.into());
        field_varint(own, 4, delivery.skipped);
        field_varint(own, 5, delivery.lease_ms);
        let fields = ReceivedFields {
            first_delivered_at_ms: self.clock.wall_at(first_at),
            ..ReceivedFields::default()
        };
        fields.encode(own).expect("a vector grows");
        let put = |stored: &[u8]| {
            out.push(FETCHED_MESSAGES << 3 | 2);
            varint(out, (own.len() + stored.len()) as u64);
            out.extend_from_slice(own);
            out.extend_from_slice(stored);
        };
        let is_read = self.payloads.with(delivery.queue, delivery.seq, put)?.is_some();
        self.leader.fetches.leased.receipts.extend(is_read.then_some(receipt));
        Ok(is_read)
    }

    /// Settles or hides the messages of a front end's receipts, and replies with the outcome for
    /// each.
    pub(in crate::shard) fn redeem(
        &mut self,
        requester: Requester,
        redeem: &Redeem,
    ) -> Result<(), Fault> {
        let group = if redeem.group.is_empty() { DEFAULT_GROUP } else { &redeem.group };
        let receipts: Vec<_> = match queue_of(&self.state, &redeem.queue) {
            Ok(queue) => redeem
                .receipts
                .iter()
                .map(|(bytes, redemption)| (read(queue, group, bytes), *redemption))
                .collect(),
            Err(error) => {
                self.leader.replies.push(reply::error(requester, &error));
                return Ok(());
            }
        };
        let mut outcomes = Vec::with_capacity(receipts.len());
        let mut is_alone = false;
        for (receipt, redemption) in receipts {
            let outcome = match receipt {
                Some(receipt) => {
                    // No lease hides such a message from other consumers, so commit before the next
                    // delivery.
                    let standing = self.leader.dispatch.standing(&self.state, &receipt);
                    if standing == Standing::Failing
                        || (matches!(standing, Standing::Ended | Standing::DeadLettered)
                            && !is_alone)
                    {
                        self.commit()?;
                        is_alone = true;
                    }
                    self.redeem_one(&receipt, redemption, redeem.refuse_late)
                }
                None => Redeemed::Invalid,
            };
            outcomes.extend(
                (0..)
                    .zip(REDEEMED)
                    .find_map(|(number, known)| (known == outcome).then_some::<u8>(number)),
            );
        }
        self.leader.replies.push(reply::frame(requester, Opcode::Settled, &outcomes));
        if is_alone { self.commit() } else { Ok(()) }
    }

    /// Redeems one verified receipt, and adds the resulting proposal to the batch.
    fn redeem_one(
        &mut self,
        receipt: &Receipt,
        redemption: Redemption,
        refuse_late: bool,
    ) -> Redeemed {
        let redemption = match redemption {
            Redemption::Hide { for_ms } => {
                Redemption::Hide { for_ms: for_ms.min(VISIBILITY_TIMEOUT_MS_MAX) }
            }
            settle @ Redemption::Settle => settle,
        };
        let now = self.clock.now();
        let was_leased = self.leader.dispatch.standing(&self.state, receipt) == Standing::Leased;
        let (outcome, proposal) =
            self.leader.dispatch.redeem(&self.state, now, receipt, redemption, refuse_late);
        match (proposal, redemption) {
            (None, _) => {}
            (Some(leased @ Proposal::Leased(_)), _) => self.log.propose(now, leased),
            (Some(proposal), Redemption::Settle) => {
                self.deps.metrics.acked.add(1);
                self.propose(now, proposal);
            }
            (Some(proposal), _) if was_leased => {
                self.deps.metrics.nacked.add(1);
                self.note_failure(&proposal, FailureReport::default());
                self.propose(now, proposal);
            }
            // Only the time of the retry changes, so no failure is counted.
            (Some(proposal), _) => self.log.propose(now, proposal),
        }
        outcome
    }
}

/// Signs a receipt's content. The content has a fixed length, which rules out length extension
/// attacks on the hash.
fn signature(key: &[u8; 16], content: &[u8]) -> impl AsRef<[u8]> + use<> {
    Sha256::new().chain_update(key).chain_update(content).finalize()
}

/// Encodes a receipt and appends its signature.
fn signed(key: &[u8; 16], receipt: &Receipt) -> [u8; CONTENT_BYTES + SIGNATURE_BYTES] {
    let Receipt { group, seq, arrived_at, attempt, lease: (epoch, lease) } = *receipt;
    let mut bytes = [0; CONTENT_BYTES + SIGNATURE_BYTES];
    let mut at = 0;
    for (part, length) in [group.group.0.into(), seq, arrived_at, attempt.into(), epoch, lease]
        .into_iter()
        .zip(PART_BYTES)
    {
        bytes[at..at + length].copy_from_slice(&part.to_be_bytes()[8 - length..]);
        at += length;
    }
    let signature = signature(key, &bytes[..CONTENT_BYTES]);
    bytes[CONTENT_BYTES..].copy_from_slice(&signature.as_ref()[..SIGNATURE_BYTES]);
    bytes
}

/// Decodes a receipt, or returns `None` if its signature is wrong.
fn verified(key: &[u8; 16], queue: QueueId, bytes: &[u8]) -> Option<Receipt> {
    let (content, given) = bytes.split_at_checked(CONTENT_BYTES)?;
    bool::from(signature(key, content).as_ref()[..SIGNATURE_BYTES].ct_eq(given)).then_some(())?;
    let mut content = content.iter();
    let [group, seq, arrived_at, attempt, epoch, lease] = PART_BYTES.map(|length| {
        content.by_ref().take(length).fold(0, |part, byte| part << 8 | u64::from(*byte))
    });
    let group = GroupKey { queue, group: GroupId(group.try_into().ok()?) };
    Some(Receipt {
        group,
        seq,
        arrived_at,
        attempt: attempt.try_into().ok()?,
        lease: (epoch, lease),
    })
}

/// Verifies a receipt of this queue. Returns `None` if it is invalid, or belongs to a group other
/// than `group`, for which the caller has permission. Its group may have been deleted.
fn read(queue: &Queue, group: &str, bytes: &[u8]) -> Option<Receipt> {
    let receipt = verified(queue.options.receipt_key.as_ref()?, queue.id, bytes)?;
    queue.groups().get(&receipt.group.group).is_none_or(|its| its.name == group).then_some(receipt)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipt_verifies_only_unmodified_and_with_its_own_key() {
        let group = GroupKey { queue: QueueId(3), group: GroupId(u32::MAX) };
        let receipt = Receipt {
            group,
            seq: u64::MAX,
            arrived_at: 1_700_000_000_000,
            attempt: 7,
            lease: (5, u64::MAX - 1),
        };
        let key = [1; 16];
        let bytes = signed(&[1; 16], &receipt);
        assert_eq!(
            (verified(&key, group.queue, &bytes), verified(&[2; 16], group.queue, &bytes)),
            (Some(receipt), None)
        );
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes;
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(verified(&key, group.queue, &changed), None, "bit {bit}");
            assert_eq!(verified(&key, group.queue, &bytes[..bit / 8]), None);
        }
        assert_eq!(verified(&key, group.queue, &[&bytes[..], &[0]].concat()), None);
    }
}
