//! [`Screen`]: decides what one request may see of the secrets in stored messages.
//!
//! Everything that an inspecting request takes from a message passes through it: payloads and keys
//! (`messages.rs`), error texts (`errors.rs`), and the results of filters. So
//! every front end and client gets masks, whatever its version. Deliveries never pass through it.
//!
//! `qwerq_contracts::Masks` knows the fields. This module adds queues, permissions and the audit
//! trail (`reveals.rs`).

mod errors;
mod messages;
pub(super) mod reveals;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use qwerq_contracts::registry::{ContractVersion, QueueContract, Registry, Side};
use qwerq_contracts::{Filter, Masks, PathSecrecy};
use qwerq_core::SessionId;
use qwerq_proto::mask::{MASK, Reveal};
use qwerq_proto::{ErrorCode, MAX_FRAME_BYTES, excerpt, secret, wire};

pub(super) use errors::INVALID_RESULT;
use reveals::{Read, Reveals};

use super::Shard;
use super::audit::denials::denied_to;
use super::connections::reply::Handled;
use super::filters::matcher::{Matcher, contract_owner};
use super::inspect::View;
use crate::dead_letter::{CONTRACT_QUEUE, SOURCE_QUEUE};
use crate::limits::LISTED_BYTES_MAX;
use crate::metrics::Denied;
use crate::session::{Caller, Requester};
use crate::token::Right;
use crate::written_version::Versioned;

/// The maximum bytes that masks add to one reply. Further payloads that would grow are hidden as a
/// whole.
const GROWTH_BYTES_MAX: usize = 4 << 20;

const _: () = assert!(LISTED_BYTES_MAX + GROWTH_BYTES_MAX + (2 << 20) <= MAX_FRAME_BYTES as usize);

/// The view of one request on one queue. Clones share their cache.
#[derive(Debug, Clone)]
pub(super) struct Screen {
    registry: Arc<Registry>,
    /// The queue that the request names, or the source of a `.dlq`.
    queue: Arc<str>,
    /// The queue's contract, if it has masks.
    contract: Option<Arc<QueueContract>>,
    /// Whether `lane_by` names a masked field.
    has_secret_lanes: bool,
    /// Whether the client is the caller that results are for.
    has_real_results: bool,
    /// The client, if it asks for real values and manages the queue.
    revealer: Option<Revealer>,
    cache: Arc<Mutex<Cache>>,
}

#[derive(Debug, Clone)]
struct Revealer {
    session: SessionId,
    caller: Arc<Caller>,
    reveals: Reveals,
}

#[derive(Debug, Default)]
struct Cache {
    /// The masks for each list of versions, which are identified by their addresses.
    masks: HashMap<Vec<usize>, Masks>,
    grown_bytes: usize,
}

/// The contract versions that decide what is secret in one message.
struct Protection {
    /// The version that wrote the message comes first.
    versions: Vec<Arc<ContractVersion>>,
    /// Whether the request may see the real values.
    is_lifted: bool,
}

impl View<'_> {
    /// Returns the screen for texts that no particular client has requested. It reveals nothing.
    pub(super) fn plain_screen(&self, queue: &str) -> Screen {
        let queue = contract_owner(queue);
        let mut screen = Screen {
            registry: Arc::clone(&self.deps.registry),
            queue: (*excerpt(queue)).into(),
            contract: self.deps.registry.with_masks(queue),
            has_secret_lanes: false,
            has_real_results: false,
            revealer: None,
            cache: Arc::default(),
        };
        let options = self.state.queue_named(queue).map(|queue| &queue.options);
        screen.has_secret_lanes = options.is_some_and(|it| screen.is_secret_field(&it.lane_by));
        screen
    }

    /// Returns the screen for a request about `queue`.
    ///
    /// # Errors
    /// `forbidden` if the client insists on real values, and does not manage the queue.
    pub(super) fn screen(&self, requester: Requester, queue: &str) -> Result<Screen, wire::Error> {
        let session = self.sessions.get(requester.session);
        self.screen_with(requester, queue, session.map_or(Reveal::Never, |it| it.caller.reveal))
    }

    /// Like [`Self::screen`], but ignores what the connection has asked for.
    pub(super) fn screen_with(
        &self,
        requester: Requester,
        queue: &str,
        reveal: Reveal,
    ) -> Result<Screen, wire::Error> {
        let screen = self.plain_screen(queue);
        let session = self.sessions.get(requester.session).filter(|_| reveal != Reveal::Never);
        let Some(caller) = session.map(|session| Arc::clone(&session.caller)) else {
            return Ok(screen);
        };

        let Err(error) = caller.principal.demand(Right::Manage, &screen.queue) else {
            let reveals = self.reveals.clone();
            let revealer = Some(Revealer { session: requester.session, caller, reveals });
            return Ok(Screen { revealer, ..screen });
        };
        if reveal == Reveal::IfPermitted || !screen.has_masks() {
            return Ok(screen);
        }

        let message = format!("the real values of masked fields need `manage`: {}", error.message);
        let error = wire::Error { message, ..error };
        let queue = excerpt(&screen.queue);
        let denied = Denied { action: reveals::ACTION.into(), queue, ..denied_to(&caller) };
        self.deps.metrics.denials.note(self.clock.wall(), denied, &error);
        Err(error)
    }

    /// Returns a filter as the audit trail may show it. One that reads a secret probably quotes it.
    pub(super) fn audited_filter(&self, queue: &str, expression: &str) -> String {
        let screen = self.plain_screen(queue);
        let may_be_secret = self.deps.registry.may_have_masks()
            && Matcher::new(&self.deps.registry, queue, expression).is_ok_and(|matcher| {
                let (version, filter) = matcher.compiled();
                screen.secret_read_by(version, filter).is_some()
            });
        if may_be_secret { MASK.to_owned() } else { secret::hidden(expression).into_owned() }
    }
}

