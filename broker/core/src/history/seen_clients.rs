//! Records which clients were seen on each day. The data survives a restart and a failover. The
//! record of a client is opaque bytes here.
//!
//! The entries and rows are stored as descriptor files under pseudo hashes. A gap in the epochs
//! reveals a run that recorded no clients, and tracking then starts again.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::ids::Millis;

/// Identifies a client and one of its activities.
pub type ClientKey = [u8; 16];

/// How long a client's record is kept, in days.
const KEPT_DAYS: u32 = 31;

/// After this many days without any client, a new epoch starts tracking again: the broker was off,
/// or its clock was wrong.
const GAP_DAYS: u32 = 7;

const DAY_MS: Millis = 24 * 60 * 60 * 1_000;

/// The prefix of a pseudo hash. The client and the day follow.
const MARK: [u8; 12] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];

/// The reserved key of the row that stores when tracking began.
const WATCH: ClientKey = [0; 16];

const VERSION: u8 = 1;

/// The key of a record. It is stored where a descriptor file has its hash.
pub(crate) type PseudoHash = [u8; 32];

/// The clients of the last month.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SeenClients {
    /// For each client: the last day on which it was seen, and its record.
    seen: BTreeMap<ClientKey, (u32, Arc<[u8]>)>,
    /// The last epoch that tracked clients, and since when tracking has had no gap.
    watch: Option<(u64, Millis)>,
    /// The last day on which any client was seen.
    newest: u32,
    /// The keys of the rows that the next checkpoint writes or deletes.
    dirty: Vec<PseudoHash>,
}

/// Returns the day of a time, counted from the Unix epoch.
fn day(at: Millis) -> u32 {
    u32::try_from(at / DAY_MS).unwrap_or(u32::MAX)
}

/// Returns the pseudo hash of a client's entry at that time.
pub(crate) fn pseudo_hash(client: &ClientKey, at: Millis) -> PseudoHash {
    pseudo_hash_of(client, day(at))
}

/// Returns the pseudo hash of the entry that starts tracking in an epoch.
pub(crate) fn watch_pseudo_hash() -> PseudoHash {
    pseudo_hash_of(&WATCH, 0)
}

fn pseudo_hash_of(client: &ClientKey, day: u32) -> PseudoHash {
    let mut pseudo_hash = [0; 32];
    pseudo_hash[..12].copy_from_slice(&MARK);
    pseudo_hash[12..28].copy_from_slice(client);
    pseudo_hash[28..].copy_from_slice(&day.to_be_bytes());
    pseudo_hash
}

/// Parses the client and the day from a pseudo hash. Returns `None` if it does not belong to a
/// client.
pub(crate) fn parse_pseudo_hash(pseudo_hash: &PseudoHash) -> Option<(ClientKey, u32)> {
    let (mark, rest) = pseudo_hash.split_at(12);
    let (client, day) = rest.split_at(16);
    (mark == MARK).then(|| {
        (client.try_into().expect("16 bytes"), u32::from_be_bytes(day.try_into().expect("4 bytes")))
    })
}

/// Whether it is the key of [`watch_pseudo_hash`].
pub(crate) fn is_watch(client: &ClientKey) -> bool {
    *client == WATCH
}

