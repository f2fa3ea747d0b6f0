//! [`Defect`]: an inconsistency found by the page check.

/// An inconsistency in LMDB's file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Defect {
    /// Where in the file, in bytes.
    pub offset: u64,
    /// What is wrong there.
    pub what: String,
    /// The table that may have lost entries because of it.
    pub(crate) table: Option<&'static str>,
}
