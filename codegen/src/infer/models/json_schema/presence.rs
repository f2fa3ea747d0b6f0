//! Decides how a property's field tells an absent key from `null`, zero and an empty list.
//!
//! A model applies its default to an absent key, so no value that is sent may arrive as absent
//! unless it is that default. `optional` is enough for most fields. The others need one of the types
//! that hold any JSON, because a wrapper message would change their JSON.
//!
//! A field that the .proto file or the lock already has keeps its type, so that its stored values
//! keep their meaning.

use qwerq_contracts::json::Json;

use super::keywords::is_zero;
use super::shape::{Kind, Shape, get};
use crate::infer::models::draft::{FieldType, Label, plain_scalar};
use crate::infer::types::{LIST, STRUCT, VALUE};

const NULL_AND_DEFAULT: &str = "null differs from its default, so it is a Value, which accepts any \
    JSON; if null is never sent, do not allow it";
const NULL_AND_EMPTY: &str = "null differs from an empty list or map, so its items are not checked; \
    if both mean the same, write `repeated` or `map` in the .proto file, with an empty nested \
    message for items that are objects";
const NULL_AND_ABSENT: &str = "null differs from an absent key, so it is a Value, which accepts any \
    JSON; if both mean the same, allow only one of them, or let the model default to null";
const ABSENT_AND_EMPTY: &str = "an absent key differs from an empty list or map, so its items are not \
    checked; if both mean the same, give it an empty default";
const DEFAULT_AND_EMPTY: &str = "older messages must get its default, so its items are not checked; \
    if they may read it as empty, write `repeated` or `map` in the .proto file, with an empty \
    nested message for items that are objects";
const NULL_IS_ABSENT: &str = "null arrives as an absent key; let the model default to null, unless \
    `toZod` or `qwerq.to_pydantic` reads it";
const UNFILLED: &str = "older messages lack it, so the model may refuse them; give it a default, \
    and mark it `optional` in the .proto file";
const UNFILLED_COLLECTION: &str = "older messages lack it, so the model may refuse them; give it a \
    default, and write google.protobuf.ListValue or Struct in the .proto file";

/// What a schema and the earlier contract say about a property's absence.
pub(super) struct Presence<'a> {
    pub(super) is_required: bool,
    pub(super) is_nullable: bool,
    pub(super) default: Option<&'a Json>,
    /// Whether the schema omits some defaults, so a property that is not required may be always sent.
    pub(super) hides_defaults: bool,
    pub(super) refuses_zero: bool,
    /// The field's type before this run.
    pub(super) earlier: Option<&'a FieldType>,
    /// Whether the field's message existed before this run.
    pub(super) has_older_messages: bool,
}

impl Presence<'_> {
    /// Returns the free-form type that the property needs, if any, and adds the reason to `findings`.
    pub(super) fn free_form_type(
        &self,
        shape: &Shape<'_>,
        findings: &mut Vec<&'static str>,
    ) -> Option<FieldType> {
        let (collection, items) = match shape.kind {
            Kind::Never | Kind::Any | Kind::Union => return None,
            Kind::List(items) => (Some(LIST), Some(items)),
            Kind::Map(values) => (Some(STRUCT), Some(values)),
            Kind::Tuple => (Some(LIST), None),
            _ => (None, None),
        };

        let (name, finding) = match (self.is_nullable, self.default) {
            (true, Some(Json::Null)) => (collection?, NULL_AND_EMPTY),
            (true, Some(_)) => (VALUE, NULL_AND_DEFAULT),
            (true, None) if collection.is_some() => (VALUE, NULL_AND_EMPTY),
            (true, None) if !self.is_required => (VALUE, NULL_AND_ABSENT),
            (false, None) if !self.is_required && !self.hides_defaults => {
                (collection?, ABSENT_AND_EMPTY)
            }
            // A model sends its default, so only a message without the field needs to be told apart.
            (false, Some(default)) if self.has_older_messages && !is_zero(default) => {
                (collection?, DEFAULT_AND_EMPTY)
            }
            _ => return None,
        };
        if self.earlier.is_some_and(|old| old.is_collection() || old.element.name() != name) {
            return None;
        }

        let has_free_form_items = items.is_some_and(|items| match items {
            Json::Object(keywords) => keywords.is_empty(),
            other => *other == Json::Bool(true),
        });
        if name == VALUE || !has_free_form_items {
            findings.push(finding);
        }
        Some(FieldType::named(name).with_label(Label::Optional))
    }

    /// Makes a single value `optional` if it may be absent.
    pub(super) fn label(&self, ty: FieldType) -> FieldType {
        let may_be_absent = match (self.default, self.earlier) {
            // A stored zero is absent in a plain field, and `optional` would turn it into the default.
            (Some(_), Some(old)) => old.label == Label::Optional,
            (None, Some(old)) if self.hides_defaults => old.label == Label::Optional,
            // zod exports a property with a default as required.
            (Some(_), None) => self.has_older_messages || !self.is_required,
            (None, _) => !self.is_required,
        };
        if !ty.is_collection() && (self.is_nullable || may_be_absent) {
            return ty.with_label(Label::Optional);
        }
        ty
    }

    /// Returns the finding for a new field of type `ty` whose absence the model may refuse.
    pub(super) fn refused_absence(&self, ty: &FieldType) -> Option<&'static str> {
        let is_required = self.is_required && self.default.is_none();
        if is_required && self.is_nullable && !ty.is_collection() && ty.element.name() != VALUE {
            return Some(NULL_IS_ABSENT);
        }
        self.unfilled(ty).filter(|_| self.has_older_messages && self.earlier.is_none())
    }

    /// Returns a warning if the model refuses the messages that lack this field of type `ty`.
    pub(super) fn unfilled(&self, ty: &FieldType) -> Option<&'static str> {
        if !self.is_required || self.default.is_some() {
            return None;
        }
        if ty.is_collection() {
            return self.refuses_zero.then_some(UNFILLED_COLLECTION);
        }
        if self.is_nullable && ty.element.name() != VALUE {
            return None;
        }
        let is_message = plain_scalar(ty.element.name()).is_none();
        (is_message || self.refuses_zero).then_some(UNFILLED)
    }
}

/// Whether a document has the form of pydantic's export: a named model without `$schema`. That export
/// lacks every `default_factory`. The few properties that can really be absent, such as those of a
/// `TypedDict`, are not lost either: `from_pydantic` refuses an absence that a field cannot hold.
pub(super) fn hides_defaults(document: &Json) -> bool {
    get(document, "$schema").is_none() && super::title(document).is_some()
}
