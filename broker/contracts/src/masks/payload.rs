//! Rewrites a payload without its secrets.
//!
//! The result is still a payload of its type, so that every client can decode it. A masked string
//! becomes [`MASK`], and other masked fields are left out. Each message lists its masked fields in
//! [`NUMBERS_FIELD`], and the payload ends with [`SIGNATURE`].

use std::collections::BTreeSet;

use prost::encoding::encode_varint;
use qwerq_proto::LANE_BYTES_MAX;
use qwerq_proto::mask::{self, MASK, NUMBERS_FIELD, SIGNATURE};

use super::{Declared, Masks, PlaceId, Step};
use crate::Unknown;
use crate::descriptors::schema::Label;
use crate::lane_field::number;
use crate::raw_fields::{RawField, RawFields, RawValue, put};
use crate::registry::Side;
use crate::validator::tables::FieldKind;

/// The maximum nesting of messages. Unlike the validator's limit, it includes the content of `Any`.
const DEPTH_MAX: u32 = 128;

/// The maximum number of values that keys are compared with. Beyond it, all keys are masked.
const SECRETS_MAX: usize = 1_000;

/// How much of a value is compared with keys. No key is longer.
pub(super) const SECRET_BYTES_MAX: usize = 1_024;

/// A shorter value would appear in unrelated keys by chance, so it masks only an equal key.
pub(super) const CONTAINED_BYTES_MIN: usize = 3;

/// The field numbers of `google.protobuf.Any`.
const TYPE_URL: u32 = 1;
const ANY_VALUE: u32 = 2;

/// The result of masking one payload.
#[derive(Debug, Default)]
pub struct Masked {
    /// The payload to show, or `None` if the original has nothing to hide.
    pub payload: Option<Vec<u8>>,
    /// The hidden values as text.
    pub(super) secrets: Vec<String>,
    /// Whether there are hidden values that `secrets` lacks.
    pub(super) has_unknown_secrets: bool,
    /// Whether a secret has no single form as text, as an enum, a float or bytes. Then any key may
    /// come from it.
    pub(super) has_varying_text: bool,
    /// The masked fields that were set.
    set_fields: BTreeSet<(PlaceId, u32)>,
    /// Whether a masked field of the input held the text [`MASK`], as it does in a payload that was
    /// copied from masked output.
    had_mask: bool,
    is_changed: bool,
}

impl Masked {
    /// The result for a payload that is hidden as a whole.
    #[must_use]
    pub fn whole() -> Masked {
        Masked { payload: Some(MASK.into()), has_unknown_secrets: true, ..Masked::default() }
    }

    /// Returns whether a key or lane of the message may come from one of its hidden values.
    #[must_use]
    pub fn covers(&self, key: &str) -> bool {
        if self.has_varying_text && !key.is_empty() {
            return true;
        }
        // A lane is the beginning of a longer value, cut at a character boundary.
        let may_be_cut = key.len() + char::MAX_LEN_UTF8 > LANE_BYTES_MAX;
        let is_source = |secret: &String| {
            key == secret
                || (secret.len() >= CONTAINED_BYTES_MIN && key.contains(secret.as_str()))
                || (may_be_cut && secret.starts_with(key))
        };
        !key.is_empty() && (self.has_unknown_secrets || self.secrets.iter().any(is_source))
    }

    fn add_secret(&mut self, text: String) {
        if self.secrets.len() < SECRETS_MAX {
            self.secrets.push(text);
        } else {
            self.has_unknown_secrets = true;
        }
    }
}

/// The state of one rewrite.
struct Rewrite<'a> {
    masks: &'a mut Masks,
    found: Masked,
    bytes_max: usize,
}

