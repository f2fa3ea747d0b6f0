//! Tracks the free space on the disk, in the store's memory map, and on the other cluster nodes.
//!
//! Call [`Shard::has_room_for`] before writing a payload. `store/capacity.rs` defines the headroom
//! for each kind of write. Entries without a payload skip the check: they are small or free space,
//! and `files/reserve.rs` reserves space for them.

use std::time::{Duration, Instant};

use qwerq_proto::{ErrorCode, wire};
use qwerq_storage::store::{Capacity, Shortage, Write};

use crate::runtime;
use crate::session::Operation;
use crate::session::local::LocalRequest;
use crate::shard::connections::reply::{self, Reply};
use crate::shard::{Command, Shard};

/// How often the free space is measured.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);

/// It is also measured after this many bytes, because a fast disk can fill its whole reserve in
/// less than a second.
const INTERVAL_BYTES: u64 = 4 << 20;

/// The free space at the last check.
pub(in crate::shard) struct FreeSpace {
    pub(in crate::shard) room: Capacity,
    /// The kinds of write that had no space at the last check, here or on a majority of the nodes.
    pub(in crate::shard) shortage: Shortage,
    pub(in crate::shard) checked_at: Instant,
    /// The bytes that had yet to reach the store at the last check.
    unstored_bytes: u64,
    /// The bytes written to the journal since the last check.
    grown: u64,
    /// Whether a checkpoint has freed space since the last check.
    is_stale: bool,
}

impl FreeSpace {
    /// Starts from a measurement, with `unstored_bytes` yet to be written to the store.
    pub(in crate::shard) fn new(room: Capacity, unstored_bytes: u64) -> FreeSpace {
        FreeSpace {
            room,
            shortage: room.shortage(unstored_bytes),
            checked_at: runtime::now(),
            unstored_bytes,
            grown: 0,
            is_stale: false,
        }
    }

    /// Whether publishes were refused at the last check.
    pub(in crate::shard) fn is_low(&self) -> bool {
        self.shortage.stops(Write::Publish)
    }

    /// Whether the disk was nearly full at the last check, or publishes were refused for the sake of
    /// other nodes.
    pub(in crate::shard) fn is_nearly_low(&self) -> bool {
        self.is_low() || self.room.is_nearly_low()
    }

    /// Whether the disk was close enough to nearly full at the last check that space is to be freed.
    pub(in crate::shard) fn is_short(&self) -> bool {
        self.room.missing_room() > 0
    }

    /// Makes the next check due at once.
    pub(super) fn expire(&mut self) {
        self.is_stale = true;
    }

    /// Counts a batch that was written to the journal.
    pub(in crate::shard) fn grew(&mut self, bytes: usize) {
        self.grown += bytes as u64;
    }

    /// How long until the next check.
    pub(super) fn until_check(&self) -> Duration {
        if self.is_stale {
            return Duration::ZERO;
        }
        INTERVAL.saturating_sub(runtime::since(self.checked_at))
    }

    /// Whether a check is due, with `unstored_bytes` yet to be written to the store. If so, it
    /// starts the next interval.
    pub(super) fn begins_check(&mut self, unstored_bytes: u64) -> bool {
        let is_due = self.until_check().is_zero()
            || unstored_bytes.abs_diff(self.unstored_bytes) >= INTERVAL_BYTES;
        if is_due {
            self.checked_at = runtime::now();
            self.unstored_bytes = unstored_bytes;
            self.grown = 0;
            self.is_stale = false;
        }
        is_due
    }

    /// Records a new measurement.
    pub(in crate::shard) fn note(&mut self, room: Capacity, shortage: Shortage) {
        let low = shortage.stops(Write::Publish);
        if low != self.is_low() {
            tracing::warn!(
                low,
                "the free space for messages has changed; the broker refuses publishes while it \
                 is too low"
            );
        }
        self.room = room;
        self.shortage = shortage;
    }
}

impl Shard {
    /// Whether the disk has space for another write of this kind.
    pub(in crate::shard) fn has_room_for(&self, write: Write) -> bool {
        let FreeSpace { room, shortage, unstored_bytes, grown, .. } = &self.space;
        // Data written since the last check takes space in the journal, and again in the store.
        let since = grown + (self.log.bytes() + self.leader.postponed.admitted_bytes) as u64;
        !shortage.stops(write) && room.takes(write, unstored_bytes.saturating_add(2 * since))
    }

    /// Refuses a publish if the disk is almost full, or if a restart would lose the message.
    pub(in crate::shard) fn check_disk_for_publish(&self) -> Result<(), wire::Error> {
        let text = if self.deps.metrics.disk.has_lost_file() {
            "a data file of the broker was deleted, so it cannot store messages; see `qwer-q \
             status`"
        } else if !self.has_room_for(Write::Publish) {
            "the disk is almost full; consume or purge messages, or free some space, then publish \
             again"
        } else {
            return Ok(());
        };
        Err(ErrorCode::StorageFull.with(text).retry_after_ms(1_000))
    }

    /// Refuses an operator's request that would copy messages, if the disk has no space for them.
    /// Publishes have their own check.
    pub(in crate::shard) fn refusal_for_room(&self, command: &Command) -> Option<Reply> {
        let (requester, write) = match command {
            Command::Operation(requester, operation) => match **operation {
                Operation::Redrive(_) => (requester, Write::Move),
                Operation::MessageReject(_) => (requester, Write::DeadLetter),
                _ => return None,
            },
            Command::Local(requester, request) if matches!(**request, LocalRequest::Move(_)) => {
                (requester, Write::Move)
            }
            _ => return None,
        };
        let text = "the disk has no room for a copy of a message; consume or purge messages, or \
            free some space, then try again";
        (!self.has_room_for(write)).then(|| {
            reply::error(*requester, &ErrorCode::StorageFull.with(text).retry_after_ms(1_000))
        })
    }

    /// Whether delayed messages are due and wait for disk space.
    pub(in crate::shard) fn has_delayed_without_room(&self) -> bool {
        self.state.next_due().is_some_and(|at| at <= self.clock.now())
            && !self.has_room_for(Write::Move)
    }
}
