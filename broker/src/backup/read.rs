//! [`Backup`] reads a backup file sequentially, so the input may be a pipe. It returns only data
//! that passes its checksum.

use std::io::{self, Read};

use qwerq_storage::store::{Chunk, Piece};
use serde::Deserialize;

use super::{CHUNK, END, End, FORMAT, MAGIC, MANIFEST, Manifest};
use crate::limits::NODE_FRAME_BYTES_MAX;

/// The magic bytes of compression and encryption formats, and the commands that unpack them.
const WRAPPERS: [(&[u8], &str); 4] = [
    (b"\x28\xb5\x2f\xfd", "zstd -dc"),
    (b"\x1f\x8b", "gzip -dc"),
    (b"\xfd7zXZ", "xz -dc"),
    (b"age-encr", "age -d"),
];

/// The reason why the input is not a complete backup.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The input is empty.
    #[error("it is empty")]
    Empty,
    /// The input does not start with the magic bytes of a backup.
    #[error("it is not a backup made by QWER-Q: it does not begin with `QWERQBAK` at byte 0")]
    Foreign,
    /// The input is compressed or encrypted. Holds the command that unpacks it.
    #[error(
        "it is compressed or encrypted; pass it through `{0}`, and read the pipe with `--from -`"
    )]
    Wrapped(&'static str),
    /// A newer version wrote it.
    #[error(
        "it has format {0}, and this version reads up to {FORMAT}; use the version of the broker \
         that wrote it"
    )]
    Newer(u32),
    /// The input is truncated.
    #[error(
        "it is truncated: it ends at byte {end}, and the last complete record ends at byte \
        {whole}"
    )]
    Cut {
        /// The length of the input.
        end: u64,
        /// The length of the intact prefix.
        whole: u64,
    },
    /// The input is corrupt.
    #[error("it is damaged at byte {at}: {what}")]
    Damaged {
        /// The offset of the damaged record.
        at: u64,
        /// What is wrong.
        what: &'static str,
    },
    /// Reading the input failed.
    #[error("it cannot be read after byte {at}: {source}")]
    Io {
        /// The bytes that were read.
        at: u64,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// A backup whose manifest has been read.
#[derive(Debug)]
pub struct Backup<R> {
    /// Its metadata.
    pub manifest: Manifest,
    records: Records<R>,
}

#[derive(Debug)]
struct Records<R> {
    input: R,
    /// The number of bytes read so far. `start` is the offset of the current record.
    offset: u64,
    start: u64,
    /// The checksum of all records so far.
    crc: u32,
}

/// The part of the manifest that all format versions share.
#[derive(Deserialize)]
struct Format {
    format: u32,
}

impl<R: Read> Backup<R> {
    /// Reads the manifest.
    ///
    /// # Errors
    /// [`ReadError`]
    pub fn open(input: R) -> Result<Backup<R>, ReadError> {
        let mut records = Records { input, offset: 0, start: 0, crc: 0 };
        let mut bytes = Vec::new();
        records.up_to(MAGIC.len(), &mut bytes)?;
        if bytes.is_empty() {
            return Err(ReadError::Empty);
        }

        if !MAGIC.starts_with(&bytes) {
            let wrapper = WRAPPERS.iter().find(|(magic, _)| bytes.starts_with(magic));
            return Err(
                wrapper.map_or(ReadError::Foreign, |(_, command)| ReadError::Wrapped(command))
            );
        }

        let kind = records.next(&mut bytes)?;
        if let Ok(Format { format }) = serde_json::from_slice(&bytes)
            && format > FORMAT
        {
            return Err(ReadError::Newer(format));
        }

        let manifest = serde_json::from_slice(&bytes).ok().filter(|_| kind == MANIFEST);
        Ok(Backup {
            manifest: manifest
                .ok_or_else(|| records.damaged("the first record is not a manifest"))?,
            records,
        })
    }

    /// Passes all rows and then all messages to `each`, and verifies the end record. Returns the
    /// length of the file.
    ///
    /// # Errors
    /// Returns a [`ReadError`], or the error from `each`.
    pub(crate) fn read<E: From<ReadError>>(
        self,
        mut each: impl FnMut(Piece<'_>) -> Result<(), E>,
    ) -> Result<u64, E> {
        let mut records = self.records;
        let mut body = Vec::new();
        let mut counted = End::default();
        let last = loop {
            let kind = records.next(&mut body)?;
            if kind != CHUNK {
                break kind;
            }
            for piece in Chunk::pieces(&body) {
                let piece = piece.map_err(|_| records.damaged("the chunk cannot be decoded"))?;
                counted.count(piece);
                each(piece)?;
            }
        };
        if last != END || serde_json::from_slice(&body).ok() != Some(counted) {
            return Err(records.damaged("expected a chunk or a matching end record").into());
        }

        records.start = records.offset;
        records.up_to(1, &mut body)?;
        if body.is_empty() {
            Ok(records.offset)
        } else {
            Err(records.damaged("unexpected data after the end record").into())
        }
    }
}

impl<R: Read> Records<R> {
    /// Reads the next record into `body`, and returns its kind.
    fn next(&mut self, body: &mut Vec<u8>) -> Result<u8, ReadError> {
        self.start = self.offset;
        self.exactly(5, body)?;
        let kind = body[0];
        let length = u32::from_le_bytes(body[1..].try_into().expect("four bytes"));
        if ![MANIFEST, CHUNK, END].contains(&kind) || length > NODE_FRAME_BYTES_MAX {
            return Err(self.damaged("invalid record header"));
        }

        let head = crc32c::crc32c_append(self.crc, body);
        self.exactly(length as usize + 4, body)?;
        let stored = body.split_off(length as usize);
        self.crc = crc32c::crc32c_append(head, body);
        if stored == self.crc.to_le_bytes() {
            Ok(kind)
        } else {
            Err(self.damaged("the record fails its checksum"))
        }
    }

    fn exactly(&mut self, length: usize, bytes: &mut Vec<u8>) -> Result<(), ReadError> {
        self.up_to(length, bytes)?;
        if bytes.len() == length {
            Ok(())
        } else {
            Err(ReadError::Cut { end: self.offset, whole: self.start })
        }
    }

    /// Replaces `bytes` by the next `length` bytes, or by fewer at the end.
    fn up_to(&mut self, length: usize, bytes: &mut Vec<u8>) -> Result<(), ReadError> {
        bytes.clear();
        bytes.reserve(length);
        let read = self.input.by_ref().take(length as u64).read_to_end(bytes);
        self.offset += bytes.len() as u64;
        read.map(drop).map_err(|source| ReadError::Io { at: self.offset, source })
    }

    fn damaged(&self, what: &'static str) -> ReadError {
        ReadError::Damaged { at: self.start, what }
    }
}