impl Shard {
    /// Runs the handler of a request with its screen.
    pub(super) fn screened<T>(
        &mut self,
        requester: Requester,
        queue: &str,
        handler: impl FnOnce(&mut Shard, &Screen) -> Handled<T>,
    ) -> Handled<T> {
        let screen = self.view().screen(requester, queue)?;
        handler(self, &screen)
    }
}

impl Screen {
    /// Stops masking results.
    pub(super) fn with_real_results(self) -> Screen {
        Screen { has_real_results: true, ..self }
    }

    /// Returns whether the queue's own contract has masks.
    pub(super) fn has_masks(&self) -> bool {
        self.contract.is_some()
    }

    /// Returns whether the request sees masks in place of the queue's own secrets.
    pub(super) fn is_masking(&self) -> bool {
        self.has_masks() && self.revealer.is_none()
    }

    /// Returns whether the queue's lanes are the values of a masked field.
    pub(super) fn has_secret_lanes(&self) -> bool {
        self.has_secret_lanes
    }

    /// Returns whether the path of `lane_by` or `find_by` names a masked field.
    pub(super) fn is_secret_field(&self, path: &str) -> bool {
        let is_secret =
            |masks: &mut Masks| masks.path_secrecy(Side::Message, path) != PathSecrecy::Public;
        !path.is_empty() && self.own_protection(0).is_some_and(|it| self.with_masks(&it, is_secret))
    }

    /// Lets a request select messages by a masked field, which tests a guess of its value.
    ///
    /// # Errors
    /// `forbidden` unless the request reveals secrets.
    pub(super) fn permit_search_by(&self, field: &str) -> Result<(), wire::Error> {
        if self.revealer.is_some() {
            self.note(Read::Other("searched by", field.to_owned()));
            return Ok(());
        }
        let queue = &self.queue;
        let text = format!(
            "this request reads `{field}`, which is or contains a masked field of `{queue}`; \
             that needs --reveal (over HTTP: reveal=true) and the permission `manage`"
        );
        let error = ErrorCode::Forbidden.with(text).detail("queue", queue);
        Err(error.detail("right", Right::Manage.name()).detail("field", field))
    }

    /// Lets a request evaluate a filter on the queue's messages.
    ///
    /// # Errors
    /// As [`Self::permit_search_by`], if the filter reads a masked field.
    pub(super) fn permit_filter(&self, matcher: &Matcher) -> Result<(), wire::Error> {
        let (version, filter) = matcher.compiled();
        self.secret_read_by(version, filter).map_or(Ok(()), |field| self.permit_search_by(&field))
    }

