//! Uses a declared queue's contract under another name, and creates such queues at run time.

use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::error::Error;
use crate::queue::Queue;

impl<M> Queue<M> {
    /// Returns a handle with the same contract for the queue called `name`. This does not contact
    /// the broker. The handle's [`contract`](Queue::contract) still names the declared queue.
    ///
    /// ```no_run
    /// # async fn example(tasks: qwerq::Queue<String>, task: String) -> Result<(), qwerq::Error> {
    /// tasks.create_named("tasks.acme").await?;
    /// tasks.named("tasks.acme").publish(&task).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn named(&self, name: &str) -> Queue<M> {
        let publisher = self.publisher.named(name, self.contract.known_fingerprint());
        Queue { publisher: publisher.described_by(self.contract.descriptors), ..*self }
    }

    /// Creates the queue called `name` with the options, contract and groups that this queue has on
    /// the broker. Schedules are not copied.
    ///
    /// It is safe to call at every startup. An existing queue keeps its options and groups, and gets
    /// this queue's active contract version.
    ///
    /// # Errors
    /// Fails with `queue-exists` if the queue exists with another mode, and with
    /// `schema-incompatible` if the version would break its contract.
    pub async fn create_named(&self, name: &str) -> Result<(), Error> {
        create_named(self.publisher.client(), self.queue_name(), name).await
    }

    /// Like [`Queue::create_named`], but a new queue gets no groups.
    ///
    /// # Errors
    /// See [`Queue::create_named`].
    pub async fn create_named_without_groups(&self, name: &str) -> Result<(), Error> {
        let origin = self.queue_name().to_owned();
        let request = wire::QueueCopy { name: name.to_owned(), origin, with_groups: false };
        self.publisher.client().ask(op::QueueCopy, &request).await.map(drop)
    }

    /// Returns the queue that this handle uses, which may not be the one in its contract.
    pub(crate) fn queue_name(&self) -> &str {
        self.publisher.queue()
    }
}

/// Creates queue `name` like queue `declared`; see [`Queue::create_named`].
pub(crate) async fn create_named(client: &Client, declared: &str, name: &str) -> Result<(), Error> {
    let request =
        wire::QueueCopy { name: name.to_owned(), origin: declared.to_owned(), with_groups: true };
    client.ask(op::QueueCopy, &request).await.map(drop)
}
