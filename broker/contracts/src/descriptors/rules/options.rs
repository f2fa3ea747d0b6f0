//! Checks the targets of options, and that features are used only with editions.

use std::collections::HashMap;

use super::breach::Findings;
use crate::descriptors::schema::{LinkedFiles, SymbolKind};
use crate::editions::{Options, Syntax};
use crate::raw_fields::{RawFields, RawValue};

/// `targets` of a field of an options message.
const TARGETS: u32 = 19;

/// The custom options that restrict their targets, keyed by target type and field number.
pub(super) struct Targets(HashMap<(u32, u32), Target>);

struct Target {
    name: String,
    /// Numbers of `google.protobuf.FieldOptions.OptionTargetType`.
    allowed: Vec<u64>,
}

const KINDS: [Options; 9] = [
    Options::File,
    Options::ExtensionRange,
    Options::Message,
    Options::Field,
    Options::Oneof,
    Options::Enum,
    Options::EnumValue,
    Options::Service,
    Options::Method,
];

/// The `OptionTargetType` number of this kind of options.
pub(super) fn number(of: Options) -> u32 {
    (1..).zip(KINDS).find(|(_, kind)| *kind == of).map_or(0, |(number, _)| number)
}

impl Targets {
    pub(super) fn new(schema: &LinkedFiles) -> Targets {
        let mut targets = HashMap::new();
        for kind in KINDS {
            let Some(SymbolKind::Message(index)) =
                schema.symbols.get(kind.full_name()).map(|symbol| symbol.kind)
            else {
                continue;
            };
            for option in &schema.message(index).extensions {
                let allowed: Vec<u64> = RawFields::new(&option.options)
                    .filter_map(|field| match field.value {
                        RawValue::Varint(target) if field.number == TARGETS => Some(target),
                        _ => None,
                    })
                    .collect();
                if !allowed.is_empty() {
                    targets.insert(
                        (number(kind), option.number),
                        Target { name: option.name.clone(), allowed },
                    );
                }
            }
        }
        Targets(targets)
    }
}

/// `place` is the path of the options, relative to the element that has them.
pub(super) fn check(
    found: &mut Findings,
    place: &[i32],
    of: Options,
    options: &[u8],
    targets: &Targets,
    syntax: Syntax,
) {
    for field in RawFields::new(options) {
        if field.number == of.features() && !syntax.is_edition() {
            found.add(
                place,
                format!("features need an edition, and this file is written in {}", syntax.name()),
            );
        }
        if let Some(target) = targets.0.get(&(number(of), field.number))
            && !target.allowed.contains(&u64::from(number(of)))
        {
            found.add(
                place,
                format!("the `targets` of the option `{}` do not allow it here", target.name),
            );
        }
    }
}
