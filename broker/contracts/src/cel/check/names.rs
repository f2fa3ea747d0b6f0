//! Resolves names: the variables of loops, fields, `this`, `now`, types, and the values of enums.

use super::{Checker, Origin, Purpose, Typed};
use crate::cel::{
    error::{Compiled, diagnostic},
    guards::Lookup,
    parser::{Form, Syntax},
    program::{Constant, Node},
    types::Type,
};

const TYPE_NAMES: [&str; 12] = [
    "bool",
    "int",
    "uint",
    "double",
    "string",
    "bytes",
    "list",
    "map",
    "null_type",
    "type",
    "google.protobuf.Timestamp",
    "google.protobuf.Duration",
];

impl Checker<'_> {
    pub(super) fn name(&mut self, at: usize, name: &str) -> Compiled<Typed> {
        if let Some(index) = self.locals.iter().rposition(|local| local.name == name) {
            let local = &self.locals[index];
            let origin = Origin { loops: Some(index + 1), ..local.origin.clone() };
            return Ok(Typed { node: Node::Local(index), kind: local.kind.clone(), origin });
        }
        if let Some(field) = self.payload_field(at, name)? {
            return Ok(self.field(self.this(), field, false));
        }
        match (name, self.purpose) {
            ("this", _) => Ok(self.this()),
            ("now", _) => {
                self.uses_now = true;
                Ok(Typed::new(Node::Now, Type::Timestamp))
            }
            ("rules" | "rule", Purpose::Rule { predefined: Some(predefined), .. }) => {
                let mut rules = Typed::constant(Constant::Message(
                    predefined.message,
                    predefined.bytes.clone(),
                ));
                rules.origin.loops = Some(0);
                Ok(if name == "rule" { self.field(rules, predefined.field, false) } else { rules })
            }
            _ if TYPE_NAMES.contains(&name) => Ok(Typed::constant(Constant::Type(name.into()))),
            _ => Err(self.unknown_name(at, name)),
        }
    }

    pub(super) fn this(&self) -> Typed {
        let kind = match self.purpose {
            Purpose::Filter(message) => Type::Message(*message),
            Purpose::Rule { this, .. } => this.clone(),
        };
        Typed {
            node: Node::This,
            kind,
            origin: Origin { path: Some(String::new()), field: None, loops: Some(0) },
        }
    }

    /// The field of the payload that a name in a filter stands for.
    pub(super) fn payload_field(&mut self, at: usize, name: &str) -> Compiled<Option<u32>> {
        match self.purpose {
            Purpose::Filter(message) => self.field_named(at, *message, name),
            Purpose::Rule { .. } => Ok(None),
        }
    }

    fn field_named(&mut self, at: usize, message: u32, name: &str) -> Compiled<Option<u32>> {
        self.charge(at, self.tables.field_range(message).len() / 2)?;
        Ok(self.tables.field_named(message, name))
    }

    /// The dotted name `a.b.c`, unless its first part resolves to a variable or a field.
    pub(super) fn free_name(&mut self, syntax: &Syntax<'_>) -> Compiled<Option<String>> {
        let mut names = Vec::new();
        let mut root = syntax;
        while let Form::Select(name) = root.form {
            names.push(name);
            root = &root.parts[0];
        }

        let Form::Name(name) = root.form else { return Ok(None) };
        let is_rule = matches!(name, "rule" | "rules")
            && matches!(self.purpose, Purpose::Rule { predefined: Some(_), .. });
        let is_variable = is_rule
            || matches!(name, "this" | "now")
            || self.locals.iter().any(|local| local.name == name);
        if is_variable || self.payload_field(root.at, name)?.is_some() {
            return Ok(None);
        }

        names.push(name);
        names.reverse();
        Ok(Some(names.join(".")))
    }

    /// Checks `target.name`.
    pub(super) fn selection(&mut self, syntax: &Syntax<'_>, name: &str) -> Compiled<Typed> {
        if let Some(full_name) = self.free_name(syntax)?
            && let Some(constant) = self.qualified(syntax.at, &full_name)?
        {
            return Ok(constant);
        }
        let target = self.check(&syntax.parts[0])?;
        self.select(syntax.at, target, name, false)
    }

    /// Resolves a qualified name to a type or an enum value.
    fn qualified(&mut self, at: usize, full_name: &str) -> Compiled<Option<Typed>> {
        let tables = self.tables;
        self.charge(at, tables.messages.len() + tables.enums.len())?;
        let mut messages = (0..).zip(&tables.messages).map(|(index, _)| tables.message_name(index));
        if TYPE_NAMES.contains(&full_name) || messages.any(|name| name == full_name) {
            return Ok(Some(Typed::constant(Constant::Type(full_name.into()))));
        }

        let (scope, value) = full_name.rsplit_once('.').unwrap_or_default();
        let enums = || (0..).zip(&tables.declarations.enums);
        let exact = enums().find(|(_, each)| *each.full_name == *scope);
        let mut candidates = enums().filter(|(_, each)| is_called(&each.full_name, scope));
        match (exact, candidates.next(), candidates.next()) {
            (Some((index, _)), ..) | (None, Some((index, _)), None) => {
                self.enum_value(at, index, value).map(Some)
            }
            (None, Some((_, first)), Some((_, second))) => {
                let advice = format!(
                    "write `{}.{value}` or `{}.{value}`",
                    first.full_name, second.full_name
                );
                Err(diagnostic(at, format!("more than one enum is called `{scope}`"))
                    .suggest(advice))
            }
            (None, None, _) => Ok(None),
        }
    }

    pub(super) fn enum_value(&mut self, at: usize, index: u32, name: &str) -> Compiled<Typed> {
        let enumeration = &self.tables.declarations.enums[index as usize];
        self.charge(at, enumeration.name_bytes() / 4)?;
        match enumeration.values().find(|(known, _)| *known == name) {
            Some((_, number)) => {
                Ok(Typed::new(Node::Constant(Constant::Int(number.into())), Type::Enum(index)))
            }
            None => Err(self.unknown_enum_value(at, index, name)),
        }
    }

    /// Selects the member `name` of a message or a map. With `tests`, it builds the presence test
    /// of `has()` instead.
    pub(super) fn select(
        &mut self,
        at: usize,
        target: Typed,
        name: &str,
        tests: bool,
    ) -> Compiled<Typed> {
        let kind = match &target.kind {
            Type::Message(message) => {
                return match self.field_named(at, *message, name)? {
                    Some(field) => Ok(self.field(target, field, tests)),
                    None => Err(self.unknown_field(at, *message, name)),
                };
            }
            Type::Map(key, value) if key.fits(&Type::String) => Type::clone(value),
            Type::Dyn => Type::Dyn,
            _ => return Err(self.no_fields(at, &target, name)),
        };
        self.lookups.extend((!tests).then_some(Lookup { at, is_list: false }));
        let of = target.node.into();
        let key = Node::Constant(Constant::String(name.into())).into();
        Ok(match tests {
            true => Typed::new(Node::HasMember(of, key), Type::Bool),
            false => Typed {
                node: Node::Member(of, key),
                kind,
                origin: Origin { loops: None, ..target.origin },
            },
        })
    }

    pub(super) fn field(&mut self, target: Typed, field: u32, tests: bool) -> Typed {
        let name = self.tables.field_name(self.tables.field(field));
        let is_constant = target.is_constant();
        let path = target.origin.path.map(|outer| {
            if outer.is_empty() { name.to_owned() } else { format!("{outer}.{name}") }
        });
        self.paths.extend(path.clone());
        let loops = target.origin.loops;
        let mut typed = match tests {
            true => Typed::new(Node::HasField(target.node.into(), field), Type::Bool),
            false => {
                let origin = Origin { path, field: Some(field), loops };
                Typed {
                    node: Node::Field(target.node.into(), field),
                    kind: Type::of_field(self.tables, field),
                    origin,
                }
            }
        };
        if is_constant && self.fold(&mut typed).is_ok() && typed.is_constant() {
            return typed;
        }

        if let Some(loops) = loops.filter(|loops| *loops < self.locals.len()) {
            typed.node = Node::Memoized { memo: self.memos, loops, node: typed.node.into() };
            self.memos += 1;
        }
        typed
    }
}

/// Whether `name` is `full_name`, or a suffix of it that starts after a dot.
pub(super) fn is_called(full_name: &str, name: &str) -> bool {
    full_name.strip_suffix(name).is_some_and(|scope| scope.is_empty() || scope.ends_with('.'))
}
