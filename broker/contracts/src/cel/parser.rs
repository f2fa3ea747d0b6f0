//! Parses tokens into a syntax tree of at most `DEPTH_MAX` levels. It resolves no names and no
//! types.

use super::{
    DEPTH_MAX, EXPRESSION_BYTES_MAX,
    error::{Compiled, Diagnostic, diagnostic},
    lexer::{Token, tokens},
    program::Constant,
};

#[derive(Debug)]
pub(super) struct Syntax<'t> {
    /// The offset of its operator or name.
    pub(super) at: usize,
    pub(super) form: Form<'t>,
    /// The operands. A method's receiver comes first, and a map's keys and values alternate.
    pub(super) parts: Vec<Syntax<'t>>,
    depth: u32,
}

#[derive(Debug, PartialEq)]
pub(super) enum Form<'t> {
    Literal(Constant),
    Name(&'t str),
    Select(&'t str),
    Index,
    Function(&'t str),
    Method(&'t str),
    List,
    Map,
    Not,
    Negate,
    /// `&&` and `||` have any number of operands, so a long chain of them is not deep.
    Operator(&'static str),
    Conditional,
}

/// The binary operators by precedence, the lowest first.
pub(super) const PRECEDENCE: [&[&str]; 5] =
    [&["||"], &["&&"], &["==", "!=", "<", "<=", ">", ">=", "in"], &["+", "-"], &["*", "/", "%"]];

pub(super) fn parse(text: &str) -> Compiled<Syntax<'_>> {
    if text.len() > EXPRESSION_BYTES_MAX {
        return Err(diagnostic(
            0,
            format!(
                "the expression has {} bytes, and the limit is {EXPRESSION_BYTES_MAX}",
                text.len()
            ),
        ));
    }
    let mut parser = Parser { tokens: tokens(text)?, next: 0, open: 0 };
    let syntax = parser.expression()?;
    if *parser.peek() == Token::End { Ok(syntax) } else { Err(parser.unexpected("an operator")) }
}

struct Parser<'t> {
    tokens: Vec<(usize, Token<'t>)>,
    next: usize,
    /// The current nesting depth.
    open: u32,
}

impl<'t> Parser<'t> {
    fn expression(&mut self) -> Compiled<Syntax<'t>> {
        self.open += 1;
        if self.open > DEPTH_MAX {
            return Err(too_deep(self.at()));
        }
        let mut syntax = self.operators(0)?;
        let at = self.at();
        if self.take("?") {
            let then = self.operators(0)?;
            self.expect(":")?;
            syntax = node(at, Form::Conditional, vec![syntax, then, self.expression()?])?;
        }
        self.open -= 1;
        Ok(syntax)
    }

    /// Precedence climbing: parses binary operators of level `weakest` and higher.
    fn operators(&mut self, weakest: usize) -> Compiled<Syntax<'t>> {
        let mut left = self.unary()?;
        while let Token::Symbol(symbol) = *self.peek()
            && let Some(level) = PRECEDENCE
                .iter()
                .position(|level| level.contains(&symbol))
                .filter(|level| *level >= weakest)
        {
            let at = self.at();
            self.next += 1;
            let right = self.operators(level + 1)?;
            let mut parts = if matches!(symbol, "&&" | "||") && left.form == Form::Operator(symbol)
            {
                left.parts
            } else {
                vec![left]
            };
            parts.push(right);
            left = node(at, Form::Operator(symbol), parts)?;
        }
        Ok(left)
    }

    fn unary(&mut self) -> Compiled<Syntax<'t>> {
        let mut signs = Vec::new();
        while let Token::Symbol(sign @ ("!" | "-")) = *self.peek() {
            // The minus sign is part of an integer literal, because the magnitude of `i64::MIN`
            // does not fit into an int.
            if sign == "-" && matches!(self.tokens[self.next + 1].1, Token::Int(_)) {
                break;
            }
            signs.push((self.at(), if sign == "!" { Form::Not } else { Form::Negate }));
            self.next += 1;
        }
        let operand = self.member()?;
        signs
            .into_iter()
            .rev()
            .try_fold(operand, |operand, (at, form)| node(at, form, vec![operand]))
    }

    fn member(&mut self) -> Compiled<Syntax<'t>> {
        let mut target = self.primary()?;
        loop {
            let at = self.at();
            if self.take("[") {
                target = node(at, Form::Index, vec![target, self.expression()?])?;
                self.expect("]")?;
            } else if self.take(".") {
                let at = self.at();
                let (Token::Name(name) | Token::Quoted(name)) = *self.peek() else {
                    return Err(self.unexpected("the name of a field"));
                };
                self.next += 1;
                target = match self.take("(") {
                    true => node(at, Form::Method(name), self.list(vec![target], ")")?)?,
                    false => node(at, Form::Select(name), vec![target])?,
                };
            } else {
                return Ok(target);
            }
        }
    }

    fn primary(&mut self) -> Compiled<Syntax<'t>> {
        let at = self.at();
        // A leading dot marks a fully qualified name.
        if *self.peek() == Token::Symbol(".")
            && matches!(self.tokens[self.next + 1].1, Token::Name(_))
        {
            self.next += 1;
        }

        let is_negative = self.take("-");
        let token = self.peek().clone();
        if !matches!(
            token,
            Token::Name(_)
                | Token::Quoted(_)
                | Token::Int(_)
                | Token::Literal(_)
                | Token::Symbol("(" | "[" | "{")
        ) {
            return Err(self.unexpected("a value"));
        }

        self.next += 1;
        let (form, parts) = match token {
            Token::Name(name) if self.take("(") => {
                (Form::Function(name), self.list(Vec::new(), ")")?)
            }
            Token::Name(name) | Token::Quoted(name) => (Form::Name(name), Vec::new()),
            Token::Int(number) => (Form::Literal(int(at, number, is_negative)?), Vec::new()),
            Token::Literal(constant) => (Form::Literal(constant), Vec::new()),
            Token::Symbol("[") => (Form::List, self.list(Vec::new(), "]")?),
            Token::Symbol("{") => (Form::Map, self.list(Vec::new(), "}")?),
            _ => {
                let inner = self.expression()?;
                return self.expect(")").map(|()| inner);
            }
        };
        node(at, form, parts)
    }

    /// Appends comma-separated expressions up to `end`.
    fn list(&mut self, mut parts: Vec<Syntax<'t>>, end: &'static str) -> Compiled<Vec<Syntax<'t>>> {
        while !self.take(end) {
            parts.push(self.expression()?);
            if end == "}" {
                self.expect(":")?;
                parts.push(self.expression()?);
            }
            if !self.take(",") {
                return self.expect(end).map(|()| parts);
            }
        }
        Ok(parts)
    }

    fn peek(&self) -> &Token<'t> {
        &self.tokens[self.next].1
    }

    fn at(&self) -> usize {
        self.tokens[self.next].0
    }

    fn take(&mut self, symbol: &'static str) -> bool {
        let is_next = *self.peek() == Token::Symbol(symbol);
        self.next += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, symbol: &'static str) -> Compiled<()> {
        if self.take(symbol) { Ok(()) } else { Err(self.unexpected(&format!("`{symbol}`"))) }
    }

    fn unexpected(&self, expected: &str) -> Box<Diagnostic> {
        let (found, word) = match self.peek() {
            Token::Name(word) | Token::Quoted(word) => {
                (format!("`{word}`"), word.to_ascii_lowercase())
            }
            Token::Symbol(symbol) => (format!("`{symbol}`"), (*symbol).to_owned()),
            Token::Int(_) | Token::Literal(_) => ("a value".to_owned(), String::new()),
            Token::End => ("the end".to_owned(), String::new()),
        };
        let follows_not =
            self.next > 0 && matches!(self.tokens[self.next - 1].1, Token::Name("not" | "NOT"));
        let advice = match word.as_str() {
            _ if follows_not => Some("write `!`, as in `!(a == b)`"),
            "and" => Some("write `&&`"),
            "or" => Some("write `||`"),
            "not" => Some("write `!(a in b)`"),
            "in" if expected == "an operator" => Some("write `in`, as in `a in [1, 2]`"),
            "in" => Some("put a field that is called `in` in backticks"),
            "is" => Some("write `==`, or test a field with `has(field)`"),
            "like" | "contains" | "matches" => {
                Some("write `text.contains(\"part\")` or `text.matches(\"pattern\")`")
            }
            "," => Some("a list has brackets, as in `a in [1, 2]`"),
            "{" => Some("an expression cannot create a message; compare its fields"),
            _ => None,
        };
        diagnostic(self.at(), format!("expected {expected}, but found {found}"))
            .maybe_suggest(advice.map(str::to_owned))
    }
}

fn int(at: usize, number: u64, is_negative: bool) -> Compiled<Constant> {
    let signed = if is_negative { -i128::from(number) } else { i128::from(number) };
    let advice = || (!is_negative).then(|| format!("write `{number}u` for a uint"));
    i64::try_from(signed).map(Constant::Int).map_err(|_| {
        diagnostic(at, format!("{signed} does not fit into an int")).maybe_suggest(advice())
    })
}

fn node<'t>(at: usize, form: Form<'t>, parts: Vec<Syntax<'t>>) -> Compiled<Syntax<'t>> {
    let depth = 1 + parts.iter().map(|part| part.depth).max().unwrap_or(0);
    if depth > DEPTH_MAX { Err(too_deep(at)) } else { Ok(Syntax { at, form, parts, depth }) }
}

fn too_deep(at: usize) -> Box<Diagnostic> {
    diagnostic(at, format!("the expression nests more than {DEPTH_MAX} levels deep"))
}
