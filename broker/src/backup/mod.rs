//! The backup file format: a manifest, the chunks of a snapshot, and an end record. The format is
//! stable: later versions and users' own tools read it.
//!
//! A file starts with the 8 bytes `QWERQBAK`, followed by one manifest record, the chunk records
//! and one end record. No data follows the end record. Lengths and checksums are little-endian.
//!
//! | bytes | record field |
//! |---|---|
//! | 1 | kind: `M` for the manifest, `C` for a chunk, `E` for the end |
//! | 4 | length of the body, at most 64 MiB |
//! | variable | body |
//! | 4 | CRC-32C of the kinds, lengths and bodies of this record and all earlier records |
//!
//! The bodies of `M` and `E` are `Manifest` and `End` as JSON. Readers must ignore unknown fields.
//! The body of `C` is about 1 MiB of the items that `store/chunk.rs` defines. All rows precede all
//! messages, and both are sorted by key. Rows are defined in `broker/core/src/encoding/row.rs`, and
//! a message consists of fields 6 to 15 of `Delivered` in `wire.proto`.
//!
//! This module treats rows as opaque, and does not choose the file's destination.
//! `shard/storage/backup.rs` sends it, and `restore/mod.rs` uses it. `write` is below, and
//! `read.rs` has the reader.

mod read;

use std::time::Duration;

use qwerq_storage::store::{Chunk, Piece, Snapshot, StoreError};
use serde::{Deserialize, Serialize};

use crate::cluster;

pub use read::{Backup, ReadError};

/// The broker aborts a backup if its client does not request the next part within this time.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The first bytes of the file.
const MAGIC: &[u8; 8] = b"QWERQBAK";

/// The format of the file that this version writes, and the newest one that it reads.
pub(crate) const FORMAT: u32 = 1;

/// The record kinds.
const MANIFEST: u8 = b'M';
const CHUNK: u8 = b'C';
const END: u8 = b'E';

/// The metadata of a backup. The names of the fields are stored, so they must not change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The format of the file.
    pub format: u32,
    /// The point in time that the backup captures, in milliseconds since 1970.
    pub created_at_ms: u64,
    /// The version of the broker that wrote it.
    pub broker_version: String,
    /// The id of the source cluster, or `None` for a single broker.
    pub cluster_id: Option<String>,
    /// The number of queues, including streams and dead letter queues.
    pub queues: u64,
    /// The number of messages, including delayed ones.
    pub messages: u64,
    /// The total size of their payloads and headers, in bytes.
    pub bytes: u64,
}

/// The last record, which counts the items in all chunks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct End {
    pub(crate) rows: u64,
    pub(crate) messages: u64,
    pub(crate) damaged: u64,
}

impl End {
    fn count(&mut self, piece: Piece<'_>) {
        match piece {
            Piece::Row(..) => self.rows += 1,
            Piece::Message(..) => self.messages += 1,
            Piece::Damaged(..) => self.damaged += 1,
        }
    }
}

/// Encodes a snapshot as a backup file, and passes each record to `send`. Returns the end record,
/// which the caller sends last.
///
/// The cluster's row is omitted, so the file looks like the backup of a single broker.
///
/// # Errors
/// Fails if the store cannot be read, or if `send` fails.
pub(crate) fn write<E: From<StoreError>>(
    manifest: &Manifest,
    snapshot: &Snapshot,
    mut send: impl FnMut(Vec<u8>) -> Result<(), E>,
) -> Result<Vec<u8>, E> {
    let mut crc = 0;
    let mut record = |kind: u8, body: &[u8]| {
        let length =
            u32::try_from(body.len()).expect("a chunk is smaller than 4 GiB").to_le_bytes();
        crc = [&[kind][..], &length, body].into_iter().fold(crc, crc32c::crc32c_append);
        [&[kind][..], &length, body, &crc.to_le_bytes()].concat()
    };
    send([&MAGIC[..], &record(MANIFEST, &json(manifest))].concat())?;
    let mut chunk = Chunk::default();
    let mut end = End::default();
    snapshot.read(|piece| {
        match piece {
            Piece::Row(key, _) if cluster::is_cluster_row(key) => return Ok(()),
            Piece::Damaged(key, _) => tracing::warn!(
                message = %key,
                "a stored message is damaged; the backup contains the damaged copy"
            ),
            Piece::Row(..) | Piece::Message(..) => {}
        }
        end.count(piece);
        chunk.put(piece).map_or(Ok(()), |full| send(record(CHUNK, &full)))
    })?;
    if let Some(rest) = chunk.rest() {
        send(record(CHUNK, &rest))?;
    }
    Ok(record(END, &json(&end)))
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("numbers and text")
}
