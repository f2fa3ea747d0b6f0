//! What a plan is compared with and sent to: a broker, or an earlier revision of the repository.

use std::cell::RefCell;

use bytes::Bytes;
use qwerq::{Client, Schema, SchemaVersion, SourceFile};
use qwerq_broker::change::Offline;
use qwerq_contracts::{Answer, Fingerprint};
use qwerq_proto::wire;

use super::wanted;
use crate::broker::downloads::Downloads;

#[derive(Clone, Copy)]
pub(super) enum Registry<'a> {
    Live(&'a Downloads<'a>),
    /// There is no broker. The contracts of these queues count as registered.
    Offline(&'a [wanted::Queue], &'a RefCell<Offline>),
}

/// A registered version with its files.
pub(super) struct Stored {
    pub(super) version: SchemaVersion,
    pub(super) descriptor_set: Bytes,
    pub(super) sources: Vec<SourceFile>,
}

impl Stored {
    /// Returns the version that applying the queue to an empty broker would register.
    pub(super) fn first_of(queue: &wanted::Queue) -> Option<Stored> {
        let (schema, fingerprint) = queue.contract.clone()?.value;
        let version = SchemaVersion {
            queue: schema.queue,
            version: 1,
            message_type: schema.message_type,
            reply_type: schema.reply_type,
            result_type: schema.result_type,
            fingerprint: Bytes::copy_from_slice(&fingerprint),
            active: true,
            ..SchemaVersion::default()
        };
        Some(Stored { version, descriptor_set: schema.descriptor_set, sources: schema.sources })
    }

    pub(super) fn answer(&self) -> Answer<'_> {
        Answer::of(&self.version.reply_type, &self.version.result_type)
    }
}

impl<'a> Registry<'a> {
    pub(super) fn client(self) -> Option<&'a Client> {
        match self {
            Registry::Live(downloads) => Some(downloads.client()),
            Registry::Offline(..) => None,
        }
    }

    pub(super) async fn define(self, define: &wire::Define) -> Result<wire::Defined, qwerq::Error> {
        match self {
            Registry::Live(downloads) => downloads.client().define(define).await,
            Registry::Offline(_, queues) => Ok(queues.borrow_mut().define(define)?),
        }
    }

    /// Fetches a version that the queue is known to have.
    pub(super) async fn get(self, queue: &str, version: u32) -> Result<Stored, qwerq::Error> {
        match self {
            Registry::Live(downloads) => {
                let Schema { version, descriptor_set, sources, .. } =
                    downloads.get(queue, version).await?;
                Ok(Stored { version, descriptor_set, sources })
            }
            Registry::Offline(queues, _) => {
                let found = queues.iter().find(|known| known.name == queue);
                Ok(found.and_then(Stored::first_of).expect("the state was built from these queues"))
            }
        }
    }

    /// Returns the number of the version that a fingerprint names, in a queue whose active version
    /// is `active`. The broker also recognizes a version that it stored with unsorted options.
    pub(super) async fn number_of(
        self,
        active: &SchemaVersion,
        queue: &str,
        fingerprint: &Fingerprint,
    ) -> Result<Option<u32>, qwerq::Error> {
        if active.fingerprint == fingerprint[..] {
            return Ok(Some(active.version));
        }
        let Registry::Live(downloads) = self else { return Ok(None) };
        Ok(downloads.version_with(queue, fingerprint).await?.map(|it| it.version))
    }

    /// Lists the versions of a queue that has a contract.
    pub(super) async fn versions(self, queue: &str) -> Result<Vec<SchemaVersion>, qwerq::Error> {
        let Some(client) = self.client() else {
            return Ok(vec![self.get(queue, 1).await?.version]);
        };
        client.schema_versions(queue).await
    }
}