impl SeenClients {
    /// Returns the latest record of each client.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ClientKey, &[u8])> {
        self.seen.iter().map(|(client, (_, facts))| (client, &**facts))
    }

    pub(crate) fn since(&self) -> Option<Millis> {
        self.watch.map(|(_, since)| since)
    }

    pub(crate) fn saw(&mut self, now: Millis, client: ClientKey, facts: Vec<u8>) {
        let today = day(now);
        if self.newest < today {
            self.newest = today;
            let old: Vec<_> = self
                .seen
                .iter()
                .filter(|(_, (day, _))| day + KEPT_DAYS < today)
                .map(|(client, _)| *client)
                .collect();
            for client in &old {
                self.forget(client);
            }
        }
        self.forget(&client);
        self.dirty.push(pseudo_hash_of(&client, today));
        self.seen.insert(client, (today, facts.into()));
    }

    fn forget(&mut self, client: &ClientKey) {
        if let Some((day, _)) = self.seen.remove(client) {
            self.dirty.push(pseudo_hash_of(client, day));
        }
    }

    /// Records that this epoch tracks clients. Tracking restarts if the previous epoch did not, or
    /// if no client was seen for a long time.
    pub(crate) fn watched(&mut self, now: Millis, epoch: u64) {
        let is_recent = day(now) <= self.newest.saturating_add(GAP_DAYS);
        let goes_on = |last: u64| last == epoch || last + 1 == epoch && is_recent;
        let since = self.watch.filter(|(last, _)| goes_on(*last)).map_or(now, |(_, since)| since);
        self.watch = Some((epoch, since));
        self.dirty.push(watch_pseudo_hash());
    }

    /// Takes the rows that have changed since the last call. A value of `None` deletes the row.
    pub(crate) fn take_rows(&mut self) -> BTreeMap<PseudoHash, Option<Vec<u8>>> {
        let dirty = std::mem::take(&mut self.dirty);
        dirty.into_iter().map(|pseudo_hash| (pseudo_hash, self.row(&pseudo_hash))).collect()
    }

    fn row(&self, pseudo_hash: &PseudoHash) -> Option<Vec<u8>> {
        let (client, day) = parse_pseudo_hash(pseudo_hash).expect("only such places are noted");
        if is_watch(&client) {
            let (epoch, since) = self.watch?;
            let mut row = vec![VERSION];
            put_varint(&mut row, epoch);
            put_varint(&mut row, since);
            return Some(row);
        }
        self.seen.get(&client).filter(|(last, _)| *last == day).map(|(_, facts)| facts.to_vec())
    }

    /// Loads a row at startup.
    pub(crate) fn load(
        &mut self,
        client: ClientKey,
        day: u32,
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        if is_watch(&client) {
            // Commit a5a4c78 stores the entry's content verbatim, which is empty.
            if !from.is_empty() {
                from.version("sightings version", VERSION)?;
                self.watch = Some((from.varint()?, from.varint()?));
            }
            return Ok(());
        }

        // That commit also keeps a row for every day, so older rows must be deleted.
        let facts = from.rest().into();
        self.newest = self.newest.max(day);
        match self.seen.get(&client) {
            Some((last, _)) if *last > day => self.dirty.push(pseudo_hash_of(&client, day)),
            _ => {
                self.forget(&client);
                self.seen.insert(client, (day, facts));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noted(seen_clients: &SeenClients) -> Vec<(u8, &[u8])> {
        seen_clients.iter().map(|(client, facts)| (client[0], facts)).collect()
    }

    #[test]
    fn client_has_one_row_that_is_deleted_after_a_month_unseen() {
        let mut seen_clients = SeenClients::default();
        seen_clients.saw(5 * DAY_MS, [1; 16], b"a".to_vec());
        seen_clients.saw(5 * DAY_MS, [2; 16], b"b".to_vec());
        seen_clients.saw(6 * DAY_MS, [1; 16], b"c".to_vec());
        assert_eq!(noted(&seen_clients), [(1, &b"c"[..]), (2, b"b")]);

        let rows = seen_clients.take_rows();
        let mut loaded = SeenClients::default();
        let kept = rows.iter().filter_map(|(pseudo_hash, row)| {
            Some((parse_pseudo_hash(pseudo_hash)?, row.as_ref()?))
        });
        kept.for_each(|((client, day), row)| {
            loaded.load(client, day, &mut Decoder::new(row)).expect("it was just written")
        });
        assert_eq!((loaded, rows.len()), (seen_clients.clone(), 3));
        seen_clients.saw((5 + 32) * DAY_MS, [3; 16], b"d".to_vec());
        assert_eq!(noted(&seen_clients), [(1, &b"c"[..]), (3, b"d")]);
    }

    #[test]
    fn tracking_restarts_after_an_untracked_epoch() {
        let mut seen_clients = SeenClients::default();
        for (now, epoch, since) in [(10, 3, 10), (20, 4, 10), (25, 4, 10), (30, 6, 30), (40, 7, 30)]
        {
            seen_clients.watched(now, epoch);
            assert_eq!(seen_clients.since(), Some(since), "epoch {epoch}");
        }
    }

    #[test]
    fn tracking_restarts_after_a_week_without_clients() {
        let mut seen_clients = SeenClients::default();
        seen_clients.watched(DAY_MS, 1);
        seen_clients.saw(40 * DAY_MS, [1; 16], b"a".to_vec());
        for (day, epoch, since) in [(47, 2, 1), (60, 2, 1), (60, 3, 60)] {
            seen_clients.watched(day * DAY_MS, epoch);
            assert_eq!(seen_clients.since(), Some(since * DAY_MS), "day {day}, epoch {epoch}");
        }
    }
}
