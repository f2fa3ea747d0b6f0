//! The handle that strict generated code returns for a queue without `keep_finished`.

use std::ops::Deref;
use std::time::Duration;

use bytes::Bytes;

use crate::error::Error;

/// A [`Queue`](crate::Queue) or [`ResultQueue`](crate::ResultQueue) that keeps no records of
/// finished messages. It has all methods of `Q`, but calling `wait` is a compile error.
#[derive(Debug, Clone)]
pub struct WithoutRecords<Q>(Q);

/// A bound that no type satisfies.
#[diagnostic::on_unimplemented(
    message = "cannot `wait` on a queue that keeps no records",
    label = "the queue is declared without `keep_finished`",
    note = "set `keep_finished` for the queue in qwerq.toml, then run `qwer-q apply` and `qwer-q gen`"
)]
pub trait KeepsRecords {}

impl<Q> WithoutRecords<Q> {
    /// Returns the plain handle.
    pub fn into_inner(self) -> Q {
        self.0
    }

    /// Shadows the `wait` method of `Q`.
    #[doc(hidden)]
    pub fn wait(
        &self,
        _: impl KeepsRecords,
        _: Duration,
        _: Option<&str>,
    ) -> std::future::Ready<Result<Option<Bytes>, Error>> {
        unreachable!("no type implements `KeepsRecords`")
    }
}

impl<Q> From<Q> for WithoutRecords<Q> {
    fn from(queue: Q) -> WithoutRecords<Q> {
        WithoutRecords(queue)
    }
}

impl<Q> Deref for WithoutRecords<Q> {
    type Target = Q;

    fn deref(&self) -> &Q {
        &self.0
    }
}
