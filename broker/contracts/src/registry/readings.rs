//! A cache of [`Reading`]s, so that a pair of versions is not compared again for each message.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use super::Registry;
use crate::compatibility::Reading;
use crate::{Contract, Fingerprint};

/// The capacity of the cache. It is emptied when it is full.
const KEPT_MAX: usize = 512;

/// The reader, the writer, and the fields that are read.
type Key = (Fingerprint, Fingerprint, Option<Arc<[String]>>);

#[derive(Debug, Default)]
pub(super) struct Readings(Mutex<HashMap<Key, Arc<Reading>>>);

impl Registry {
    /// A cached version of [`Contract::reading`].
    #[must_use]
    pub fn reading(
        &self,
        reader: &Contract,
        writer: &Contract,
        fields: Option<&Arc<[String]>>,
    ) -> Arc<Reading> {
        let mut cache = self.readings.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (*reader.fingerprint(), *writer.fingerprint(), fields.cloned());
        if let Some(known) = cache.get(&key) {
            return Arc::clone(known);
        }

        let reading = Arc::new(reader.reading(writer, key.2.as_deref()));
        if cache.len() == KEPT_MAX {
            cache.clear();
        }
        cache.insert(key, Arc::clone(&reading));
        reading
    }
}
