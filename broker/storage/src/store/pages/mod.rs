//! Inspects LMDB's file directly, to check page consistency, find free pages and salvage data.
//!
//! LMDB trusts its file. A page number that a flipped bit has changed, or a page beyond the end of
//! a truncated file, crashes the process. So `survey.rs` looks at every page that the trees use
//! before LMDB maps the file. `remains.rs` finds the entries of a damaged file. The layout is
//! LMDB's (`mdb.c`: `MDB_meta`, `MDB_page`, `MDB_node`). What values mean is decided elsewhere.

mod defect;
mod file;
mod layout;
mod meta;
mod page;
mod remains;
mod survey;

use std::io;
use std::ops::Range;
use std::path::Path;

pub use defect::Defect;
pub(super) use file::PageFile;
pub use meta::Commit;
pub(super) use remains::{Classifier, Entry, Remains};

use survey::Survey;

/// Checks the pages of an LMDB file, and returns the first defect. A missing or empty file has
/// none.
pub(super) fn check(path: &Path) -> io::Result<Option<Defect>> {
    let Some(file) = PageFile::open(path)? else { return Ok(None) };
    Ok(Survey::of_whole(&file)?.err())
}

/// Returns the byte ranges that LMDB may reuse, in the order in which it will. Pages freed by the
/// last commit are excluded, because the previous commit still uses them. Nobody may write to the
/// file meanwhile.
pub(super) fn free_ranges(path: &Path) -> io::Result<Vec<Range<u64>>> {
    let Some(file) = PageFile::open(path)? else { return Ok(Vec::new()) };
    let survey = Survey::of_whole(&file)?.map_err(|defect| {
        io::Error::other(format!("at byte {}: {}", defect.offset, defect.what))
    })?;
    Ok(survey
        .reusable
        .iter()
        .map(|pages| file.offset(pages.start)..file.offset(pages.end))
        .collect())
}
