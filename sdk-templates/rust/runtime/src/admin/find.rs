//! Message lookup and the records of finished messages. Requests and replies are messages of
//! [`wire`], which may gain fields in later versions.

use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::error::Error;

impl Client {
    /// Finds a queue's messages by id, `find_by` field value or ordering key. Searches every state,
    /// including finished messages.
    ///
    /// # Errors
    /// Fails with `queue-not-found` or `invalid-argument`; see [`Error`].
    pub async fn find(&self, find: &wire::Find) -> Result<wire::Found, Error> {
        self.ask(op::Find, find).await
    }

    /// Returns a page of records of finished messages, newest first. Pass the reply's `next` as
    /// `before` to continue.
    ///
    /// # Errors
    /// Fails with `invalid-expression`, `contract-required`, or any error of [`Client::find`].
    pub async fn list_records(&self, list: &wire::RecordList) -> Result<wire::Records, Error> {
        self.ask(op::RecordList, list).await
    }

    /// Erases a queue's records of finished messages and returns the number erased. Other messages
    /// are unaffected.
    ///
    /// # Errors
    /// See [`Client::find`].
    pub async fn purge_records(&self, queue: &str) -> Result<u64, Error> {
        let request = wire::QueuePurge { name: queue.to_owned(), ..wire::QueuePurge::default() };
        Ok(self.ask(op::RecordsPurge, &request).await?.messages)
    }
}
