//! Masks the payloads, results and keys of messages, records and schedules.

use std::borrow::Cow;

use bytes::Bytes;
use prost::Message as _;
use qwerq_contracts::registry::Side;
use qwerq_contracts::{Masked, Masks, PathSecrecy};
use qwerq_core::stored::{Fields, split_attachment};
use qwerq_proto::mask::MASK;
use qwerq_proto::wire;

use super::reveals::Read;
use super::{GROWTH_BYTES_MAX, Protection, Screen};
use crate::dead_letter::{ERROR, REASON, STACK};
use crate::limits::LISTED_BYTES_MAX;
use crate::written_version::Versioned as _;

/// The keys of a stored message, as a request may see them.
#[derive(Debug, Default)]
pub(in crate::shard) struct Keys {
    pub(in crate::shard) ordering_key: String,
    pub(in crate::shard) lane: String,
    pub(in crate::shard) delay_key: String,
}

impl Screen {
    /// Masks a message that was read from `holder`. Returns `None` if it is left as it is.
    pub(in crate::shard) fn message(
        &self,
        holder: &str,
        message: &mut wire::Delivered,
    ) -> Option<Masked> {
        let protection = self.protection(holder, &*message)?;
        if protection.is_lifted {
            self.note(Read::Message { id: message.id.clone(), seq: message.seq });
            return None;
        }

        let masked = self.replace(&protection, Side::Message, &mut message.payload);
        self.mask_keys(&masked, message);
        let reason = (&*message).header(REASON).unwrap_or_default().to_owned();
        for header in &mut message.headers {
            match header.name.as_str() {
                ERROR => self.hide_in_error(&protection, &masked, &reason, &mut header.value),
                STACK => masked.hide_in(&mut header.value),
                _ => {}
            }
        }
        Some(masked)
    }

