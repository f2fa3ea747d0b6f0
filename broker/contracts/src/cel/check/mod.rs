//! The type checker: checks a syntax tree against a contract's types, and lowers it to a `Program`.
//!
//! This file walks the tree. `names` resolves variables, fields and enum values, `operators` and
//! `calls` have the typing rules, and `suggestions` builds the "did you mean" errors.

mod calls;
mod names;
mod operators;
mod suggestions;

use std::collections::BTreeSet;

use bytes::Bytes;

pub(super) use self::calls::MACROS;
use super::{
    DEPTH_MAX,
    error::{Compiled, ExpressionError, diagnostic},
    evaluate::evaluate_constant,
    guards::{Lookup, unguarded},
    parser::{Form, Syntax, parse},
    program::{Constant, Node, Program},
    types::Type,
};
use crate::validator::tables::Tables;
use crate::values::{Evaluated, steps::Steps};

/// The steps charged for each byte of an expression. They also cover the memory of its program.
const BYTE_STEPS: usize = 100;

/// The purpose of an expression, which determines its variables and its result type.
#[derive(Debug, Clone)]
pub(crate) enum Purpose {
    /// The fields of the message with this index are variables. The result is a bool.
    Filter(u32),
    /// `this` is the value that the rule validates. The result is a bool or a string.
    Rule { this: Type, predefined: Option<Predefined> },
}

/// The variables `rules` and `rule` of a predefined rule.
#[derive(Debug, Clone)]
pub(crate) struct Predefined {
    /// The type of `rules`, such as `buf.validate.StringRules`.
    pub(crate) message: u32,
    pub(crate) bytes: Bytes,
    /// The field of `rules` that is `rule`.
    pub(crate) field: u32,
}

/// A successfully compiled expression.
pub(crate) struct Checked {
    pub(crate) program: Program,
    /// The paths of the fields that it reads.
    pub(crate) paths: Vec<String>,
    /// For a filter: one warning for each map key and list index that it reads without a guard.
    pub(crate) warnings: Vec<String>,
}

pub(crate) fn compile(
    tables: &Tables,
    text: &str,
    purpose: &Purpose,
    steps: &mut Steps,
) -> Result<Checked, ExpressionError> {
    let mut checker = Checker {
        tables,
        purpose,
        steps,
        locals: Vec::new(),
        memos: 0,
        uses_now: false,
        paths: BTreeSet::new(),
        lookups: Vec::new(),
    };
    let (syntax, root) = checker.root(text).map_err(|diagnostic| diagnostic.placed(text))?;
    let is_inner = |path: &str| {
        checker
            .paths
            .iter()
            .any(|other| other.strip_prefix(path).is_some_and(|rest| rest.starts_with('.')))
    };
    let paths = checker.paths.iter().filter(|path| !is_inner(path)).cloned().collect();
    let warnings =
        if checker.is_filter() { unguarded(&syntax, &checker.lookups) } else { Vec::new() };
    Ok(Checked {
        program: Program { root, memos: checker.memos, uses_now: checker.uses_now },
        paths,
        warnings,
    })
}

struct Checker<'c> {
    tables: &'c Tables,
    purpose: &'c Purpose,
    steps: &'c mut Steps,
    /// The variables of the enclosing loops, the outermost first.
    locals: Vec<Local>,
    memos: usize,
    uses_now: bool,
    paths: BTreeSet<String>,
    lookups: Vec<Lookup>,
}

struct Local {
    name: String,
    kind: Type,
    origin: Origin,
}

/// A type-checked subexpression.
struct Typed {
    node: Node,
    kind: Type,
    origin: Origin,
}

/// Where a value comes from.
#[derive(Clone, Default)]
struct Origin {
    /// The field path, without indices and keys. It is empty for the payload itself.
    path: Option<String>,
    /// Its field in the tables.
    field: Option<u32>,
    /// For a variable or one of its fields: how many enclosing loops it depends on.
    loops: Option<usize>,
}

impl Typed {
    fn new(node: Node, kind: Type) -> Typed {
        Typed { node, kind, origin: Origin::default() }
    }

    fn constant(constant: Constant) -> Typed {
        let kind = match constant {
            Constant::Null => Type::Null,
            Constant::Bool(_) => Type::Bool,
            Constant::Int(_) => Type::Int,
            Constant::Uint(_) => Type::Uint,
            Constant::Double(_) => Type::Double,
            Constant::String(_) => Type::String,
            Constant::Bytes(_) => Type::Bytes,
            Constant::Timestamp(_) => Type::Timestamp,
            Constant::Duration(_) => Type::Duration,
            Constant::Type(_) => Type::Meta,
            Constant::Message(index, _) => Type::Message(index),
        };
        Typed::new(Node::Constant(constant), kind)
    }

    fn is_constant(&self) -> bool {
        matches!(self.node, Node::Constant(_))
    }
}

