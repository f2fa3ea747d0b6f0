//! Type-checks calls of functions and macros.

use super::{
    Checker, Local, Origin, Typed, element_type,
    suggestions::{no_duration, no_timestamp},
};
use crate::cel::{
    error::{Compiled, diagnostic},
    parser::{Form, Syntax},
    program::{Constant, Loop, LoopKind, Node},
    signatures::{Conversion, Function, SIGNATURES, Style},
    time::is_zone,
    types::Type,
};
use crate::pattern::Pattern;

pub(in crate::cel) const MACROS: [&str; 5] = ["all", "exists", "exists_one", "filter", "map"];

impl Checker<'_> {
    pub(super) fn function(
        &mut self,
        at: usize,
        name: &str,
        parts: &[Syntax<'_>],
    ) -> Compiled<Typed> {
        match (name, parts) {
            ("has", [operand]) => self.has(operand),
            ("has", _) => Err(diagnostic(at, "`has` takes one field").suggest("write `has(a.b)`")),
            ("getField", [target, name]) => self.get_field(at, target, name),
            ("getField", _) => Err(diagnostic(at, "`getField` takes a message and a name")
                .suggest("write `getField(message, \"name\")`")),
            _ => self.call(at, name, Style::Function, parts),
        }
    }

    pub(super) fn method(
        &mut self,
        at: usize,
        name: &str,
        parts: &[Syntax<'_>],
    ) -> Compiled<Typed> {
        match name {
            _ if MACROS.contains(&name) => self.each(at, name, parts),
            "quote" if parts[0].form == Form::Name("strings") => {
                self.call(at, "strings.quote", Style::Function, &parts[1..])
            }
            _ => self.call(at, name, Style::Method, parts),
        }
    }

    fn has(&mut self, operand: &Syntax<'_>) -> Compiled<Typed> {
        let (target, name) = match operand.form {
            Form::Select(name) => (self.check(&operand.parts[0])?, name),
            Form::Name(name)
                if self.is_filter() && self.locals.iter().all(|local| local.name != name) =>
            {
                (self.this(), name)
            }
            _ => {
                return Err(diagnostic(operand.at, "`has` takes a field")
                    .suggest("write `has(a.b)`, or `\"key\" in map`"));
            }
        };
        self.select(operand.at, target, name, true)
    }

    fn get_field(&mut self, at: usize, target: &Syntax<'_>, name: &Syntax<'_>) -> Compiled<Typed> {
        let target = self.check(target)?;
        let name = self.check(name)?;
        match &name.node {
            Node::Constant(Constant::String(name)) => self.select(at, target, name, false),
            _ if name.kind.fits(&Type::String)
                && matches!(target.kind, Type::Message(_) | Type::Dyn) =>
            {
                Ok(Typed::new(Node::Member(target.node.into(), name.node.into()), Type::Dyn))
            }
            _ => Err(diagnostic(at, "`getField` takes a message and a name")),
        }
    }

    fn call(
        &mut self,
        at: usize,
        name: &str,
        style: Style,
        parts: &[Syntax<'_>],
    ) -> Compiled<Typed> {
        let Some(signature) = SIGNATURES.iter().find(|signature| signature.name == name) else {
            return Err(self.unknown_function(at, name));
        };
        let mut operands = Vec::new();
        for part in parts {
            operands.push(self.check(part)?);
        }

        let kinds: Vec<&Type> = operands.iter().map(|operand| &operand.kind).collect();
        if ![style, Style::Both].contains(&signature.style) || !signature.takes(&kinds) {
            return Err(self.wrong_call(at, signature, style, &operands));
        }
        self.called(
            at,
            signature.function,
            signature.result(),
            operands,
            parts.last().map_or(at, |last| last.at),
        )
    }

    /// Builds the node of a call, and rejects constant arguments that are never valid. `last_at` is
    /// the offset of the last argument.
    fn called(
        &mut self,
        at: usize,
        function: Function,
        kind: Type,
        mut operands: Vec<Typed>,
        last_at: usize,
    ) -> Compiled<Typed> {
        let is_constant = operands.iter().all(Typed::is_constant);
        match (function, operands.get(1).map(|operand| &operand.node)) {
            (Function::Matches, Some(Node::Constant(Constant::String(text)))) => {
                let pattern = Pattern::compile(text, self.steps).map_err(|why| {
                    diagnostic(last_at, format!("the pattern is not valid: {why}"))
                })?;
                return Ok(Typed::new(
                    Node::Matches(operands.swap_remove(0).node.into(), pattern.into()),
                    kind,
                ));
            }
            (Function::Get(_), Some(Node::Constant(Constant::String(zone)))) if !is_zone(zone) => {
                return Err(diagnostic(last_at, "this time zone does not exist")
                    .suggest("write a name such as \"Europe/Berlin\", or \"+02:00\""));
            }
            _ => {}
        }

        let typed = Typed::new(
            Node::Call(function, operands.into_iter().map(|operand| operand.node).collect()),
            kind,
        );
        let typed = self.folded(at, typed, is_constant)?;
        match function {
            Function::Convert(Conversion::Timestamp) if is_constant && !typed.is_constant() => {
                Err(no_timestamp(last_at))
            }
            Function::Convert(Conversion::Duration) if is_constant && !typed.is_constant() => {
                Err(no_duration(last_at))
            }
            _ => Ok(typed),
        }
    }

    /// Checks a comprehension macro: `range.name(variable, ...)`.
    fn each(&mut self, at: usize, name: &str, parts: &[Syntax<'_>]) -> Compiled<Typed> {
        let (variable, condition, result) = match (name, &parts[1..]) {
            ("map", [variable, result]) => (&variable.form, None, Some(result)),
            ("map", [variable, condition, result]) => {
                (&variable.form, Some(condition), Some(result))
            }
            (_, [variable, condition]) => (&variable.form, Some(condition), None),
            _ => (&Form::List, None, None),
        };
        let Form::Name(variable) = *variable else {
            return Err(diagnostic(at, format!("`{name}` takes a variable and an expression"))
                .suggest(format!("write `list.{name}(x, x > 0)`")));
        };

        let range = self.check(&parts[0])?;
        let element = match &range.kind {
            Type::List(element) | Type::Map(element, _) => Type::clone(element),
            Type::Dyn => Type::Dyn,
            other => {
                return Err(diagnostic(
                    at,
                    format!(
                        "`{name}` needs a list or a map, but this has the type {}",
                        self.name_of(other)
                    ),
                ));
            }
        };
        let local = self.locals.len();
        self.locals.push(Local {
            name: variable.to_owned(),
            kind: element.clone(),
            origin: range.origin.clone(),
        });
        let condition = condition
            .map_or(Ok(Node::Constant(Constant::Bool(true))), |condition| {
                self.condition(condition)
            })?;
        let result = result.map(|result| self.check(result)).transpose()?;
        self.locals.pop();
        let (kind, of, origin) = match (name, result) {
            ("all", _) => (LoopKind::All, Type::Bool, Origin::default()),
            ("exists", _) => (LoopKind::Exists, Type::Bool, Origin::default()),
            ("exists_one", _) => (LoopKind::ExistsOne, Type::Bool, Origin::default()),
            (_, Some(result)) => (
                LoopKind::Collect(result.node),
                Type::List(element_type(at, result.kind)?.into()),
                result.origin,
            ),
            (_, None) => {
                (LoopKind::Collect(Node::Local(local)), Type::List(element.into()), range.origin)
            }
        };
        Ok(Typed {
            node: Node::Loop(Loop { kind, range: range.node, condition }.into()),
            kind: of,
            origin: Origin { loops: None, ..origin },
        })
    }
}
