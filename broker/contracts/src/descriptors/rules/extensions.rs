//! Checks extensions and extension declarations.

use std::collections::HashSet;

use bytes::Bytes;
use prost::Message as _;

use super::{breach::Findings, fields, part};
use crate::canonical::default_json_name;
use crate::descriptor_proto::{FieldDescriptor, MessageDescriptor, Range};
use crate::descriptors::schema::{Field, FieldType, Label, LinkedFiles, Message};
use crate::editions::{Options, Syntax};
use crate::raw_fields::{flag, joined};

/// The fields of `google.protobuf.ExtensionRangeOptions` that concern declarations.
#[derive(Clone, PartialEq, prost::Message)]
struct RangeOptions {
    #[prost(message, repeated, tag = "2")]
    declaration: Vec<Declaration>,
    /// 0 if every extension must be declared, and 1 if none needs to be.
    #[prost(int32, optional, tag = "3")]
    verification: Option<i32>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Declaration {
    #[prost(int32, tag = "1")]
    number: i32,
    #[prost(string, optional, tag = "2")]
    full_name: Option<String>,
    #[prost(string, optional, tag = "3")]
    r#type: Option<String>,
    #[prost(bool, tag = "5")]
    reserved: bool,
    #[prost(bool, tag = "6")]
    repeated: bool,
}

fn options_of(range: &Range) -> RangeOptions {
    let options: Bytes = joined(&range.options);
    // Malformed options count as unset.
    RangeOptions::decode(options).unwrap_or_default()
}

/// Checks a message's extension declarations themselves, not the extensions.
pub(super) fn declarations(found: &mut Findings, message: &MessageDescriptor) {
    let mut numbers = HashSet::new();
    let mut names = HashSet::new();
    for (at, range) in (0..).zip(&message.extension_range) {
        let options = options_of(range);
        let mut report = |what: String| found.add(&[part::EXTENSION_RANGE, at, 3], what);
        if options.verification == Some(1) && !options.declaration.is_empty() {
            report(
                "declared extensions are always verified; remove `verification = UNVERIFIED`"
                    .to_owned(),
            );
        }

        for declaration in options.declaration {
            let number = declaration.number;
            if !(range.start..range.end).contains(&number) {
                report(format!("the declared number {number} is outside this extension range"));
            }
            if !numbers.insert(number) {
                report(format!("the number {number} is declared twice"));
            }

            match (declaration.full_name, declaration.r#type) {
                (Some(name), Some(kind)) => {
                    let is_full = |name: &str| {
                        name.strip_prefix('.').is_some_and(|name| {
                            name.split('.').all(super::super::link::is_identifier)
                        })
                    };
                    if !is_full(&name) {
                        report(format!(
                            "the declaration of number {number} needs a full name that begins \
                             with a dot: `.{}`",
                            name.trim_start_matches('.')
                        ));
                    }

                    if !is_full(&kind) && FieldType::named(&kind).is_none() {
                        report(format!(
                            "the declaration of number {number} needs a scalar type, or a full \
                             name that begins with a dot"
                        ));
                    }

                    if !names.insert(name.clone()) {
                        report(format!("the name `{name}` is declared twice"));
                    }
                }
                (None, None) if declaration.reserved => {}
                _ => report(format!(
                    "the declaration of number {number} needs both `full_name` and `type`"
                )),
            }
        }
    }
}

pub(super) fn extension(
    found: &mut Findings,
    schema: &LinkedFiles,
    extendee: &Message,
    written: &FieldDescriptor,
    linked: &Field,
    syntax: Syntax,
) {
    if syntax == Syntax::Proto3 && Options::named(&extendee.full_name).is_none() {
        found.add(
            &[part::EXTENDEE],
            "proto3 has extensions for options only, such as \
            google.protobuf.FieldOptions; use proto2",
        );
    }

    if written.json_name.as_ref().is_some_and(|name| *name != default_json_name(&written.name)) {
        found.add(
            &[part::JSON_NAME],
            "an extension cannot have `json_name`; JSON uses its full name in brackets",
        );
    }

    if flag(&linked.options, fields::UNVERIFIED_LAZY) {
        found.add(&[part::OPTIONS], "an extension cannot have `unverified_lazy`");
    }
    if fields::is_message_set(extendee)
        && !(linked.label == Label::Optional && matches!(linked.kind, FieldType::Message(_)))
    {
        found.add(
            &[part::FIELD_TYPE],
            format!(
                "`{}` has `message_set_wire_format`, so its extensions must be optional messages",
                extendee.full_name
            ),
        );
    }
    declared(found, schema, extendee, linked);
}

/// Checks that an extension matches its declaration in the extended message.
fn declared(found: &mut Findings, schema: &LinkedFiles, extendee: &Message, extension: &Field) {
    let Ok(number) = i32::try_from(extension.number) else { return };
    let Some(range) =
        extendee.extension_ranges.iter().find(|range| (range.start..range.end).contains(&number))
    else {
        return;
    };

    let options = options_of(range);
    let Some(declaration) =
        options.declaration.iter().find(|declaration| declaration.number == number)
    else {
        if !options.declaration.is_empty() || options.verification == Some(0) {
            found.add(
                &[part::FIELD_NUMBER],
                format!(
                    "`{}` accepts only declared extensions, and does not declare the number \
                     {number}",
                    extendee.full_name
                ),
            );
        }
        return;
    };

    if declaration.reserved {
        return found.add(
            &[part::FIELD_NUMBER],
            format!("`{}` reserves the number {number}", extendee.full_name),
        );
    }

    let own_type = match extension.kind {
        FieldType::Message(index) | FieldType::Group(index) => {
            format!(".{}", schema.message(index).full_name)
        }
        FieldType::Enum(index) => format!(".{}", schema.enumeration(index).full_name),
        scalar => scalar.name().to_owned(),
    };
    let label = |repeated: bool| if repeated { "repeated " } else { "" };
    let own = (format!(".{}", extension.name), own_type, extension.label == Label::Repeated);
    let wanted = (
        declaration.full_name.clone().unwrap_or_default(),
        declaration.r#type.clone().unwrap_or_default(),
        declaration.repeated,
    );
    if own != wanted {
        let (name, kind, repeated) = wanted;
        found.add(
            &[part::NAME],
            format!(
                "`{}` declares its extension {number} as `{}{kind} {name}`",
                extendee.full_name,
                label(repeated)
            ),
        );
    }
}
