//! The two meta pages of LMDB's file, which have the roots of the last two commits. Commit N writes
//! page N % 2.
//!
//! A meta page has no checksum. So a damaged one is read too, and the walk of its trees shows
//! whether it is usable.

use std::io;

use super::Defect;
use super::file::PageFile;
use super::layout::{u16_at, u32_at, u64_at};
use super::page::HEAD;

/// Pages 0 and 1 are meta pages.
pub(super) const METAS: u64 = 2;
/// The root of an empty tree.
pub(super) const NOWHERE: u64 = u64::MAX;
/// Bytes of the description of a tree.
pub(super) const TREE_BYTES: usize = 48;
/// The offset of the page size in a meta page. The description of the tree of free pages begins
/// with it.
pub(super) const PAGE_BYTES_AT: usize = HEAD + 24;

const IS_META: u16 = 0x08;
const MAGIC: u32 = 0xbeef_c0de;
const DATA_VERSION: u32 = 1;
/// The flags that change how LMDB reads a tree, and the one that says that its keys are numbers.
const TREE_KINDS: u16 = 0x7f;
const HAS_NUMBERS: u16 = 0x08;
/// A depth that no real tree reaches.
pub(super) const DEPTH_MAX: u16 = 32;

/// A state of the store that its file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    pub(super) number: u64,
    /// The root page of the list of tables.
    pub(super) main: u64,
    /// The root page of the tree of free pages, if it is known.
    pub(super) free: Option<u64>,
    /// The highest page that was ever allocated.
    pub(super) last: u64,
}

impl Commit {
    /// The state before the first commit: no tables.
    pub const NONE: Commit = Commit { number: 0, main: NOWHERE, free: None, last: METAS - 1 };
}

/// The description of a tree.
pub(super) struct Tree {
    pub(super) root: u64,
    pub(super) entries: u64,
    /// Its flags and counts are plausible.
    pub(super) is_whole: bool,
}

impl Tree {
    /// A tree whose keys are bytes, in a file whose last page is `last`.
    pub(super) fn read(bytes: &[u8], last: u64) -> Tree {
        Tree::of_kind(bytes, last, 0)
    }

    fn of_kind(bytes: &[u8], last: u64, kind: u16) -> Tree {
        let fits = [8, 16, 24].into_iter().all(|at| u64_at(bytes, at) <= last);
        let is_whole =
            u16_at(bytes, 4) & TREE_KINDS == kind && u16_at(bytes, 6) < DEPTH_MAX && fits;
        Tree { root: u64_at(bytes, 40), entries: u64_at(bytes, 32), is_whole }
    }
}

/// The commits that the meta pages name, the later one first, and the defects of these pages.
pub(super) fn meta_pages(file: &PageFile) -> io::Result<(Vec<Commit>, Vec<Defect>)> {
    let mut commits = Vec::new();
    let mut defects = Vec::new();
    let defect =
        |head, what: &str| Defect { offset: file.offset(head), what: what.to_owned(), table: None };
    for head in 0..METAS {
        let page = file.page(head)?;
        let last = u64_at(&page, HEAD + 120);
        let number = u64_at(&page, HEAD + 128);
        let free = Tree::of_kind(&page[PAGE_BYTES_AT..], last, HAS_NUMBERS);
        let main = Tree::read(&page[PAGE_BYTES_AT + TREE_BYTES..], last);
        let is_whole = u16_at(&page, 10) & IS_META != 0
            && u32_at(&page, HEAD) == MAGIC
            && u32_at(&page, HEAD + 4) == DATA_VERSION
            && u32_at(&page, PAGE_BYTES_AT) as usize == file.page_bytes
            && free.is_whole
            && main.is_whole
            // Both begin with commit 0.
            && (number == 0 || number % METAS == head);
        if !is_whole {
            defects.push(defect(head, "a meta page is damaged"));
        }

        if main.root >= METAS {
            commits.push(Commit { number, main: main.root, free: Some(free.root), last });
        }
    }

    commits.sort_by_key(|commit| std::cmp::Reverse(commit.number));
    if defects.is_empty()
        && !matches!(commits[..], [later, former] if later.number - former.number <= 1)
    {
        defects.push(defect(0, "the meta pages do not refer to consecutive commits"));
    }
    Ok((commits, defects))
}
