//! Logs whether the previous run shut down gracefully, and how many messages an unreadable final
//! write may have contained.

use bytes::Bytes;
use qwerq_core::{Body, Entry};
use qwerq_storage::journal::{LastShutdown, TornTail};

use crate::cluster::turn::Turn;
use crate::replay::CLUSTER_KINDS;

/// Logs how the previous run left the journal.
pub(super) fn report(ending: &LastShutdown) {
    if ending.was_clean == Some(false) {
        tracing::info!("the broker was not stopped in order; recovering all acknowledged writes");
    }
    if ending.mended {
        tracing::warn!(
            "THE DISK HAS DAMAGED THE JOURNAL: one bit of its last write was wrong. It is \
             corrected, and nothing is lost. Check the disk"
        );
    }
    if let Some(unread) = &ending.unread {
        let TornTail { file, offset, records, unreadable_bytes } = unread;
        let counted: u64 = records.iter().map(|(kind, payload)| messages_in(*kind, payload)).sum();
        let messages = counted + (unreadable_bytes / MESSAGE_BYTES_MIN) as u64;
        tracing::warn!(
            file,
            offset,
            messages,
            "the last write of the journal cannot be read. It was cut off by a kill or a power \
             loss, and nothing of it was acknowledged; or the disk has damaged it, and at most \
             the reported number of messages are lost"
        );
    }
}

/// The minimum size of a stored message, which has at least an id and a time.
const MESSAGE_BYTES_MIN: usize = 25;

/// Returns an upper bound for the messages that a journal record would have added.
fn messages_in(kind: u8, payload: &[u8]) -> u64 {
    if kind >= CLUSTER_KINDS {
        let Some(mut turn) = Turn::read(&Bytes::copy_from_slice(payload)) else { return 0 };
        return std::iter::from_fn(|| turn.next_entry()?)
            .map(|(kind, _, payload)| messages_in(kind.min(CLUSTER_KINDS - 1), &payload))
            .sum();
    }
    match Entry::decode(kind, payload).map(|entry| entry.body) {
        Ok(Body::Publish(publish)) => publish.items.len() as u64,
        Ok(Body::Moved(moved)) => moved.items.len() as u64,
        Ok(Body::Finished(finished)) => finished.dead_letters.len() as u64,
        // A newer version may have written it.
        Ok(Body::Skipped { .. }) | Err(_) => (payload.len() / MESSAGE_BYTES_MIN) as u64,
        Ok(_) => 0,
    }
}