impl Checker<'_> {
    fn root<'t>(&mut self, text: &'t str) -> Compiled<(Syntax<'t>, Node)> {
        self.charge(0, text.len().min(super::EXPRESSION_BYTES_MAX) * BYTE_STEPS)?;
        let syntax = parse(text)?;
        let typed = self.check(&syntax)?;
        let (fits, wanted) = match self.purpose {
            Purpose::Filter(_) => (typed.kind.fits(&Type::Bool), "a filter must be true or false"),
            Purpose::Rule { .. } => (
                typed.kind.fits(&Type::Bool) || typed.kind == Type::String,
                "a rule must evaluate to a bool or a string",
            ),
        };
        if fits {
            return Ok((syntax, typed.node));
        }
        Err(diagnostic(0, format!("{wanted}, but this has the type {}", self.name_of(&typed.kind)))
            .maybe_suggest(self.as_condition(&typed)))
    }

    fn check(&mut self, syntax: &Syntax<'_>) -> Compiled<Typed> {
        let at = syntax.at;
        let parts = syntax.parts.as_slice();
        match &syntax.form {
            Form::Literal(constant) => Ok(Typed::constant(constant.clone())),
            Form::Name(name) => self.name(at, name),
            Form::Select(name) => self.selection(syntax, name),
            Form::Index => self.index(at, &parts[0], &parts[1]),
            Form::Function(name) => self.function(at, name, parts),
            Form::Method(name) => self.method(at, name, parts),
            Form::List => self.list(at, parts, None),
            Form::Map => self.map(at, parts),
            Form::Not => {
                self.condition(&parts[0]).map(|node| Typed::new(Node::Not(node.into()), Type::Bool))
            }
            Form::Negate => self.negate(at, &parts[0]),
            Form::Operator(symbol) => self.operator(at, symbol, parts),
            Form::Conditional => self.conditional(at, parts),
        }
    }

    /// Checks a subexpression that must be a bool.
    fn condition(&mut self, syntax: &Syntax<'_>) -> Compiled<Node> {
        let typed = self.check(syntax)?;
        if typed.kind.fits(&Type::Bool) {
            return Ok(typed.node);
        }
        let message =
            format!("expected true or false, but this has the type {}", self.name_of(&typed.kind));
        Err(diagnostic(syntax.at, message).maybe_suggest(self.as_condition(&typed)))
    }

    /// Checks a list literal. `like` is the value that its elements are compared with.
    fn list(&mut self, at: usize, parts: &[Syntax<'_>], like: Option<&Typed>) -> Compiled<Typed> {
        let mut nodes = Vec::new();
        let mut element = None::<Type>;
        for part in parts {
            let typed = match like {
                Some(like) => self.compared_with(part, like)?,
                None => self.check(part)?,
            };
            element = Some(
                element.map_or_else(|| typed.kind.clone(), |element| element.joined(&typed.kind)),
            );
            nodes.push(typed.node);
        }

        Ok(Typed::new(
            Node::List(nodes),
            Type::List(element_type(at, element.unwrap_or(Type::Dyn))?.into()),
        ))
    }

    fn map(&mut self, at: usize, parts: &[Syntax<'_>]) -> Compiled<Typed> {
        let mut nodes = Vec::new();
        let mut kinds = [None::<Type>, None];
        for (position, part) in parts.iter().enumerate() {
            let typed = self.check(part)?;
            if position % 2 == 0
                && ![Type::Bool, Type::Int, Type::Uint, Type::String]
                    .iter()
                    .any(|key| typed.kind.fits(key))
            {
                return Err(diagnostic(
                    part.at,
                    format!("a key cannot have the type {}", self.name_of(&typed.kind)),
                ));
            }

            let kind = &mut kinds[position % 2];
            *kind = Some(
                kind.as_ref().map_or_else(|| typed.kind.clone(), |kind| kind.joined(&typed.kind)),
            );
            nodes.push(typed.node);
        }
        let [key, value] = kinds.map(|kind| kind.unwrap_or(Type::Dyn));
        Ok(Typed::new(Node::Map(nodes), Type::Map(key.into(), element_type(at, value)?.into())))
    }

    /// Constant folding: replaces a node with constant operands by its value, if that is a scalar.
    fn fold(&mut self, typed: &mut Typed) -> Evaluated<()> {
        if let Some(constant) = evaluate_constant(self.tables, &typed.node, self.steps)? {
            typed.node = Node::Constant(constant);
        }
        Ok(())
    }

    fn charge(&mut self, at: usize, steps: usize) -> Compiled<()> {
        self.steps
            .charge(steps)
            .map_err(|_| diagnostic(at, "the expression takes too many steps to compile"))
    }

    fn name_of(&self, kind: &Type) -> String {
        kind.name(self.tables)
    }

    fn is_filter(&self) -> bool {
        matches!(self.purpose, Purpose::Filter(_))
    }
}

/// Limits the nesting of list types. A chain of `map` calls can nest lists deeper than the
/// expression itself.
fn element_type(at: usize, element: Type) -> Compiled<Type> {
    if element.depth() < DEPTH_MAX {
        Ok(element)
    } else {
        Err(diagnostic(at, format!("lists and maps nest more than {DEPTH_MAX} levels deep")))
    }
}
