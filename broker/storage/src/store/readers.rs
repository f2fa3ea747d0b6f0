//! [`Readers`] counts the open read transactions. LMDB tracks them too, but heed does not expose
//! that.
//!
//! `free_pages.rs` waits until the count is zero.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering, fence};

use heed::{RoTxn, WithoutTls};

/// The number of open read transactions of a store.
#[derive(Debug, Default)]
pub(super) struct Readers(Arc<AtomicUsize>);

/// A read transaction that is counted.
pub(super) struct Reading<'a> {
    txn: RoTxn<'a, WithoutTls>,
    // Dropped after the transaction.
    _counted: Counted,
}

struct Counted(Arc<AtomicUsize>);

impl Readers {
    /// Counts a transaction from before `begin` opens it.
    pub(super) fn begin<'a>(
        &self,
        begin: impl FnOnce() -> heed::Result<RoTxn<'a, WithoutTls>>,
    ) -> heed::Result<Reading<'a>> {
        self.0.fetch_add(1, Ordering::SeqCst);
        let counted = Counted(Arc::clone(&self.0));
        fence(Ordering::SeqCst);
        Ok(Reading { txn: begin()?, _counted: counted })
    }

    /// Whether none is open. If so, all later ones see what this thread has committed.
    pub(super) fn are_none(&self) -> bool {
        fence(Ordering::SeqCst);
        self.0.load(Ordering::SeqCst) == 0
    }
}

impl<'a> Deref for Reading<'a> {
    type Target = RoTxn<'a, WithoutTls>;

    fn deref(&self) -> &Self::Target {
        &self.txn
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}
