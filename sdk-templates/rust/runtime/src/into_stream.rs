//! Converts subscriptions to streams.
//!
//! They do not implement `Stream` themselves, because their `next` would then be confused with that
//! of `StreamExt`.

use futures_util::stream::{FusedStream, StreamExt, unfold};

use crate::consume::subscription::Subscription;
use crate::error::Error;
use crate::lease::delivery::Delivery;
use crate::payload::Payload;
use crate::queue::{ReceiveError, Typed, TypedSubscription};

impl Subscription {
    /// Converts the subscription to a `futures::Stream` with the items of [`Subscription::next`].
    ///
    /// Dropping the stream ends the subscription. Deliveries that it has yielded keep their leases
    /// until they are settled or dropped.
    pub fn into_stream(self) -> impl FusedStream<Item = Result<Delivery, Error>> + Send + Unpin {
        let next = |mut this: Subscription| async move { Some((this.next().await?, this)) };
        Box::pin(unfold(self, next).fuse())
    }
}

impl<M: Payload> TypedSubscription<M> {
    /// Like [`Subscription::into_stream`], with the items of [`TypedSubscription::next`].
    pub fn into_stream(self) -> impl FusedStream<Item = Result<Typed<M>, ReceiveError>> + Unpin {
        let next = |mut this: Self| async move { Some((this.next().await?, this)) };
        Box::pin(unfold(self, next).fuse())
    }
}
