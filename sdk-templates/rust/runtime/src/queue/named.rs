//! Uses a declared queue's contract under another name, and creates such queues at run time.

use qwerq_proto::{ErrorCode, wire};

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

    /// Creates the queue called `name` with the options and the contract that this queue has on the
    /// broker. Groups and schedules are not copied.
    ///
    /// It is safe to call at every startup. An existing queue keeps its options, and gets this
    /// queue's active contract version.
    ///
    /// # Errors
    /// Fails with `queue-exists` if the queue exists with another mode, and with
    /// `schema-incompatible` if the version would break its contract.
    pub async fn create_named(&self, name: &str) -> Result<(), Error> {
        create_named(self.publisher.client(), self.queue_name(), name).await
    }

    /// Returns the queue that this handle uses, which may not be the one in its contract.
    pub(crate) fn queue_name(&self) -> &str {
        self.publisher.queue()
    }
}

/// Creates queue `name` like queue `declared`; see [`Queue::create_named`].
pub(crate) async fn create_named(client: &Client, declared: &str, name: &str) -> Result<(), Error> {
    let mut options = client.queue_info(declared).await?.options.unwrap_or_default();
    // Groups are not copied, so consumers must be able to create theirs.
    options.groups = Some("auto".to_owned());
    let mode = options.mode.clone();

    if let Err(error) = client.create_queue(name, options).await {
        if error.code() != Some(ErrorCode::QueueExists) {
            return Err(error);
        }
        // An existing queue keeps its options, but this fails if it has the wrong mode.
        client.create_queue(name, wire::QueueOptions { mode, ..Default::default() }).await?;
    }

    match copy_contract(client, declared, name).await {
        // The copy of a queue without a contract has none either.
        Err(error) if error.code() == Some(ErrorCode::SchemaNotFound) => Ok(()),
        copied => copied,
    }
}

/// Registers the active version of `declared` for queue `name`.
///
/// A queue without a contract also gets the earlier versions, so that it recognizes programs that
/// were generated from them. That history may contain approved breaks, so it is forced.
async fn copy_contract(client: &Client, declared: &str, name: &str) -> Result<(), Error> {
    let is_new = client.schema_versions(name).await?.is_empty();
    let history = if is_new { client.schema_versions(declared).await? } else { Vec::new() };
    for version in history {
        if version.active || version.retired {
            continue;
        }
        match copy_version(client, declared, Some(version.version), name, true).await {
            // An earlier version may lack a field that the current options need.
            Ok(()) | Err(Error::Refused(_)) => {}
            Err(error) => return Err(error),
        }
    }
    copy_version(client, declared, None, name, is_new).await
}

async fn copy_version(
    client: &Client,
    declared: &str,
    version: Option<u32>,
    name: &str,
    force: bool,
) -> Result<(), Error> {
    let schema = client.schema(declared, version).await?;
    let request = wire::SchemaRegister {
        queue: name.to_owned(),
        descriptor_set: schema.descriptor_set,
        sources: schema.sources,
        message_type: schema.version.message_type,
        reply_type: schema.version.reply_type,
        result_type: schema.version.result_type,
        force,
        ..wire::SchemaRegister::default()
    };
    client.register_contract(&request).await?;
    Ok(())
}
