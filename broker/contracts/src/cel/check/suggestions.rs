//! Type errors with "did you mean" suggestions.

use super::{Checker, Purpose, Typed, calls::MACROS};
use crate::canonical::default_json_name;
use crate::cel::{
    error::{Diagnostic, diagnostic},
    program::{Constant, Node},
    signatures::{SIGNATURES, Signature, Style},
    types::Type,
};
use crate::descriptors::find::distance;

/// The maximum number of names to compare with a misspelt one, and to list in an error.
const COMPARED_MAX: usize = 1_000;
const LISTED_MAX: usize = 12;

/// Function names from other languages, each with its CEL equivalent.
const FOREIGN: [(&str, &str); 12] = [
    ("len", "size"),
    ("length", "size"),
    ("count", "size"),
    ("any", "exists"),
    ("some", "exists"),
    ("every", "all"),
    ("includes", "contains"),
    ("lower", "lowerAscii"),
    ("toLowerCase", "lowerAscii"),
    ("upper", "upperAscii"),
    ("toUpperCase", "upperAscii"),
    ("match", "matches"),
];

impl Checker<'_> {
    pub(super) fn unknown_name(&mut self, at: usize, name: &str) -> Box<Diagnostic> {
        let keyword = match name {
            "True" | "TRUE" => Some("true"),
            "False" | "FALSE" => Some("false"),
            "None" | "NULL" | "nil" => Some("null"),
            _ => None,
        };
        let local = closest(name, self.locals.iter().map(|local| local.name.as_str()));
        let meant = keyword.or(local).map(|meant| format!("did you mean `{meant}`?"));
        match self.purpose {
            Purpose::Filter(message) if meant.is_none() => self.unknown_field(at, *message, name),
            Purpose::Rule { this: Type::Message(message), .. }
                if self.tables.field_named(*message, name).is_some() =>
            {
                diagnostic(at, format!("there is no variable `{name}`"))
                    .suggest(format!("did you mean `this.{name}`?"))
            }
            _ => diagnostic(at, format!("there is no variable `{name}`"))
                .suggest(meant.unwrap_or_else(|| "the value is called `this`".to_owned())),
        }
    }

    pub(super) fn unknown_field(&mut self, at: usize, message: u32, name: &str) -> Box<Diagnostic> {
        let tables = self.tables;
        let name_of = |field: u32| tables.field_name(tables.field(field));
        let fields = || tables.field_range(message).take(COMPARED_MAX);
        let in_json = fields().find(|field| {
            tables.declarations.chosen_json_name(*field) == Some(name)
                || default_json_name(name_of(*field)) == name
        });
        let holds_it = |field: &u32| self.has_inner_field(*field, name);
        let advice = if let Some(field) = in_json {
            format!(
                "did you mean `{}`? An expression uses the names of the .proto file, not those of \
                 JSON",
                name_of(field)
            )
        } else if let Some(outer) = fields().find(holds_it) {
            format!("did you mean `{}.{name}`?", name_of(outer))
        } else if let Some(field) = closest(name, fields().map(name_of)) {
            format!("did you mean `{field}`?")
        } else {
            format!("its fields are {}", listed(fields().map(name_of)))
        };
        self.charge_search(name, fields().len());
        diagnostic(at, format!("{} has no field `{name}`", tables.message_name(message)))
            .suggest(advice)
    }

    /// Returns whether `field` is a single message that has a field called `name`.
    fn has_inner_field(&self, field: u32, name: &str) -> bool {
        let tables = self.tables;
        let field = tables.field(field);
        field.is_message()
            && !field.is_repeated()
            && tables
                .field_range(field.target)
                .take(100)
                .any(|inner| tables.field_name(tables.field(inner)) == name)
    }

    pub(super) fn unknown_enum_value(
        &mut self,
        at: usize,
        index: u32,
        name: &str,
    ) -> Box<Diagnostic> {
        let enumeration = &self.tables.declarations.enums[index as usize];
        let names = || enumeration.values().map(|(name, _)| name).take(COMPARED_MAX);
        let without_prefix = format!("_{}", name.to_ascii_uppercase());
        let advice = match names()
            .find(|known| known.ends_with(&without_prefix))
            .or_else(|| closest(name, names()))
        {
            Some(meant) => format!("did you mean `\"{meant}\"`?"),
            None => format!("its values are {}", listed(names())),
        };
        self.charge_search(name, names().count());
        diagnostic(at, format!("the enum {} has no value `{name}`", enumeration.full_name))
            .suggest(advice)
    }

    /// Charges steps for the search, because a contract can have many invalid rules. If they run
    /// out, the next charge fails.
    fn charge_search(&mut self, name: &str, candidates: usize) {
        self.steps.charge(candidates * (100 + name.len().min(128).pow(2))).unwrap_or_default();
    }

    /// The error for an unknown identifier that is compared with a string. The quotes are probably
    /// missing.
    pub(super) fn unquoted(&mut self, at: usize, name: &str) -> Box<Diagnostic> {
        let tables = self.tables;
        let is_misspelt = match self.purpose {
            Purpose::Filter(message) => closest(
                name,
                tables.field_range(*message).map(|field| tables.field_name(tables.field(field))),
            )
            .is_some(),
            Purpose::Rule { .. } => false,
        };
        let error = self.unknown_name(at, name);
        if is_misspelt {
            error
        } else {
            error.suggest(format!("if you mean the text, write `\"{name}\"`"))
        }
    }

    pub(super) fn unknown_function(&self, at: usize, name: &str) -> Box<Diagnostic> {
        let known = SIGNATURES
            .iter()
            .map(|signature| signature.name)
            .chain(MACROS)
            .chain(["has", "getField"]);
        let advice = match FOREIGN
            .iter()
            .find(|(foreign, _)| *foreign == name)
            .map(|(_, ours)| *ours)
            .or_else(|| closest(name, known))
        {
            _ if name == "now" => Some("write `now` without parentheses".to_owned()),
            _ if name.eq_ignore_ascii_case("not") => {
                Some("write `!`, as in `!(a == b)`".to_owned())
            }
            Some(meant) if MACROS.contains(&meant) => {
                Some(format!("write `list.{meant}(x, condition)`"))
            }
            Some(meant @ ("has" | "getField")) if meant == name => {
                Some(format!("write `{meant}(...)` without a value before it"))
            }
            meant => meant.map(|meant| format!("did you mean `{meant}`?")),
        };
        diagnostic(at, format!("there is no function `{name}`")).maybe_suggest(advice)
    }

    pub(super) fn wrong_call(
        &self,
        at: usize,
        signature: &Signature,
        style: Style,
        operands: &[Typed],
    ) -> Box<Diagnostic> {
        let kinds: Vec<String> =
            operands.iter().take(LISTED_MAX).map(|operand| self.name_of(&operand.kind)).collect();
        let written = match style {
            Style::Method => format!("{}.{}({})", kinds[0], signature.name, kinds[1..].join(", ")),
            Style::Function | Style::Both => format!("{}({})", signature.name, kinds.join(", ")),
        };
        let advice = match operands.first().map(|operand| &operand.kind) {
            Some(Type::List(_) | Type::Map(..)) if signature.name == "contains" => {
                "write `element in list`".to_owned()
            }
            _ => format!("write {}", signature.usage()),
        };
        diagnostic(at, format!("there is no function `{written}`")).suggest(advice)
    }

    pub(super) fn no_fields(&self, at: usize, target: &Typed, name: &str) -> Box<Diagnostic> {
        let shown = self.shown(target);
        let advice = match (&target.kind, name) {
            (Type::List(_) | Type::String | Type::Bytes, "length" | "size" | "len" | "count") => {
                Some(format!("write `{shown}.size()`"))
            }
            (Type::List(_), _) => {
                Some(format!("write `{shown}.exists(x, x.{name} == ...)` or `{shown}[0].{name}`"))
            }
            (Type::Timestamp, _) => Some(format!(
                "compare it with a time, as in `{shown} > timestamp(\"2026-01-31T12:00:00Z\")`"
            )),
            (Type::Duration, _) => {
                Some(format!("compare it with a duration, as in `{shown} > duration(\"90s\")`"))
            }
            (_, "value") => {
                Some("wrapper types are unwrapped automatically, so leave out `.value`".to_owned())
            }
            _ => None,
        };
        diagnostic(
            at,
            format!("a value of the type {} has no field `{name}`", self.name_of(&target.kind)),
        )
        .maybe_suggest(advice)
    }

    pub(super) fn incomparable(&self, at: usize, value: &Typed, other: &Typed) -> Box<Diagnostic> {
        let shown = self.shown(value);
        let constant =
            if let Node::Constant(constant) = &other.node { Some(constant) } else { None };
        let advice = match (&value.kind, constant) {
            (_, Some(Constant::Null)) => {
                Some(format!("a field is never null; write `has({shown})` or `!has({shown})`"))
            }
            (kind, Some(Constant::String(text)))
                if kind.is_number() && text.parse::<f64>().is_ok() =>
            {
                Some(format!("write `{text}` without quotes"))
            }
            (Type::Bool, Some(_)) => Some("write `true` or `false` without quotes".to_owned()),
            (Type::String, Some(Constant::Int(number))) => {
                Some(format!("write `\"{number}\"` with quotes"))
            }
            (Type::Bytes, Some(Constant::String(text))) => Some(format!("write `b\"{text}\"`")),
            (Type::Timestamp, _) => {
                Some("write a time, as in `timestamp(\"2026-01-31T12:00:00Z\")`".to_owned())
            }
            (Type::Duration, _) => Some("write a duration, as in `duration(\"90s\")`".to_owned()),
            (Type::List(_), _) => {
                Some(format!("write `element in {shown}`, or `{shown}.size()` for its length"))
            }
            (Type::Message(_), _) => Some("compare one of its fields".to_owned()),
            (kind, _) if kind.is_number() && other.kind == Type::String => {
                Some("write a number".to_owned())
            }
            (kind, _) => conversion(kind, &other.kind),
        };
        let subject = match value.origin.path {
            Some(_) => format!("`{shown}` has the type {}, and", self.name_of(&value.kind)),
            None => format!("a value of the type {}", self.name_of(&value.kind)),
        };
        diagnostic(at, format!("{subject} cannot be compared with {}", self.name_of(&other.kind)))
            .maybe_suggest(advice)
    }

    /// Suggests how to turn a value that is not a bool into a condition.
    pub(super) fn as_condition(&self, typed: &Typed) -> Option<String> {
        let shown = self.shown(typed);
        match typed.kind {
            _ if typed.is_constant() => {
                Some("compare a field with it, as in `field == value`".to_owned())
            }
            Type::String => Some(format!("compare it, as in `{shown} != \"\"`")),
            Type::Int | Type::Uint | Type::Double | Type::Enum(_) => {
                Some(format!("compare it, as in `{shown} != 0`"))
            }
            Type::List(_) | Type::Map(..) | Type::Bytes => {
                Some(format!("compare its size, as in `{shown}.size() > 0`"))
            }
            Type::Message(_) | Type::Timestamp | Type::Duration => {
                Some(format!("write `has({shown})` to test whether it is set"))
            }
            _ => None,
        }
    }

    /// The path of a value as the expression spells it.
    fn shown(&self, typed: &Typed) -> String {
        match typed.origin.path.as_deref() {
            None => "value".to_owned(),
            Some("") => "this".to_owned(),
            Some(path) if self.is_filter() => path.to_owned(),
            Some(path) => format!("this.{path}"),
        }
    }
}

