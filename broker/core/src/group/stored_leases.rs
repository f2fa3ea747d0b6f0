//! The leases that survive a restart: those of deliveries with receipts, and those of long jobs. A
//! group stores them in its row.
//!
//! All other leases live in dispatch alone. `dispatch/lease/restore.rs` reactivates the stored
//! ones.

use std::collections::BTreeMap;

use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::encoding::format::Format;
use crate::ids::{Millis, QueueId, Seq};

/// How long a group remembers where a dead letter was moved, in milliseconds. No receipt hides a
/// message for longer.
const DEAD_LETTERED_KEPT_MS: Millis = 12 * 60 * 60 * 1_000;

/// The maximum number of dead letters that a group remembers.
const DEAD_LETTERED_MAX: usize = 10_000;

/// The stored kinds of leases.
const WITH_RECEIPT: u8 = 0;
const CLAIMABLE: u8 = 1;
const DETACHED: u8 = 2;

/// A lease that survives a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredLease {
    /// The epoch and the number in its receipt or lease id.
    pub id: (u64, u64),
    /// 1 for the first delivery.
    pub attempt: u32,
    /// When the delivery began.
    pub granted_at: Millis,
    /// With a receipt, no other consumer receives the message before this time.
    pub deadline: Millis,
    /// `None` for a delivery with a receipt.
    pub claim: Option<Claim>,
}

/// The data that lets a client keep a stored lease by its id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    /// The secret in the lease id.
    pub secret: u64,
    /// The lease's duration when it was granted.
    pub length_ms: u64,
    /// The duration of a detached lease at its grant or last extension. Such a lease needs no
    /// claim, and is restored for this long. It needs [`Format::DETACHED_LEASES`].
    pub detached_ms: Option<u64>,
}

impl Claim {
    fn encode(claim: Option<Claim>, out: &mut Vec<u8>) {
        let Some(Claim { secret, length_ms, detached_ms }) = claim else {
            return out.push(WITH_RECEIPT);
        };
        out.push(if detached_ms.is_some() { DETACHED } else { CLAIMABLE });
        for number in [secret, length_ms].into_iter().chain(detached_ms) {
            put_varint(out, number);
        }
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Option<Claim>, DecodeError> {
        let kind = from.version("kind of lease", DETACHED)?;
        if kind == WITH_RECEIPT {
            return Ok(None);
        }
        Ok(Some(Claim {
            secret: from.varint()?,
            length_ms: from.varint()?,
            detached_ms: if kind == DETACHED { Some(from.varint()?) } else { None },
        }))
    }
}

/// A message whose last delivery had a receipt, and that is a dead letter now. That receipt may
/// still remove it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeadLettered {
    pub(crate) lease: (u64, u64),
    /// When the message got its position in its original queue.
    pub(crate) arrived_at: Millis,
    /// When it was moved. `queue` and `seq` are its new location.
    pub(crate) moved_at: Millis,
    pub(crate) queue: QueueId,
    pub(crate) seq: Seq,
}

/// A group's stored leases, by the position of the message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StoredLeases {
    pub(crate) running: BTreeMap<Seq, StoredLease>,
    pub(crate) dead_lettered: BTreeMap<Seq, DeadLettered>,
}

impl StoredLease {
    /// Appends leases with the positions of their messages. Older formats have no claims.
    pub(crate) fn encode_all(
        leases: impl ExactSizeIterator<Item = (Seq, StoredLease)>,
        format: Format,
        out: &mut Vec<u8>,
    ) {
        put_varint(out, leases.len() as u64);
        for (seq, StoredLease { id, attempt, granted_at, deadline, claim }) in leases {
            for number in [seq, id.0, id.1, attempt.into(), granted_at, deadline] {
                put_varint(out, number);
            }
            if format >= Format::CLAIMS {
                Claim::encode(claim, out);
            }
        }
    }

    pub(crate) fn decode_all<All: FromIterator<(Seq, StoredLease)>>(
        format: Format,
        from: &mut Decoder<'_>,
    ) -> Result<All, DecodeError> {
        let count = from.count("leases")?;
        let mut one = || {
            let seq = from.varint()?;
            let id = (from.varint()?, from.varint()?);
            Ok((
                seq,
                StoredLease {
                    id,
                    attempt: from.u32("attempt")?,
                    granted_at: from.varint()?,
                    deadline: from.varint()?,
                    claim: if format >= Format::CLAIMS { Claim::decode(from)? } else { None },
                },
            ))
        };
        (0..count).map(|_| one()).collect()
    }
}

impl StoredLeases {
    /// Whether a message has a lease.
    #[inline]
    pub(crate) fn has(&self, seq: Seq) -> bool {
        !self.running.is_empty() && self.running.contains_key(&seq)
    }

    /// Removes the lease of a message, if it has one.
    #[inline]
    pub(crate) fn end(&mut self, seq: Seq) {
        if !self.running.is_empty() {
            self.running.remove(&seq);
        }
    }

    /// Forgets the dead letters that are too old or too many.
    pub(crate) fn prune(&mut self, now: Millis) {
        let is_old = |(_, first): (&Seq, &DeadLettered)| {
            now.saturating_sub(first.moved_at) > DEAD_LETTERED_KEPT_MS
        };
        while self.dead_lettered.len() > DEAD_LETTERED_MAX
            || self.dead_lettered.first_key_value().is_some_and(is_old)
        {
            self.dead_lettered.pop_first();
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let running = self.running.iter().map(|(seq, lease)| (*seq, *lease));
        StoredLease::encode_all(running, Format::PREVIOUS, out);
        put_varint(out, self.dead_lettered.len() as u64);
        for (&source, &DeadLettered { lease, arrived_at, moved_at, queue, seq }) in
            &self.dead_lettered
        {
            for number in [source, lease.0, lease.1, arrived_at, moved_at, queue.0.into(), seq] {
                put_varint(out, number);
            }
        }
    }

    pub(crate) fn decode(
        format: Format,
        from: &mut Decoder<'_>,
    ) -> Result<StoredLeases, DecodeError> {
        let mut leases = StoredLeases {
            running: StoredLease::decode_all(format, from)?,
            dead_lettered: BTreeMap::new(),
        };
        for _ in 0..from.count("dead letters")? {
            let source = from.varint()?;
            let lease = (from.varint()?, from.varint()?);
            let arrived_at = from.varint()?;
            let moved_at = from.varint()?;
            let queue = QueueId(from.u32("queue id")?);
            let seq = from.varint()?;
            leases
                .dead_lettered
                .insert(source, DeadLettered { lease, arrived_at, moved_at, queue, seq });
        }
        Ok(leases)
    }
}
