//! The sizes of segments, checkpoints and chunks. The broker's `limits.rs` checks its own limits
//! against them.

/// Size of a journal's segment. The largest batch fits, and an empty data directory stays small.
pub const SEGMENT_BYTES: u32 = 20 << 20;

/// The journal bytes between two checkpoints, unless they hold only a few messages.
pub const GENERATION_BYTES: usize = 64 << 20;

/// The journal bytes between two checkpoints on a disk that is almost full.
pub const GENERATION_BYTES_MIN: usize = 4 << 20;

/// Journal bytes between two checkpoints at most. Large messages that are consumed before the next
/// one are written once.
pub const GENERATION_BYTES_MAX: usize = 256 << 20;

/// The approximate size of a snapshot chunk, which ends after the item that fills it.
pub const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;
