//! A cache of [`Reading`]s, so that a pair of versions is not compared again for each message.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Registry, Side};
use crate::compatibility::Reading;
use crate::{Contract, Fingerprint};

/// The capacity of the cache, in bytes. It is emptied when it is full.
const BYTES_MAX: usize = 4 << 20;

/// The memory of an entry without differences and fields.
const ENTRY_BYTES: usize = 512;

/// The reader, the writer, the fields that are read, and whether they are those of a reply.
type Key = (Fingerprint, Fingerprint, Option<Arc<[String]>>, bool);

#[derive(Debug, Default)]
pub(super) struct Readings(Mutex<Cache>);

#[derive(Debug, Default)]
struct Cache {
    entries: HashMap<Key, Arc<Reading>>,
    bytes: usize,
}

impl Readings {
    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Registry {
    /// A cached version of [`Contract::reading`].
    #[must_use]
    pub fn reading(
        &self,
        reader: &Contract,
        writer: &Contract,
        fields: Option<&Arc<[String]>>,
    ) -> Arc<Reading> {
        self.reading_of(Side::Message, reader, writer, fields)
    }

    /// Like [`Registry::reading`], for either messages or replies and results.
    #[must_use]
    pub fn reading_of(
        &self,
        side: Side,
        reader: &Contract,
        writer: &Contract,
        fields: Option<&Arc<[String]>>,
    ) -> Arc<Reading> {
        let key =
            (*reader.fingerprint(), *writer.fingerprint(), fields.cloned(), side == Side::Reply);
        if let Some(known) = self.readings.lock().entries.get(&key) {
            return Arc::clone(known);
        }

        // The shard and the calls share the cache, so it is not locked during a comparison.
        let reading = Arc::new(reader.reading_of(side, writer, key.2.as_deref()));
        let paths = key.2.as_deref().unwrap_or_default();
        let path_bytes: usize = paths.iter().map(|path| size_of::<String>() + path.len()).sum();
        let mut cache = self.readings.lock();
        if cache.bytes >= BYTES_MAX {
            *cache = Cache::default();
        }
        cache.bytes += ENTRY_BYTES + path_bytes + reading.memory_bytes();
        cache.entries.insert(key, Arc::clone(&reading));
        reading
    }
}
