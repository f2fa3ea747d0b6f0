//! The end mark: a file beside the segments that records how far the journal was synced, and
//! whether it was closed cleanly.
//!
//! A missing segment or an unreadable last batch leaves a valid chain that ends too early. The mark
//! detects that. It names only synced writes, so a torn tail is never taken for damage. Older
//! brokers ignore the file. Their writes have higher numbers, so the mark stays a valid lower
//! bound.
//!
//! The file has two slots of 512 bytes that are written in turn: `magic [8] | crc u32 | closed
//! u32 | store id u128 | turn u64 | number u64 | index u64`, little-endian.

use crate::files::{File, Files};

use super::layout::{put, u32_at, u64_at};

/// The file's name, which cannot collide with a segment's.
pub(super) const NAME: &str = "end";
const MAGIC: &[u8; 8] = b"QWERQEND";
const PLACE: usize = 512;
const USED: usize = 56;

/// The content of the mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct End {
    /// Number of a write that was synced.
    pub(super) number: u64,
    /// Index of the last record at that write.
    pub(super) index: u64,
    /// The journal was closed cleanly.
    pub(super) closed: bool,
}

/// The file of the mark.
pub(super) struct EndMark<H> {
    store_id: u128,
    file: H,
    turn: u64,
}

impl<H: File> EndMark<H> {
    /// Opens the file, and reads the newest valid mark of this store.
    pub(super) fn open<F: Files<File = H>>(
        files: &F,
        store_id: u128,
    ) -> std::io::Result<(EndMark<H>, Option<End>)> {
        let file = match files.open(NAME) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                let file = files.create(NAME)?;
                file.write_at(0, &[0; 2 * PLACE])?;
                file
            }
            file => file?,
        };
        let newest = read(&file, store_id)?;
        Ok((
            EndMark { store_id, file, turn: newest.map_or(0, |(turn, _)| turn) },
            newest.map(|(_, end)| end),
        ))
    }

    /// Reads the mark without creating the file.
    pub(super) fn read_existing<F: Files<File = H>>(
        files: &F,
        store_id: u128,
    ) -> std::io::Result<Option<End>> {
        match files.open(NAME) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            file => Ok(read(&file?, store_id)?.map(|(_, end)| end)),
        }
    }

    /// Updates the mark. Until the file is synced, a power loss may restore an older mark.
    pub(super) fn write(&mut self, end: End) -> std::io::Result<()> {
        self.turn += 1;
        let mut place = [0; PLACE];
        put(&mut place, 0, MAGIC);
        put(&mut place, 12, &u32::from(end.closed).to_le_bytes());
        put(&mut place, 16, &self.store_id.to_le_bytes());
        put(&mut place, 32, &self.turn.to_le_bytes());
        put(&mut place, 40, &end.number.to_le_bytes());
        put(&mut place, 48, &end.index.to_le_bytes());
        let crc = crc32c::crc32c(&place[12..USED]);
        put(&mut place, 8, &crc.to_le_bytes());
        self.file.write_at(self.turn % 2 * PLACE as u64, &place)
    }

    /// Makes the last update of the mark durable.
    pub(super) fn sync(&self) -> std::io::Result<()> {
        self.file.sync_data()
    }
}

/// Returns the newest valid mark in the file, with its turn number.
fn read<H: File>(file: &H, store_id: u128) -> std::io::Result<Option<(u64, End)>> {
    let mut bytes = [0; 2 * PLACE];
    let count = file.read_at(0, &mut bytes)?;
    let (places, _) = bytes[..count].as_chunks::<PLACE>();
    Ok(places.iter().filter_map(|place| decode(place, store_id)).max_by_key(|(turn, _)| *turn))
}

/// Decodes one slot, or returns `None` if it is damaged or belongs to another store.
fn decode(place: &[u8], store_id: u128) -> Option<(u64, End)> {
    let is_whole = place.starts_with(MAGIC)
        && u32_at(place, 8) == crc32c::crc32c(&place[12..USED])
        && place[16..32] == store_id.to_le_bytes();
    let end =
        End { closed: u32_at(place, 12) != 0, number: u64_at(place, 40), index: u64_at(place, 48) };
    is_whole.then_some((u64_at(place, 32), end))
}
