//! Indexes the valid secrets by hash. Updating one token takes constant time.
//!
//! It does not know where tokens are stored, or whether the broker needs one. See `table.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use rustc_hash::FxHashMap;

use super::grant::Grants;
use super::named::Named;
use super::record::Record;

type Hash = [u8; 32];

/// Where a token comes from. If two tokens have one secret, the first in this order counts, and
/// then the first by name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Settings,
    Store,
}

/// All tokens with a name.
#[derive(Debug, Default)]
pub(super) struct Known {
    /// The secrets of each token. It has two for a while after a rotation.
    by_name: FxHashMap<Arc<str>, Vec<(Hash, Arc<Named>)>>,
    /// By the hash of the secret, so that the time of a look-up reveals nothing about the secret.
    by_hash: FxHashMap<Hash, Vec<(Source, Arc<Named>)>>,
    /// When secrets expire.
    ends: BTreeSet<(u64, Arc<str>, Hash)>,
}

impl Known {
    pub(super) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_name.keys()
    }

    /// The token that has this secret.
    pub(super) fn of(&self, hash: &Hash) -> Option<&Arc<Named>> {
        self.by_hash
            .get(hash)?
            .iter()
            .min_by_key(|(source, named)| (*source, &named.name))
            .map(|(_, named)| named)
    }

    /// Adds or updates a token, or removes it if `record` is `None`. Each secret that the token no
    /// longer has, or whose permissions changed, is revoked.
    pub(super) fn set(&mut self, name: &Arc<str>, source: Source, record: Option<&Record>) {
        let mut before = self.by_name.remove(name).unwrap_or_default();
        for (hash, named) in &before {
            self.ends.remove(&(
                named.expires_at_ms.load(Ordering::Relaxed),
                Arc::clone(name),
                *hash,
            ));
            let sharing = self.by_hash.entry(*hash).or_default();
            sharing.retain(|(_, other)| other.name != *name);
            if sharing.is_empty() {
                self.by_hash.remove(hash);
            }
        }

        if let Some(record) = record {
            let mut secrets: Vec<(Hash, Arc<Named>)> = Vec::new();
            for (hash, end) in [
                (&record.secret_hash, record.expires_at_ms()),
                (&record.former_hash, Some(record.former_until_ms)),
            ] {
                let is_new = |hash: &Hash| secrets.iter().all(|(other, _)| other != hash);
                let Some(hash) = Hash::try_from(hash.as_slice()).ok().filter(is_new) else {
                    continue;
                };
                let grants = Grants::stored(&record.rights);
                let end_ms = end.unwrap_or(u64::MAX);
                let named = match before
                    .iter()
                    .position(|(other, named)| *other == hash && named.is_same(name, &grants))
                {
                    Some(at) => before.swap_remove(at).1,
                    None => {
                        let expires_at_ms = AtomicU64::default();
                        let is_revoked = AtomicBool::default();
                        Arc::new(Named {
                            name: Arc::clone(name),
                            names_groups: grants.name_groups(),
                            grants,
                            expires_at_ms,
                            is_revoked,
                        })
                    }
                };
                named.expires_at_ms.store(end_ms, Ordering::Relaxed);
                self.ends.extend(end.map(|end| (end, Arc::clone(name), hash)));
                self.by_hash.entry(hash).or_default().push((source, Arc::clone(&named)));
                secrets.push((hash, named));
            }
            self.by_name.insert(Arc::clone(name), secrets);
        }
        for (_, named) in &before {
            named.is_revoked.store(true, Ordering::Relaxed);
        }
    }

    /// When the next secret expires after `now`. It forgets earlier times.
    pub(super) fn next_end_after(&mut self, now: u64) -> Option<u64> {
        while self.ends.first().is_some_and(|(end, ..)| *end <= now) {
            self.ends.pop_first();
        }
        self.ends.first().map(|(end, ..)| *end)
    }
}