pub(super) fn no_timestamp(at: usize) -> Box<Diagnostic> {
    diagnostic(at, "this is not a timestamp")
        .suggest("write the date, the time and the zone, as in `\"2026-01-31T12:00:00Z\"`")
}

pub(super) fn no_duration(at: usize) -> Box<Diagnostic> {
    diagnostic(at, "this is not a duration")
        .suggest("write it as in `\"90s\"` or `\"1h30m\"`; the units are h, m, s, ms, us and ns")
}

/// Suggests a conversion that gives both operands the same type.
pub(super) fn conversion(left: &Type, right: &Type) -> Option<String> {
    let advice = match (left.plain(), right.plain()) {
        (left, right) if left == right => return None,
        (Type::Timestamp | Type::Duration, _) => "write a duration, as in `duration(\"90s\")`",
        (Type::Double, other) | (other, Type::Double) if other.is_number() => {
            "convert the whole number with `double(...)`"
        }
        (Type::Int, Type::Uint) | (Type::Uint, Type::Int) => "convert the uint with `int(...)`",
        (Type::String, other) | (other, Type::String) if other.is_number() => {
            "convert one side with `string(...)` or `int(...)`"
        }
        _ => return None,
    };
    Some(advice.to_owned())
}

/// The candidate that `name` is most likely a misspelling of.
fn closest<'n>(name: &str, candidates: impl Iterator<Item = &'n str>) -> Option<&'n str> {
    let plain = |name: &str| {
        name.chars().take(128).filter(|c| *c != '_').collect::<String>().to_ascii_lowercase()
    };
    let wanted = plain(name);
    let distance_max = (wanted.len() + 1) / 3;
    let near = candidates.take(COMPARED_MAX).map(|candidate| (plain(candidate), candidate));
    let near = near.filter(|(candidate, _)| candidate.len().abs_diff(wanted.len()) <= distance_max);
    let (distance, meant) = near
        .map(|(plain, candidate)| (distance(&wanted, &plain), candidate))
        .min_by_key(|(distance, _)| *distance)?;
    (distance <= distance_max.min(4)).then_some(meant)
}

fn listed<'n>(names: impl Iterator<Item = &'n str>) -> String {
    let mut names: Vec<&str> = names.take(LISTED_MAX + 1).collect();
    if let Some(last) = names.get_mut(LISTED_MAX) {
        *last = "...";
    }
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}
