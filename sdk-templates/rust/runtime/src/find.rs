//! What operators ask about messages in every state: FIND, and the records of finished messages.
//! Requests and replies are messages of [`wire`], which may get more fields.

use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::error::Error;

impl Client {
    /// The messages of one queue with an id, a value of its `find_by` field, or an ordering key: in
    /// every state, also finished ones.
    ///
    /// # Errors
    /// `queue-not-found`, `invalid-argument`, `unsupported` if the broker is too old; see
    /// [`Error`].
    pub async fn find(&self, find: &wire::Find) -> Result<wire::Found, Error> {
        self.ask(op::Find, find).await
    }

    /// Records of finished messages, the newest first. The broker reads a bounded number, so call
    /// this again with `next` as `before`.
    ///
    /// # Errors
    /// `invalid-expression`, `contract-required`, and those of [`Client::find`].
    pub async fn list_records(&self, list: &wire::RecordList) -> Result<wire::Records, Error> {
        self.ask(op::RecordList, list).await
    }

    /// Erases all records of a queue, and says how many there were. Its other messages stay.
    ///
    /// # Errors
    /// See [`Client::find`].
    pub async fn purge_records(&self, queue: &str) -> Result<u64, Error> {
        Ok(self.ask(op::RecordsPurge, &wire::QueueName { name: queue.to_owned() }).await?.messages)
    }
}
