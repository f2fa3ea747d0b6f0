//! Checks requests and replies against the contract version of the client that receives them.
//!
//! A call cannot be dead-lettered, so a misread payload is passed on with a warning. A request
//! with a oneof member or a value of a closed enum that its responder lacks fails instead. If both
//! sides have the same contract, the check is one comparison of their fingerprints.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use qwerq_contracts::registry::{Misread, Registry, Route};
use qwerq_core::calls::{CallerContract, Serving};
use qwerq_core::{SessionId, SubscriptionKey};
use qwerq_proto::wire;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::metrics::{MisreadStats, RecentMisreads, now_ms};

/// The maximum number of warnings for one connection.
const WARNINGS_MAX: usize = 64;

/// The queue, route, writer's version and reader's version that a warning was about.
type Subject = (Arc<str>, Route, u32, u32);

/// The warnings that connections have received, and the misreads for `status`.
#[derive(Debug, Default)]
pub(super) struct Misreads {
    warned: FxHashMap<SessionId, Vec<Subject>>,
    /// The sessions of front ends, which decode each reply with its own version.
    pub(super) front_ends: FxHashSet<SessionId>,
    /// The fields of each responder that reads only a subset.
    pub(super) subsets: BTreeMap<SubscriptionKey, Arc<[String]>>,
    pub(super) recent: RecentMisreads<Arc<str>>,
}

impl Misreads {
    /// Records a misread by the client of `session`. Returns its warning, which is empty if it has
    /// already received it.
    pub(super) fn note(
        &mut self,
        session: SessionId,
        queue: &Arc<str>,
        misread: Misread,
    ) -> String {
        if self.front_ends.contains(&session) {
            return String::new();
        }

        let subject = (Arc::clone(queue), misread.route, misread.written, misread.read);
        let warned = self.warned.entry(session).or_default();
        let mut warning = String::new();
        if warned.len() < WARNINGS_MAX && !warned.contains(&subject) {
            warned.push(subject);
            warning = misread.warning(queue);
        }
        self.recent.add(Arc::clone(queue), MisreadStats::new(misread, now_ms()));
        warning
    }

    pub(super) fn closed(&mut self, session: SessionId) {
        self.warned.remove(&session);
        self.front_ends.remove(&session);
        self.subsets.retain(|key, _| key.session != session);
    }
}

/// Returns the contract of a caller that has declared `declared`, and whose request `version` has
/// accepted.
pub(super) fn caller_contract(
    registry: &Registry,
    queue: &str,
    declared: &[u8],
    version: u32,
) -> CallerContract {
    if version == 0 {
        return CallerContract::default();
    }
    if !declared.is_empty() {
        return CallerContract { fingerprint: declared.try_into().ok(), is_declared: true };
    }
    let contract = registry.get(queue);
    let accepted = contract.as_ref().and_then(|contract| contract.version(version));
    CallerContract {
        fingerprint: accepted.map(|it| *it.contract.fingerprint()),
        is_declared: false,
    }
}

/// Checks an encoded CALL for the responder that it is handed to, which reads `fields`.
pub(super) fn in_request(
    registry: &Registry,
    serving: Serving<'_>,
    fields: Option<&Arc<[String]>>,
    call: &[u8],
) -> Option<Misread> {
    let written = serving.caller_contract.fingerprint?;
    let read = serving.contract.filter(|read| *read != written)?;
    let reader = registry.declared_version(serving.subscription.session.0, serving.queue, &read)?;
    let writer = registry.declared_version(serving.caller.0, serving.queue, &written)?;
    let payload = || wire::Call::decode(call).map_or_else(|_| Bytes::new(), |call| call.payload);
    registry.misread(Route::Request, &reader, &writer, fields, payload)
}

/// Checks a reply, which `version` has accepted, for its caller.
pub(super) fn in_reply(
    registry: &Registry,
    serving: Serving<'_>,
    version: u32,
    payload: &[u8],
) -> Option<Misread> {
    let CallerContract { fingerprint, is_declared } = serving.caller_contract;
    if !is_declared || version == 0 || fingerprint == serving.contract {
        return None;
    }
    let reader = registry.declared_version(serving.caller.0, serving.queue, &fingerprint?)?;
    let writer = match &serving.contract {
        Some(declared) => {
            registry.declared_version(serving.subscription.session.0, serving.queue, declared)?
        }
        None => Arc::clone(registry.get(serving.queue)?.version(version)?),
    };
    registry.misread(Route::Reply, &reader, &writer, None, || payload)
}