    /// Returns the stored form of the message at `seq` in `holder`, as the request may see it.
    pub(in crate::shard) fn stored<'a>(
        &self,
        holder: &str,
        seq: u64,
        stored: &'a [u8],
    ) -> Cow<'a, [u8]> {
        if self.protection(holder, Fields::of(stored)).is_none() {
            return Cow::Borrowed(stored);
        }
        let mut message = wire::Delivered { seq, ..decode(stored) };
        match self.message(holder, &mut message) {
            Some(_) => Cow::Owned(wire::Delivered { seq: 0, ..message }.encode_to_vec()),
            None => Cow::Borrowed(stored),
        }
    }

    /// Returns the keys of the message at `seq` in `holder`.
    pub(in crate::shard) fn keys(&self, holder: &str, seq: u64, stored: &[u8]) -> Keys {
        let grown_bytes = self.lock().grown_bytes;
        let wire::Delivered { ordering_key, lane, delay_key, .. } =
            decode(&self.stored(holder, seq, stored));
        // The payload is not part of the reply.
        self.lock().grown_bytes = grown_bytes;
        Keys { ordering_key, lane, delay_key }
    }

    /// Returns whether the unique key of a message may come from one of its masked values, even if
    /// the request reveals those.
    pub(in crate::shard) fn has_secret_unique_key(
        &self,
        holder: &str,
        message: &wire::Delivered,
    ) -> bool {
        let Some(protection) = self.protection(holder, message) else { return false };
        let masked = self.with_masks(&protection, |masks| {
            masks.mask(Side::Message, &message.payload, GROWTH_BYTES_MAX)
        });
        masked.covers(&message.unique_key)
    }

    /// Returns whether a key that a redrive keeps is masked with the message's payload, but would
    /// not be with `edited`. A payload that cannot be decoded has no known secrets.
    pub(super) fn uncovers_key(
        &self,
        protection: &Protection,
        message: &wire::Delivered,
        edited: &[u8],
    ) -> bool {
        let [old, new] = [&message.payload[..], edited].map(|payload| {
            self.with_masks(protection, |it| it.mask(Side::Message, payload, GROWTH_BYTES_MAX))
        });
        let is_uncovered = |key: &str| old.covers(key) && !new.covers(key);
        old.payload.as_deref() != Some(MASK.as_bytes())
            && (is_uncovered(&message.ordering_key)
                || (!self.has_secret_lanes && is_uncovered(&message.lane)))
    }

    /// Returns whether the request may not know that a stored message has this key. Finding the
    /// message by it would confirm a guess.
    pub(in crate::shard) fn hides_key(&self, holder: &str, stored: &[u8], key: &str) -> bool {
        let fields = Fields::of(stored);
        let Some(protection) = self.protection(holder, fields).filter(|it| !it.is_lifted) else {
            return false;
        };
        // A record lacks a large payload.
        let payload = fields.payload().0;
        payload.is_empty()
            || self
                .with_masks(&protection, |masks| {
                    masks.mask(Side::Message, payload, GROWTH_BYTES_MAX)
                })
                .covers(key)
    }

    /// Returns whether the field at `path` of a stored message is masked for the request.
    pub(in crate::shard) fn hides_field(&self, holder: &str, stored: &[u8], path: &str) -> bool {
        let protection = self.protection(holder, Fields::of(stored)).filter(|it| !it.is_lifted);
        protection.is_some_and(|protection| {
            let secrecy = self.with_masks(&protection, |it| it.path_secrecy(Side::Message, path));
            secrecy != PathSecrecy::Public || self.hides_payload(holder, stored)
        })
    }

    /// Returns the masked payload of a stored message, even if the request may see the real one.
    /// Returns `None` if it has no secrets.
    pub(in crate::shard) fn masked_payload(
        &self,
        holder: &str,
        message: Fields<'_>,
    ) -> Option<Vec<u8>> {
        let mask =
            |masks: &mut Masks| masks.mask(Side::Message, message.payload().0, GROWTH_BYTES_MAX);
        self.with_masks(&self.protection(holder, message)?, mask).payload
    }

    /// Returns whether a stored message is hidden from the request as a whole.
    pub(in crate::shard) fn hides_payload(&self, holder: &str, stored: &[u8]) -> bool {
        let fields = Fields::of(stored);
        self.protection(holder, fields).filter(|it| !it.is_lifted).is_some_and(|protection| {
            let mask =
                |masks: &mut Masks| masks.mask(Side::Message, fields.payload().0, GROWTH_BYTES_MAX);
            self.with_masks(&protection, mask).payload.is_some_and(|it| it == MASK.as_bytes())
        })
    }

    /// Masks the record of a finished message of the queue.
    pub(in crate::shard) fn record(&self, record: &mut wire::Tracked) {
        let Some(message) = &mut record.message else { return };
        let Some(protection) = self.protection(&self.queue, &*message) else { return };
        let Some(mut masked) = self.message(&self.queue, message) else { return };

        if record.payload_left_out {
            message.payload = Bytes::new();
            masked = Masked::whole();
            self.mask_keys(&masked, message);
        } else {
            record.payload_bytes = message.payload.len() as u64;
        }
        self.hide_in_error(&protection, &masked, &record.reason, &mut record.error);
        for failure in &mut record.failures {
            self.replace_error(&protection, "", &mut failure.error);
        }
        if let Some(result) = record.result.as_mut().filter(|_| !self.has_real_results) {
            self.result(record.result_version, result);
        }
    }

    /// Masks a result that this version of the queue's contract has accepted.
    fn result(&self, version: u32, result: &mut Bytes) {
        let Some(protection) = self.own_protection(version) else { return };
        if protection.versions.iter().any(|it| it.contract.result_type().is_some()) {
            self.replace(&protection, Side::Reply, result);
        }
    }

    /// Masks the message of a schedule. The version `written` has encoded its payload.
    pub(in crate::shard) fn schedule(
        &self,
        name: &str,
        written: u32,
        item: &mut wire::PublishItem,
    ) {
        let Some(mut protection) = self.own_protection(written) else { return };
        if protection.is_lifted {
            return self.note(Read::Other("schedule", name.to_owned()));
        }
        // The payload was stored for the active version, which may be older than `written`.
        let active = self.contract.as_ref().and_then(|contract| contract.active());
        let of_active = active.and_then(|active| self.own_protection(active.version));
        protection.versions.extend(of_active.into_iter().flat_map(|it| it.versions));

        let masked = self.replace(&protection, Side::Message, &mut item.payload);
        if item.ordering_key != name {
            mask_if(masked.covers(&item.ordering_key), &mut item.ordering_key);
        }
        mask_if(masked.covers(&item.lane), &mut item.lane);
    }

    /// Masks the name of a lane that was not read from a message.
    pub(in crate::shard) fn lane(&self, lane: &mut String) {
        if self.has_secret_lanes {
            mask_if(self.is_masking(), lane);
            self.note(Read::Other("lanes", "all".to_owned()));
        }
    }

    fn mask_keys(&self, masked: &Masked, message: &mut wire::Delivered) {
        mask_if(masked.covers(&message.ordering_key), &mut message.ordering_key);
        mask_if(masked.covers(&message.delay_key), &mut message.delay_key);
        mask_if(masked.covers(&message.unique_key), &mut message.unique_key);
        mask_if(self.has_secret_lanes || masked.covers(&message.lane), &mut message.lane);
    }

    /// Replaces a payload by its masked form.
    fn replace(&self, protection: &Protection, side: Side, payload: &mut Bytes) -> Masked {
        // A payload that fills a page is alone in its reply, and may nearly fill the frame.
        let growth_max = match payload.len() {
            LISTED_BYTES_MAX.. => 0,
            _ => GROWTH_BYTES_MAX.saturating_sub(self.lock().grown_bytes),
        };
        let masked = self.with_masks(protection, |masks| masks.mask(side, payload, growth_max));
        if let Some(shown) = &masked.payload {
            self.lock().grown_bytes += shown.len().saturating_sub(payload.len());
            *payload = Bytes::copy_from_slice(shown);
        }
        masked
    }
}

fn decode(stored: &[u8]) -> wire::Delivered {
    wire::Delivered::decode(split_attachment(stored).1).expect("what is stored was encoded by us")
}

fn mask_if(is_secret: bool, text: &mut String) {
    if is_secret {
        MASK.clone_into(text);
    }
}
