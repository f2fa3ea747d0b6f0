//! Dead letters: list, redrive and purge them, and move messages between queues.

pub(super) mod moves;
pub(super) mod redrive;
pub(super) mod redrive_cursors;
pub(super) mod target_queue;
