//! Recognizes the wrapper messages that give presence to a list, a map or a `None`.
//!
//! protobuf cannot tell an empty list from an absent one, or `None` from an absent field. Where a
//! Rust field needs the difference, `contract infer` puts it in a message with a single field. The
//! application has no type for that message.

use syn::Type;

use crate::definition::Definition;
use crate::lock::schema::{Cardinality, Field, FieldType, Message};
use crate::member::Member;
use crate::rust_type::{RustType, Wrapper, is_builtin, last_name, option_content};
use crate::slot::Slot;

/// The end of the name of a wrapper around an `Option`. The name is needed because `Option<T>` may
/// also hold the application's own struct for a message with one field.
const NULLABLE_SUFFIX: &str = "OrNull";

/// The contents of a wrapper message.
pub(crate) struct Wrapped<'a> {
    pub(crate) definition: Definition<'a, Message>,
    /// The wrapper's field, and the part of the member that it holds.
    pub(crate) slot: Slot<'a>,
    /// Whether the member is an `Option` around that part, which is `None` without the wrapper.
    pub(crate) is_in_option: bool,
}

impl<'a> Wrapped<'a> {
    /// Returns the contents of `field` of `parent`, if its message is a wrapper around `ty`.
    pub(crate) fn find(
        member: &'a Member<'a>,
        ty: &'a Type,
        field: &Field,
        parent: &Definition<'a, Message>,
    ) -> Option<Wrapped<'a>> {
        let name = application_message(field).filter(|_| member.with.is_none())?;
        let definition = parent.nested(name)?;
        let [inner] = &definition.of.fields[..] else { return None };

        let content = option_content(ty);
        let (held, is_in_option) = if inner.cardinality == Cardinality::Repeated {
            let collection = content.unwrap_or(ty);
            if !is_collection(collection) {
                return None;
            }
            (collection, content.is_some())
        } else if content.is_some() && is_nullable(member, &definition, parent, ty) {
            (ty, false)
        } else {
            return None;
        };

        let slot = Slot::of_part(member, held, inner, &definition);
        Some(Wrapped { definition, slot, is_in_option })
    }
}

/// Returns the list or map in `ty`, if it is an `Option` of one and `field` may be its wrapper.
pub(crate) fn optional_collection<'t>(ty: &'t Type, field: &Field) -> Option<&'t Type> {
    application_message(field)?;
    option_content(ty).filter(|content| is_collection(content))
}

/// Returns the name of the single message that a field holds, unless it is a well-known type.
fn application_message(field: &Field) -> Option<&str> {
    let FieldType::Message(name) = &field.kind else { return None };
    let is_single = field.cardinality == Cardinality::Optional;
    (is_single && !name.starts_with("google.protobuf.")).then_some(name.as_str())
}

fn is_collection(ty: &Type) -> bool {
    matches!(RustType::of(ty).wrapper, Wrapper::Vec | Wrapper::Map)
}

fn is_nullable(
    member: &Member<'_>,
    wrapper: &Definition<'_, Message>,
    parent: &Definition<'_, Message>,
    ty: &Type,
) -> bool {
    let Some((scope, name)) = wrapper.of.name.rsplit_once('.') else { return false };
    let content = RustType::of(ty).inner;
    // The wrapper exists for a default. Without one, an unknown type is the message's own struct.
    let has_own_struct = last_name(content).as_deref() == Some(name)
        || (member.default.is_none() && !is_builtin(content));
    scope == parent.of.name && name.ends_with(NULLABLE_SUFFIX) && !has_own_struct
}