    /// Returns whether a permitted filter may be evaluated on a message in `holder`. A message from
    /// another queue may have secrets of its own.
    pub(super) fn may_evaluate<'a>(
        &self,
        holder: &'a str,
        matcher: &Matcher,
        message: impl Versioned<'a>,
    ) -> bool {
        let Some(mut protection) = self.protection(holder, message).filter(|it| !it.is_lifted)
        else {
            return true;
        };
        let (version, filter) = matcher.compiled();
        protection.versions.insert(0, Arc::clone(version));
        self.with_masks(&protection, |masks| masks.secret_read_by(filter)).is_none()
    }

    /// Lets a request replace the payload of a dead letter in `holder`, on its way to `target`.
    ///
    /// # Errors
    /// `invalid-argument` if the new payload was evidently made from the masked one, or would
    /// uncover a key.
    pub(super) fn permit_edit(
        &self,
        holder: &str,
        dead_letter: &wire::Delivered,
        target: &str,
        edited: &[u8],
    ) -> Result<(), wire::Error> {
        for contract in self.registry.with_masks(target).iter().chain(&self.contract) {
            contract.check_has_no_mask(edited, &[])?;
        }
        let Some(protection) = self.protection(holder, dead_letter) else { return Ok(()) };

        // A typed client decodes a masked number as 0, and sends it back without any mask.
        let loses_secret = |masks: &mut Masks| masks.loses_secret(&dead_letter.payload, edited);
        if !protection.is_lifted && self.with_masks(&protection, loses_secret) {
            let text = "the new payload lacks a masked field of the dead letter; send its value \
                too, or remove it on purpose with reveal=true";
            return Err(ErrorCode::InvalidArgument.with(text).detail("queue", &self.queue));
        }
        if self.uncovers_key(&protection, dead_letter, edited) {
            let text = "the ordering key or lane of the dead letter has a masked value that the \
                new payload lacks, so it would no longer be masked; publish the corrected message \
                with its new key, and purge the dead letter";
            return Err(ErrorCode::InvalidArgument.with(text).detail("queue", &self.queue));
        }
        Ok(())
    }

    /// Lets a request move a dead letter in `holder` to another queue than its source.
    ///
    /// # Errors
    /// `forbidden` if `target` lacks one of its marks, unless the request reveals secrets.
    pub(super) fn permit_move(
        &self,
        holder: &str,
        (seq, dead_letter): (u64, &wire::Delivered),
        target: &str,
    ) -> Result<(), wire::Error> {
        let protection = self.protection(holder, dead_letter).filter(|_| target != &*self.queue);
        let Some(protection) = protection else { return Ok(()) };

        let mut kept: Vec<Arc<ContractVersion>> = Vec::new();
        if let Some(contract) = self.registry.with_masks(target) {
            kept.extend(contract.versions_from(contract.active().map_or(0, |it| it.version)));
        }
        let mut marking = protection.versions.iter().filter(|it| it.contract.has_masks());
        if marking.all(|own| kept.iter().any(|it| it.contract.has_marks_of(&own.contract))) {
            return Ok(());
        }
        if protection.is_lifted {
            self.note(Read::Message { id: dead_letter.id.clone(), seq });
            return Ok(());
        }
        let text = format!(
            "`{target}` does not mask the secret fields of these dead letters; mark them in its \
             contract, or add --reveal (over HTTP: reveal=true)"
        );
        let error = ErrorCode::Forbidden.with(text).detail("queue", &self.queue);
        Err(error.detail("right", Right::Manage.name()))
    }

    fn secret_read_by(&self, version: &Arc<ContractVersion>, filter: &Filter) -> Option<String> {
        Masks::new(version, self.contract.as_ref()?.versions_from(0)).secret_read_by(filter)
    }

    /// Returns the protection of a payload that this version of the queue's own contract has
    /// written. If there is no such version, the marks of all versions apply.
    fn own_protection(&self, version: u32) -> Option<Protection> {
        let contract = self.contract.as_ref()?;
        let written = contract.version(version);
        let from = written.map_or(0, |written| written.version);
        let first = written.or(contract.active()).into_iter().cloned();
        let versions = first.chain(contract.versions_from(from)).collect();
        Some(Protection { versions, is_lifted: self.revealer.is_some() })
    }

    /// Returns the protection of a message in `holder`, or `None` if it has no secrets. A dead
    /// letter has those of the queues that it has come from.
    fn protection<'a>(&self, holder: &'a str, message: impl Versioned<'a>) -> Option<Protection> {
        if !self.registry.may_have_masks() {
            return None;
        }
        let origins = [message.header(CONTRACT_QUEUE), message.header(SOURCE_QUEUE)];
        let mut queues: Vec<&str> = origins.into_iter().flatten().collect();
        queues.push(contract_owner(holder));
        queues.dedup();

        let written = self.registry.written_version(holder, message.mark()).map(|(_, it)| it);
        let mut versions = Vec::from_iter(written.clone());
        let mut is_lifted = self.revealer.is_some();
        let mut has_masks = false;
        for queue in queues {
            let Some(contract) = self.registry.with_masks(queue) else { continue };
            has_masks = true;
            let own =
                written.as_ref().and_then(|it| contract.by_fingerprint(it.contract.fingerprint()));
            let from = own.into_iter().chain(&written).map(|it| it.version).min();
            versions.extend(contract.active().filter(|_| versions.is_empty()).cloned());
            versions.extend(contract.versions_from(own.and(from).unwrap_or(0)));

            let is_manager = |it: &Revealer| it.caller.principal.may(Right::Manage, queue);
            is_lifted &= queue == holder || self.revealer.as_ref().is_some_and(is_manager);
        }
        has_masks.then_some(Protection { versions, is_lifted })
    }

    fn with_masks<T>(&self, protection: &Protection, apply: impl FnOnce(&mut Masks) -> T) -> T {
        let versions = &protection.versions;
        let key = versions.iter().map(|version| Arc::as_ptr(version).addr()).collect();
        let mut cache = self.lock();
        let new = || Masks::new(&versions[0], versions[1..].iter().cloned());
        apply(cache.masks.entry(key).or_insert_with(new))
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Cache> {
        // Only the shard's thread takes the lock; it is there because a job must be `Send`.
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes for the audit trail that the request has got a real value.
    fn note(&self, read: Read) {
        if let Some(Revealer { session, reveals, .. }) = &self.revealer {
            reveals.note(*session, &self.queue, read);
        }
    }
}
