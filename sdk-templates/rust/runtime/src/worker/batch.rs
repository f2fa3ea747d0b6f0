//! The first argument of a batch handler. `collector` decides which messages it has.

use std::ops::Deref;

use crate::handler::ctx::Ctx;
use crate::handler::failure::Failure;
use crate::handler::outcome::Outcome;
use crate::handler::run_order::RunOrder;
use crate::lease::settlement::{LeaseAction, Settlement};
use crate::worker::body::Body;

/// The messages for one call of a consumer with the `batch` option, for example for a bulk insert.
/// It is never empty.
///
/// ```
/// use qwerq::worker::Batch;
/// use qwerq::{Failure, Raw};
///
/// #[qwerq::consumer("clicks", group = "warehouse", batch = 500, batch_wait = "2s")]
/// async fn insert(clicks: Batch<Raw>) -> Result<(), Failure> {
///     for click in &clicks {
///         if click.body.0.is_empty() {
///             click.fail(Failure::reject("the click is empty"));
///         }
///     }
///     Ok(())
/// }
/// ```
///
/// The handler's return value settles every message that it has not settled itself. Messages that
/// cannot be decoded are left out, and follow the `undecodable` option. The rest of their key run
/// is redelivered.
///
/// Hooks and the handler's other arguments receive one [`Ctx`] for the whole batch. It has the
/// metadata of the first message.
#[derive(Debug)]
pub struct Batch<M> {
    messages: Vec<Batched<M>>,
}

/// One message of a [`Batch`].
#[derive(Debug)]
pub struct Batched<M> {
    /// The decoded message.
    pub body: M,
    ctx: Ctx,
}

impl<M: Body> Batch<M> {
    /// Decodes the messages of an attempt. Fails if none can be decoded.
    #[doc(hidden)]
    pub fn decode(attempt: &Ctx) -> Result<Batch<M>, prost::DecodeError> {
        let mut messages = Vec::with_capacity(attempt.messages().len());
        let mut last_error = None;
        let mut order = RunOrder::default();
        for ctx in attempt.messages().iter().filter(|ctx| !ctx.is_settled()) {
            match M::from_payload(ctx.payload().clone()) {
                Ok(body) if order.allows(ctx.delivery()) => {
                    order.add(ctx.delivery());
                    messages.push(Batched { body, ctx: ctx.clone() });
                }
                // It must not overtake an undecodable message of its run, which may be retried.
                Ok(_) => {
                    ctx.settle(LeaseAction::Settle(Settlement::Release));
                }
                Err(error) => {
                    ctx.set_own_outcome(Outcome::Undecodable(error.clone()));
                    last_error = Some(error);
                }
            }
        }

        match last_error {
            Some(error) if messages.is_empty() => Err(error),
            _ => Ok(Batch { messages }),
        }
    }
}

impl<M> Batched<M> {
    /// Returns the message's metadata, such as its position and its ordering key.
    #[must_use]
    pub fn ctx(&self) -> &Ctx {
        &self.ctx
    }

    /// Acknowledges this message, whatever the handler returns. Only the first call of `ack` or
    /// [`fail`](Batched::fail) has an effect.
    pub fn ack(&self) {
        if self.ctx.set_own_outcome(Outcome::Done) {
            self.ctx.settle(LeaseAction::Settle(Settlement::Ack));
        }
    }

    /// Retries, snoozes or rejects this message when the handler has ended, whatever it returns.
    pub fn fail(&self, failure: Failure) {
        self.ctx.set_own_outcome(Outcome::Failed(failure));
    }
}

impl<M> Deref for Batch<M> {
    type Target = [Batched<M>];

    fn deref(&self) -> &[Batched<M>] {
        &self.messages
    }
}

impl<M> IntoIterator for Batch<M> {
    type Item = Batched<M>;
    type IntoIter = std::vec::IntoIter<Batched<M>>;

    fn into_iter(self) -> Self::IntoIter {
        self.messages.into_iter()
    }
}

impl<'a, M> IntoIterator for &'a Batch<M> {
    type Item = &'a Batched<M>;
    type IntoIter = std::slice::Iter<'a, Batched<M>>;

    fn into_iter(self) -> Self::IntoIter {
        self.messages.iter()
    }
}
