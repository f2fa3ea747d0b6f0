//! Chooses the records that a full table of clients drops, so that the deploys of one service do not
//! push out the records of another.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;

use qwerq_core::Millis;
use rustc_hash::FxHashMap;

use super::records::{Build, Record, is_expired};

type Entry<'a> = (&'a Build, &'a Record);

/// Returns up to `count` superseded builds, the oldest first.
///
/// A disconnected build is superseded if each of its tokens was seen later on a build that differs
/// only in its version. Dropping it changes the result of no contract check.
pub(super) fn superseded(all: &BTreeMap<Build, Record>, count: usize, now: Millis) -> Vec<Build> {
    // The version is the last part of the sort order, so the builds of a client are adjacent.
    let entries: Vec<Entry<'_>> = all.iter().collect();
    let mut found = Vec::new();
    for builds in entries.chunk_by(|(one, _), (other, _)| differ_only_in_version(one, other)) {
        if builds.len() == 1 {
            continue;
        }
        let latest = latest_by_token(builds, now);
        for (index, &(build, record)) in builds.iter().enumerate() {
            if !record.is_connected && !latest.contains(&index) {
                found.push((record.last_ms, build));
            }
        }
    }

    found.sort_by_key(|(last_ms, _)| *last_ms);
    found.into_iter().take(count).map(|(_, build)| build.clone()).collect()
}

/// Returns the `count` records whose loss matters least.
///
/// First come the earlier contracts of a client that has a later record for the same queue, role and
/// group. Then come the oldest records of the services that have the most. A service's only record
/// is thus dropped only if no service has two.
pub(super) fn least_needed(all: &BTreeMap<Build, Record>, count: usize, now: Millis) -> Vec<Build> {
    let mut entries: Vec<Entry<'_>> = all.iter().collect();
    entries.sort_by_key(|&entry| Reverse(last_seen(entry, now)));

    let mut of_use = FxHashMap::default();
    let mut of_service = FxHashMap::default();
    let mut ranked = Vec::new();
    for (age, (build, record)) in entries.into_iter().enumerate() {
        let (what, who) = build;
        let tokens: BTreeSet<_> = record.tokens.iter().map(|(token, _)| token).collect();
        let service = (&who.name, &who.application, tokens);
        let later_of_use = count_up(&mut of_use, (service.clone(), what.queue, &what.role));
        let later_of_service = count_up(&mut of_service, service);
        ranked.push(((later_of_use, later_of_service, age), build));
    }

    ranked.sort_unstable_by_key(|(rank, _)| Reverse(*rank));
    ranked.into_iter().take(count).map(|(_, build)| build.clone()).collect()
}

fn differ_only_in_version((what, who): &Build, (other_what, other): &Build) -> bool {
    who.name == other.name && who.application == other.application && what == other_what
}

/// Returns the indexes of the builds on which a token was last seen. Builds without a token count
/// as sharing one.
fn latest_by_token(builds: &[Entry<'_>], now: Millis) -> BTreeSet<usize> {
    let mut latest: BTreeMap<Option<&str>, (Millis, usize)> = BTreeMap::new();
    for (index, &(build, record)) in builds.iter().enumerate() {
        let build_ms = last_seen((build, record), now);
        let mut tokens = Vec::new();
        for (token, token_ms) in record.tokens.iter().filter(|(_, at)| !is_expired(*at, now)) {
            // A connected build is still using its most recent token.
            let at = if token_ms < record.last_ms { token_ms } else { build_ms };
            tokens.push((Some(&**token), at));
        }
        if tokens.is_empty() {
            tokens.push((None, build_ms));
        }

        for (token, at) in tokens {
            let known = latest.entry(token).or_insert((at, index));
            *known = (at, index).max(*known);
        }
    }
    latest.into_values().map(|(_, index)| index).collect()
}

fn last_seen(((what, _), record): Entry<'_>, now: Millis) -> Millis {
    if record.is_connected { what.last_seen(record.last_ms, now) } else { record.last_ms }
}

/// Increments the count of `key`, and returns its previous value.
fn count_up<K: Hash + Eq>(counts: &mut FxHashMap<K, usize>, key: K) -> usize {
    let count = counts.entry(key).or_default();
    *count += 1;
    *count - 1
}
