//! Formats a syntax tree in a normal form: no comments, single spaces, and minimal parentheses.

use std::fmt::{self, Display, Formatter};

use super::{
    parser::{Form, PRECEDENCE, Syntax, parse},
    program::Constant,
    strings::quoted,
};

/// The precedence of unary operators, and that of names, calls and indexing.
const SIGN: usize = PRECEDENCE.len() + 1;
const TIGHTEST: usize = SIGN + 1;

/// The normal form of an expression. Text that does not parse is returned unchanged.
pub(crate) fn normalized(text: &str) -> String {
    parse(text).map_or_else(|_| text.to_owned(), |syntax| syntax.to_string())
}

/// An operand that is printed in parentheses if its precedence is below the number.
pub(super) struct Operand<'s, 't>(&'s Syntax<'t>, usize);

impl<'t> Syntax<'t> {
    /// This subexpression as an operand of `symbol`, in parentheses if needed.
    pub(super) fn beside(&self, symbol: &str) -> Operand<'_, 't> {
        Operand(self, precedence(symbol) + 1)
    }

    fn precedence(&self) -> usize {
        match self.form {
            Form::Conditional => 0,
            Form::Operator(symbol) => precedence(symbol),
            Form::Not | Form::Negate => SIGN,
            _ => TIGHTEST,
        }
    }
}

fn precedence(symbol: &str) -> usize {
    PRECEDENCE.iter().position(|level| level.contains(&symbol)).map_or(0, |level| level + 1)
}

impl Display for Operand<'_, '_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.0.precedence() < self.1 { write!(f, "({})", self.0) } else { self.0.fmt(f) }
    }
}

impl Display for Syntax<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let parts = self.parts.as_slice();
        let target = || Operand(&parts[0], TIGHTEST);
        let listed = |parts: &[Syntax<'_>]| {
            parts.iter().map(Syntax::to_string).collect::<Vec<_>>().join(", ")
        };
        match &self.form {
            Form::Literal(constant) => f.write_str(&literal(constant)),
            Form::Name(name) => f.write_str(&spelled(name)),
            Form::Select(name) => write!(f, "{}.{}", target(), spelled(name)),
            Form::Index => write!(f, "{}[{}]", target(), parts[1]),
            Form::Function(name) => write!(f, "{name}({})", listed(parts)),
            Form::Method(name) => write!(f, "{}.{name}({})", target(), listed(&parts[1..])),
            Form::List => write!(f, "[{}]", listed(parts)),
            Form::Map => {
                write!(
                    f,
                    "{{{}}}",
                    parts
                        .chunks(2)
                        .map(|entry| format!("{}: {}", entry[0], entry[1]))
                        .collect::<Vec<_>>()
                        .join(", ")
                )
            }
            Form::Not => write!(f, "!{}", Operand(&parts[0], SIGN)),
            Form::Negate => write!(f, "-{}", Operand(&parts[0], SIGN)),
            Form::Operator(symbol) => {
                Operand(&parts[0], precedence(symbol)).fmt(f)?;
                parts[1..]
                    .iter()
                    .try_for_each(|part| write!(f, " {symbol} {}", part.beside(symbol)))
            }
            Form::Conditional => {
                write!(f, "{} ? {} : {}", Operand(&parts[0], 1), Operand(&parts[1], 1), parts[2])
            }
        }
    }
}

fn spelled(name: &str) -> String {
    let is_word = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if is_word && !["true", "false", "null", "in"].contains(&name) {
        name.to_owned()
    } else {
        format!("`{name}`")
    }
}

fn literal(constant: &Constant) -> String {
    match constant {
        Constant::Bool(value) => value.to_string(),
        Constant::Int(number) => number.to_string(),
        Constant::Uint(number) => format!("{number}u"),
        Constant::Double(number) => format!("{number:?}"),
        Constant::String(text) => quoted(text),
        Constant::Bytes(bytes) => format!("b\"{}\"", bytes.escape_ascii()),
        // The other constants have no literal.
        _ => "null".to_owned(),
    }
}
