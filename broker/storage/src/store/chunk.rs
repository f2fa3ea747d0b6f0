//! [`Chunk`]: the serialised form of store rows and messages. Nodes send each other chunks, and a
//! backup is a file of them.
//!
//! A chunk is a series of items. Lengths are little-endian.
//!
//! | item | bytes |
//! |---|---|
//! | a row | `0`, key length u32, value length u32, key, value |
//! | a message | `1`, [`MessageKey`] (13 bytes), length u32, the message |
//! | a damaged message | `2`, then the same. Only a backup has these |
//!
//! This module knows neither checksums nor the meaning of a row.

use super::{MessageKey, Piece};
use crate::sizes::SNAPSHOT_CHUNK_BYTES;

const ROW: u8 = 0;
const MESSAGE: u8 = 1;
const DAMAGED: u8 = 2;

/// Collects pieces.
#[derive(Debug, Default)]
pub struct Chunk(Vec<u8>);

/// Bytes that are not a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode a chunk")]
pub struct BrokenChunk;

impl Chunk {
    /// Adds a piece. Returns the bytes if that has filled the chunk, and begins the next one.
    pub fn put(&mut self, piece: Piece<'_>) -> Option<Vec<u8>> {
        let length = |bytes: &[u8]| {
            u32::try_from(bytes.len())
                .expect("rows and messages are smaller than 4 GiB")
                .to_le_bytes()
        };
        let bytes = &mut self.0;
        if bytes.is_empty() {
            bytes.reserve(SNAPSHOT_CHUNK_BYTES + (64 << 10));
        }

        let mut put = |parts: &[&[u8]]| parts.iter().for_each(|part| bytes.extend_from_slice(part));
        match piece {
            Piece::Row(key, value) => put(&[&[ROW], &length(key), &length(value), key, value]),
            Piece::Message(key, payload) => {
                put(&[&[MESSAGE], &key.to_bytes(), &length(payload), payload])
            }
            Piece::Damaged(key, rest) => put(&[&[DAMAGED], &key.to_bytes(), &length(rest), rest]),
        }
        (bytes.len() >= SNAPSHOT_CHUNK_BYTES).then(|| std::mem::take(bytes))
    }

    /// The last chunk, unless it is empty.
    #[must_use]
    pub fn rest(self) -> Option<Vec<u8>> {
        Some(self.0).filter(|bytes| !bytes.is_empty())
    }

    /// Iterates over the pieces of an encoded chunk. The iterator ends after an error.
    pub fn pieces(mut bytes: &[u8]) -> impl Iterator<Item = Result<Piece<'_>, BrokenChunk>> {
        std::iter::from_fn(move || {
            let kind = *bytes.split_off_first()?;
            let piece = piece(kind, &mut bytes).ok_or(BrokenChunk);
            if piece.is_err() {
                bytes = &[];
            }
            Some(piece)
        })
    }
}

fn piece<'a>(kind: u8, rest: &mut &'a [u8]) -> Option<Piece<'a>> {
    if kind == ROW {
        let key = length(rest)?;
        let value = length(rest)?;
        return Some(Piece::Row(rest.split_off(..key)?, rest.split_off(..value)?));
    }
    let key = MessageKey::from_bytes(rest.split_off(..MessageKey::BYTES)?)?;
    let bytes = length(rest).and_then(|length| rest.split_off(..length))?;
    match kind {
        MESSAGE => Some(Piece::Message(key, bytes)),
        DAMAGED => Some(Piece::Damaged(key, bytes)),
        _ => None,
    }
}

fn length(rest: &mut &[u8]) -> Option<usize> {
    Some(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?) as usize)
}
