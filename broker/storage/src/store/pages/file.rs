//! [`PageFile`]: LMDB's file, read page by page without a map. It does not know which pages are in use.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::layout::{u16_at, u32_at, u64_at};
use super::meta::{METAS, PAGE_BYTES_AT};
use super::page::{HEAD, IS_OVERFLOW, KINDS};

/// LMDB takes the size of the system's pages, but 32 KiB at most.
const PAGE_BYTES: [u32; 4] = [32 << 10, 16 << 10, 8 << 10, 4 << 10];

/// Pages that are sampled to find the page size.
const SAMPLE_PAGES: u64 = 16;

/// An open file that is not empty.
pub(crate) struct PageFile {
    file: File,
    pub(super) bytes: u64,
    pub(super) page_bytes: usize,
}

impl PageFile {
    /// Opens the file and detects its page size. Returns `None` if it is missing or empty.
    pub(crate) fn open(path: &Path) -> io::Result<Option<PageFile>> {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let mut file = PageFile { bytes: file.metadata()?.len(), file, page_bytes: 0 };
        let mut most = 0;
        for size in PAGE_BYTES {
            let votes = file.votes_for(size)?;
            if votes >= most {
                most = votes;
                file.page_bytes = size as usize;
            }
        }
        Ok((file.bytes > 0).then_some(file))
    }

    /// The evidence for a page size. Each meta page states it, and other pages begin with their
    /// number. Any of them may be damaged.
    fn votes_for(&self, size: u32) -> io::Result<u64> {
        let mut votes = 0;
        for number in 0..SAMPLE_PAGES {
            let start = self.read(number * u64::from(size), PAGE_BYTES_AT + 4)?;
            if start.len() == PAGE_BYTES_AT + 4 {
                votes += u64::from(u64_at(&start, 0) == number);
                votes += 2 * u64::from(number < METAS && u32_at(&start, PAGE_BYTES_AT) == size);
            }
        }
        Ok(votes)
    }

    /// Whole pages in the file.
    pub(super) fn pages(&self) -> u64 {
        self.bytes / self.page_bytes as u64
    }

    /// Where a page begins.
    pub(super) fn offset(&self, page: u64) -> u64 {
        page.saturating_mul(self.page_bytes as u64)
    }

    /// The number of overflow pages for a value of this size.
    pub(super) fn pages_of(&self, bytes: usize) -> u64 {
        ((HEAD - 1 + bytes) / self.page_bytes + 1) as u64
    }

    /// Reads `bytes` bytes at `offset`, or fewer at the end of the file.
    pub(super) fn read(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let left = usize::try_from(self.bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut out = vec![0; bytes.min(left)];
        self.file.read_exact_at(&mut out, offset)?;
        Ok(out)
    }

    /// Reads a page. Bytes beyond the end of the file read as zeros.
    pub(super) fn page(&self, number: u64) -> io::Result<Vec<u8>> {
        let mut page = self.read(self.offset(number), self.page_bytes)?;
        page.resize(self.page_bytes, 0);
        Ok(page)
    }

    /// Returns the page count of the overflow value that begins at page `first`, or `None` if none
    /// begins there.
    pub(super) fn value_pages(&self, first: u64) -> io::Result<Option<u64>> {
        let head = self.read(self.offset(first), HEAD)?;
        let begins = head.len() == HEAD
            && u64_at(&head, 0) == first
            && u16_at(&head, 10) & KINDS == IS_OVERFLOW;
        Ok(begins.then(|| u32_at(&head, 12).into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_size_is_detected_despite_wiped_meta_pages() {
        let home = tempfile::tempdir().unwrap();
        for size in PAGE_BYTES {
            for wiped in [0, 1, 2] {
                let mut bytes = vec![0; 6 * size as usize];
                for (number, page) in (0_u64..).zip(bytes.chunks_mut(size as usize)).skip(wiped) {
                    page[..8].copy_from_slice(&number.to_le_bytes());
                    page[PAGE_BYTES_AT..][..4].copy_from_slice(&size.to_le_bytes());
                }
                std::fs::write(home.path().join("file"), bytes).unwrap();
                assert_eq!(
                    PageFile::open(&home.path().join("file")).unwrap().unwrap().page_bytes,
                    size as usize,
                    "without {wiped} heads"
                );
            }
        }
    }
}