impl Masks {
    /// Masks a payload, a reply or a result. It is hidden as a whole if it cannot be decoded, or if
    /// its masks would add more than `growth_max` bytes.
    ///
    /// The values of fields that no version declares are hidden too, since they may be secrets.
    pub fn mask(&mut self, side: Side, payload: &[u8], growth_max: usize) -> Masked {
        let written = &self.versions[0].contract;
        let validated = match side {
            Side::Message => written.validate(payload, Unknown::Accept),
            Side::Reply => written.validate_reply(payload, Unknown::Accept),
        };
        if validated.is_err() {
            return Masked::whole();
        }

        let root = self.root(side);
        let bytes_max = payload.len().saturating_add(growth_max);
        let mut rewrite = Rewrite { masks: self, found: Masked::default(), bytes_max };
        let Some(mut masked) = rewrite.message(root, payload, 0) else { return Masked::whole() };
        masked.extend_from_slice(SIGNATURE);
        Masked { payload: rewrite.found.is_changed.then_some(masked), ..rewrite.found }
    }

    /// Returns whether a new message has a mask in place of a value, because it was copied from
    /// masked output.
    pub fn has_mask(&mut self, payload: &[u8]) -> bool {
        mask::is_masked(payload)
            || self.mask(Side::Message, payload, payload.len() + (1 << 20)).had_mask
    }

    /// Returns whether `edited` lacks a masked field that `original` has.
    pub fn loses_secret(&mut self, original: &[u8], edited: &[u8]) -> bool {
        let [before, after] =
            [original, edited].map(|payload| self.mask(Side::Message, payload, 1 << 20));
        !after.has_unknown_secrets && !before.set_fields.is_subset(&after.set_fields)
    }
}

