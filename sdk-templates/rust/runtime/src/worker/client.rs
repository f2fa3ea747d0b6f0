//! Gives handlers access to their app's client.

use crate::client::{Client, WeakClient};
use crate::handler::ctx::Ctx;
use crate::handler::state::States;

impl Ctx {
    /// Returns the app's client, for example to publish the next step of a job.
    ///
    /// ```
    /// use qwerq::{Ctx, Failure, Message, Raw};
    ///
    /// #[qwerq::consumer("uploads")]
    /// async fn scan(Raw(upload): Raw, ctx: Ctx) -> Result<(), Failure> {
    ///     // With this key, a repeated attempt does not publish the next step twice.
    ///     let next = Message::new(upload).idempotency_key(ctx.id().to_string());
    ///     ctx.client().publish("scanned", next).await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Panics
    /// Panics in a test worker that has no [client](crate::testing::TestWorker::client) and is not
    /// part of a [`StandIn`](crate::testing::StandIn).
    #[must_use]
    #[track_caller]
    pub fn client(&self) -> Client {
        self.states().client().expect(
            "this test worker has no client; connect one with `testing::StandIn`, and pass it to \
             `TestWorker::client`",
        )
    }
}

impl States {
    /// Sets the handlers' client, unless they have one.
    pub(crate) fn set_client(&self, client: &Client) {
        self.client.get_or_init(|| Box::new(WeakClient::new(client)));
    }

    pub(crate) fn client(&self) -> Option<Client> {
        self.client.get()?.downcast_ref().map(WeakClient::upgrade)
    }
}
