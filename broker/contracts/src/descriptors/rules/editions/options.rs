//! Checks options and features against their declared targets and supported editions.

use super::super::{breach::Findings, options::number};
use crate::descriptors::edition_files::{DEPTH_MAX, EditionFiles, Support};
use crate::descriptors::schema::FieldType;
use crate::editions::{Feature, Options, Syntax};
use crate::raw_fields::{RawFields, RawValue};

/// The targets of options, in the order of `OptionTargetType`, starting at 1.
const TARGETS: [&str; 9] = [
    "a file",
    "a range of extensions",
    "a message",
    "a field",
    "a oneof",
    "an enum",
    "a value of an enum",
    "a service",
    "a method",
];

/// The current path of `found` must be that of the options.
pub(super) fn check(
    found: &mut Findings,
    files: &EditionFiles,
    of: Options,
    options: &[u8],
    syntax: Syntax,
) {
    if let Some(message) = files.schema.find_message(of.full_name()) {
        Check { found, files, target: number(of), syntax }.message(message, options, DEPTH_MAX);
    }
}

struct Check<'a> {
    found: &'a mut Findings,
    files: &'a EditionFiles,
    /// The `OptionTargetType` of what the options are set on.
    target: u32,
    syntax: Syntax,
}

impl Check<'_> {
    fn message(&mut self, message: u32, bytes: &[u8], depth: u32) {
        let files = self.files;
        let is_feature_set =
            files.schema.message(message).full_name == "google.protobuf.FeatureSet";
        for field in RawFields::new(bytes) {
            let Some(declared) = files.declared(message, field.number) else { continue };
            let name = &declared.name;
            self.found.enter(&[field.number.cast_signed()]);
            if declared.targets != 0 && declared.targets & 1 << self.target == 0 {
                let allowed = (1..)
                    .zip(TARGETS)
                    .filter(|(target, _): &(u32, _)| declared.targets & 1 << target != 0);
                let allowed: Vec<&str> = allowed.map(|(_, name)| name).collect();
                let here = TARGETS[self.target as usize - 1];
                self.found.add(
                    &[],
                    format!("`{name}` cannot be set on {here}; set it on {}", allowed.join(" or ")),
                );
            }

            self.support(declared.support, || format!("`{name}`"));
            match (declared.kind, field.value) {
                (
                    FieldType::Message(inner) | FieldType::Group(inner),
                    RawValue::Bytes(content) | RawValue::Group(content),
                ) if depth > 0 => {
                    self.message(inner, content, depth - 1);
                }
                (FieldType::Enum(enumeration), RawValue::Varint(value)) => {
                    self.support(files.support_of_value(enumeration, value), || {
                        format!("this value of `{name}`")
                    });
                    if is_feature_set
                        && Feature::of(field.number)
                            .is_some_and(|feature| value == 0 || feature.value(value).is_none())
                    {
                        self.found.add(
                            &[],
                            format!(
                                "`{name}` cannot be unknown; give it another value, or remove it"
                            ),
                        );
                    }
                }
                _ => {}
            }
            self.found.leave(1);
        }
    }

    fn support(&mut self, support: Support, what: impl Fn() -> String) {
        let edition = u64::from(self.syntax.edition().unsigned_abs());
        let name = self.syntax.name();
        if support.introduced.is_some_and(|introduced| edition < introduced) {
            self.found.add(
                &[],
                format!(
                    "{} needs a later edition than {name}; remove it, or change the edition",
                    what()
                ),
            );
        } else if support.removed.is_some_and(|removed| edition >= removed) {
            self.found.add(&[], format!("{} does not exist any more in {name}; remove it", what()));
        }
    }
}