impl Rewrite<'_> {
    /// Returns a message without its secrets, or `None` if it is malformed or grows too large.
    fn message(&mut self, place: PlaceId, message: &[u8], depth: u32) -> Option<Vec<u8>> {
        if depth > DEPTH_MAX {
            return None;
        }
        let is_any = self.masks.places[place].is_any;
        let content_place = if is_any { self.content_place(message) } else { None };

        let mut out = Vec::new();
        let mut masked: BTreeSet<u32> = self.masks.always_masked(place).iter().copied().collect();
        let mut fields = RawFields::new(message);
        for RawField { number, value } in fields.by_ref() {
            let step = self.masks.step(place, number);
            if step.is_masked {
                masked.insert(number);
                self.found.set_fields.insert((place, number));
                self.hide(step, value, depth);
            } else if is_any && number == ANY_VALUE {
                match self.any_content(content_place, value, depth) {
                    Some(content) => put(&mut out, number, RawValue::Bytes(&content)),
                    None => {
                        masked.insert(number);
                        self.found.has_unknown_secrets = true;
                    }
                }
            } else {
                self.field(&mut out, step, RawField { number, value }, depth)?;
            }
            if out.len() > self.bytes_max {
                return None;
            }
        }

        self.put_masks(&mut out, place, &masked);
        fields.rest().is_empty().then_some(out)
    }

    /// Appends a field that is not masked itself.
    fn field(
        &mut self,
        out: &mut Vec<u8>,
        step: Step,
        RawField { number, value }: RawField<'_>,
        depth: u32,
    ) -> Option<()> {
        let Some(declared) = step.declared.filter(|declared| fits(*declared, value)) else {
            self.hide(Step::default(), value, depth);
            put(out, number, zero(wire_type(value)));
            return Some(());
        };

        // Another version may have a message with secrets where this one has bytes.
        let is_message = matches!(declared.kind, FieldKind::Message | FieldKind::Group);
        let inner = step.inner.filter(|inner| is_message || self.masks.places[*inner].has_secrets);
        match (inner, value) {
            (Some(inner), RawValue::Bytes(message)) => {
                put(out, number, RawValue::Bytes(&self.message(inner, message, depth + 1)?));
            }
            (Some(inner), RawValue::Group(message)) => {
                put(out, number, RawValue::Group(&self.message(inner, message, depth + 1)?));
            }
            _ => put(out, number, value),
        }
        Some(())
    }

    /// Returns the place for the content of an `Any`, if a version knows its type.
    fn content_place(&mut self, any: &[u8]) -> Option<PlaceId> {
        let url = RawFields::new(any).filter(|field| field.number == TYPE_URL).last()?;
        let RawValue::Bytes(url) = url.value else { return None };
        let name = std::str::from_utf8(url).ok()?.rsplit('/').next()?;
        let types = self.masks.types_named(name);
        (!types.is_empty()).then(|| self.masks.place(types))
    }

    fn any_content(
        &mut self,
        place: Option<PlaceId>,
        value: RawValue<'_>,
        depth: u32,
    ) -> Option<Vec<u8>> {
        let RawValue::Bytes(content) = value else { return None };
        self.message(place?, content, depth + 1)
    }

    /// Records a value that is left out, and all values inside it.
    fn hide(&mut self, step: Step, value: RawValue<'_>, depth: u32) {
        self.found.is_changed = true;
        let kind = step.declared.map_or(FieldKind::Bytes, |declared| declared.kind);
        let is_packed = kind.packable() && matches!(value, RawValue::Bytes(_));
        self.found.has_varying_text |= step.declared.is_some()
            && (is_packed
                || matches!(
                    kind,
                    FieldKind::Enum | FieldKind::Float | FieldKind::Double | FieldKind::Bytes
                ));
        let (RawValue::Bytes(bytes) | RawValue::Group(bytes)) = value else {
            self.found.add_secret(number(kind, value).to_string());
            return;
        };

        self.found.had_mask |= step.is_masked && bytes.ends_with(MASK.as_bytes());
        match step.inner {
            Some(inner) if depth < DEPTH_MAX && !self.masks.places[inner].is_any => {
                for field in RawFields::new(bytes) {
                    let step = self.masks.step(inner, field.number);
                    self.hide(step, field.value, depth + 1);
                }
            }
            Some(_) => self.found.has_unknown_secrets = true,
            None => {
                let start = &bytes[..bytes.len().min(SECRET_BYTES_MAX)];
                self.found.add_secret(String::from_utf8_lossy(start).into_owned());
            }
        }
    }

    /// Appends the placeholders of a message's masked fields, and the list of their numbers.
    fn put_masks(&mut self, out: &mut Vec<u8>, place: PlaceId, masked: &BTreeSet<u32>) {
        if masked.is_empty() {
            return;
        }
        self.found.is_changed = true;

        let mut numbers = Vec::new();
        for &number in masked {
            encode_varint(number.into(), &mut numbers);
            match self.masks.step(place, number).declared {
                Some(Declared { kind: FieldKind::String, .. }) => {
                    put(out, number, RawValue::Bytes(MASK.as_bytes()));
                }
                Some(Declared { label: Label::Required, kind, .. }) => {
                    put(out, number, zero(kind.wire()));
                }
                _ => {}
            }
        }
        put(out, NUMBERS_FIELD, RawValue::Bytes(&numbers));
    }
}

fn wire_type(value: RawValue<'_>) -> u8 {
    match value {
        RawValue::Varint(_) => 0,
        RawValue::Fixed64(_) => 1,
        RawValue::Bytes(_) => 2,
        RawValue::Group(_) => 3,
        RawValue::Fixed32(_) => 5,
    }
}

fn zero(wire_type: u8) -> RawValue<'static> {
    match wire_type {
        0 => RawValue::Varint(0),
        1 => RawValue::Fixed64([0; 8]),
        3 => RawValue::Group(&[]),
        5 => RawValue::Fixed32([0; 4]),
        _ => RawValue::Bytes(&[]),
    }
}

/// Whether a value has a wire type that its declaration allows.
fn fits(declared: Declared, value: RawValue<'_>) -> bool {
    let is_packed = declared.label == Label::Repeated
        && declared.kind.packable()
        && matches!(value, RawValue::Bytes(_));
    is_packed || declared.kind.wire() == wire_type(value)
}
