//! Scans statements for syntax that `protox` and protoc treat differently.

use std::collections::HashSet;

use qwerq_contracts::editions::{Syntax, Visibility};

use super::edits::Edits;
use super::put_back::Original;
use super::tokens::{Token, TokenKind};

/// The highest number that `protox` takes in a reserved range; protoc takes any of 32 bits.
const FIELD_NUMBER_MAX: i64 = (1 << 29) - 1;

/// Options that have been removed from protobuf.
const REMOVED_OPTIONS: [&str; 1] = ["php_generic_services"];

/// The results of the scan. Positions are byte offsets in the source.
#[derive(Debug, Default)]
pub(super) struct Statements {
    pub(super) edits: Edits,
    /// The original values of rewritten tokens.
    pub(super) originals: Vec<(usize, Original)>,
    pub(super) breaches: Vec<(usize, String)>,
    /// An import that is not the name of a file below an include folder.
    pub(super) bad_import: Option<(usize, String)>,
    pub(super) second_package: Option<usize>,
    /// The edition, or `None` for proto2 and proto3.
    pub(super) syntax: Option<Syntax>,
    /// The first statement that the syntax or edition does not have.
    pub(super) refusal: Option<(usize, &'static str)>,
    /// How many imports are `import option`.
    pub(super) option_imports: usize,
    /// The names of types that have `export` or `local`.
    pub(super) visibility: Vec<(usize, Visibility)>,
}

/// The kind of block that encloses a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    File,
    Message,
    Oneof,
    Enum,
    Extend,
    Service,
    Method,
}

/// A service's RPC names and the unqualified type names that they use.
#[derive(Default)]
struct Rpcs<'a> {
    names: HashSet<&'a str>,
    types: Vec<(usize, &'a str)>,
}

impl Statements {
    pub(super) fn read(text: &str, tokens: &[Token]) -> Statements {
        let mut walk = Walk {
            text,
            tokens,
            found: Statements::default(),
            has_package: false,
            rpcs: Rpcs::default(),
        };
        walk.edition();
        walk.run();
        walk.found
    }
}

pub(super) struct Walk<'a> {
    text: &'a str,
    pub(super) tokens: &'a [Token],
    pub(super) found: Statements,
    has_package: bool,
    /// The RPCs of the current service.
    rpcs: Rpcs<'a>,
}

impl<'a> Walk<'a> {
    fn run(&mut self) {
        let mut scopes = vec![Scope::File];
        let mut at = 0;
        while at < self.tokens.len() {
            let scope = scopes.last().copied().unwrap_or(Scope::File);
            let start = self.tokens[at].start;
            match self.sign(at) {
                b'}' => {
                    if scope == Scope::Service {
                        self.check_shadowed_types();
                    }
                    if scopes.len() > 1 {
                        scopes.pop();
                    }
                    at += 1;
                }
                b';' => {
                    if matches!(scope, Scope::Oneof | Scope::Extend) {
                        self.found.breaches.push((
                            start,
                            "a field is expected here; remove the semicolon".to_owned(),
                        ));
                    }
                    at += 1;
                }
                _ => {
                    at = self.visibility(scope, at);
                    let end = self.end_of_statement(at);
                    self.statement(scope, at, end);
                    match self.sign(end) {
                        b'{' => {
                            let inner = self.scope_behind(scope, at);
                            if inner == Scope::Extend && self.sign(end + 1) == b'}' {
                                self.found.breaches.push((
                                    start,
                                    "`extend` needs a field between its braces".to_owned(),
                                ));
                            }
                            scopes.push(inner);
                            at = end + 1;
                        }
                        b';' => at = end + 1,
                        _ => at = end.max(at + 1),
                    }
                }
            }
        }
    }

    /// The place of the semicolon or brace that ends a statement; braces in the values of options
    /// do not.
    fn end_of_statement(&self, start: usize) -> usize {
        let mut depth = 0usize;
        for at in start..self.tokens.len() {
            match self.sign(at) {
                b'(' | b'[' => depth += 1,
                b'{' if depth > 0 || at > start && self.sign(at - 1) == b'=' => depth += 1,
                b'}' if depth == 0 => return at,
                b')' | b']' | b'}' => depth = depth.saturating_sub(1),
                b'{' | b';' if depth == 0 => return at,
                _ => {}
            }
        }
        self.tokens.len()
    }

    fn scope_behind(&self, around: Scope, start: usize) -> Scope {
        match self.word(start) {
            "enum" => Scope::Enum,
            "service" => Scope::Service,
            "extend" => Scope::Extend,
            "oneof" => Scope::Oneof,
            "rpc" if around == Scope::Service => Scope::Method,
            // A message or a group.
            _ => Scope::Message,
        }
    }

    fn statement(&mut self, scope: Scope, start: usize, end: usize) {
        if self.found.syntax.is_some()
            && matches!(scope, Scope::Message | Scope::Oneof | Scope::Extend)
        {
            self.field_of_edition(scope, start);
        }
        match (scope, self.word(start)) {
            (Scope::File, "import") => self.import(start, end),
            (Scope::File, "package") => {
                if self.has_package {
                    self.found.second_package.get_or_insert(self.tokens[start].start);
                }
                self.has_package = true;
            }
            (Scope::Message | Scope::Enum, "reserved") => return self.reserved(scope, start, end),
            (Scope::Message, "extensions") => self.extensions(start, end),
            (Scope::Service, "rpc") => self.rpc(start, end),
            (Scope::Message | Scope::Oneof | Scope::Extend, _) => self.type_named_map(start),
            _ => {}
        }
        self.options(start, end);
    }

    /// Checks that an import path is relative to an include folder and stays inside it.
    fn import(&mut self, start: usize, end: usize) {
        self.import_kind(start);
        let texts: Vec<&Token> =
            self.tokens[start..end].iter().filter(|token| token.kind == TokenKind::Text).collect();
        let Some(first) = texts.first() else { return };
        let name: String = texts.iter().map(|text| self.content(text)).collect();
        let is_bad = |part: &str| matches!(part, "" | "." | "..") || part.contains('\\');
        if name.split('/').any(is_bad) {
            self.found.bad_import.get_or_insert((first.start, name.replace("\\\\", "\\")));
        }
    }

    /// Rewrites reserved names and ranges that only protoc accepts: it allows any string or number.
    fn reserved(&mut self, scope: Scope, start: usize, end: usize) {
        if self.found.syntax.is_some() {
            self.reserved_names_of_edition(start, end);
        }
        let mut at = start + 1;
        while at < end {
            let from = at;
            while at < end && self.tokens[at].kind == TokenKind::Text {
                at += 1;
            }
            if from < at {
                let name: String =
                    self.tokens[from..at].iter().map(|text| self.content(text)).collect();
                if !is_identifier(&name) && !name.contains('\\') {
                    self.replace_tokens(from, at, "\"r\"", Original::ReservedName(name));
                }
                continue;
            }

            let number = self
                .text(at)
                .parse::<i64>()
                .ok()
                .filter(|number| (FIELD_NUMBER_MAX + 1..i64::from(i32::MAX)).contains(number));
            if let (Scope::Message, Some(number)) =
                (scope, number.and_then(|number| i32::try_from(number).ok()))
            {
                self.replace_tokens(at, at + 1, "1", Original::ReservedNumber(number));
            }
            at += 1;
        }
    }

    /// `extensions 4 [...]` is `extensions 4 to 4 [...]`.
    fn extensions(&mut self, start: usize, end: usize) {
        for at in start + 1..end {
            if self.tokens[at].kind == TokenKind::Number
                && self.sign(at + 1) == b'['
                && self.word(at - 1) != "to"
            {
                let with = format!(" to {}", self.text(at));
                self.found.edits.replace(self.tokens[at].end, self.tokens[at].end, with);
                return;
            }
        }
    }

    fn rpc(&mut self, start: usize, end: usize) {
        self.rpcs.names.insert(self.word(start + 1));
        for at in start..end {
            let at = match (self.sign(at), self.word(at + 1)) {
                (b'(', "stream") if self.sign(at + 2) != b')' => at + 2,
                (b'(', _) => at + 1,
                _ => continue,
            };
            if self.sign(at + 1) == b')' && self.tokens[at].kind == TokenKind::Word {
                self.rpcs.types.push((self.tokens[at].start, self.word(at)));
            }
        }
    }

    /// In a service, the name of an rpc hides a message of the same name.
    fn check_shadowed_types(&mut self) {
        let Rpcs { names, types } = std::mem::take(&mut self.rpcs);
        let hidden = types.into_iter().filter(|(_, name)| names.contains(name));
        let breach = |(at, name)| {
            (
                at,
                format!(
                    "`{name}` is an rpc here, not a message; write the message with its package, \
                     or as `.{name}`"
                ),
            )
        };
        self.found.breaches.extend(hidden.map(breach));
    }

    /// `map` is a type like any other where no `<` follows.
    fn type_named_map(&mut self, start: usize) {
        let at =
            start + usize::from(matches!(self.word(start), "optional" | "required" | "repeated"));
        if self.word(at) == "map" && !self.word(at + 1).is_empty() && self.sign(at + 2) == b'=' {
            self.replace_tokens(at, at + 1, "m", Original::TypeName("map".to_owned()));
        }
    }

    /// Names and values of options, those in brackets too.
    fn options(&mut self, start: usize, end: usize) {
        let is_option = self.word(start) == "option";
        let mut depth = 0usize;
        for at in start..end.min(self.tokens.len()) {
            let kind = self.tokens[at].kind;
            let offset = self.tokens[at].start;
            match kind {
                TokenKind::Sign(b'[' | b'{') => {
                    // A list of messages needs no colon in front.
                    if depth > 0
                        && self.sign(at) == b'['
                        && matches!(self.sign(at + 1), b'{' | b'<')
                        && !self.word(at - 1).is_empty()
                    {
                        self.found.edits.replace(offset, offset, ":");
                    }
                    depth += 1;
                }
                TokenKind::Sign(b']' | b'}') => depth = depth.saturating_sub(1),
                TokenKind::Text => self.escapes(at),
                TokenKind::Number if is_option || depth > 0 => self.number(at),
                TokenKind::Word if (is_option || depth > 0) && self.sign(at + 1) == b'=' => {
                    let name = self.word(at);
                    if name == "uninterpreted_option"
                        || is_option && REMOVED_OPTIONS.contains(&name)
                    {
                        self.found.breaches.push((offset, format!("there is no option `{name}`")));
                    }
                    // Rewrite `-inf` as a literal that overflows to infinity.
                    if name != "default" && self.sign(at + 2) == b'-' && self.word(at + 3) == "inf"
                    {
                        self.infinite(at + 3);
                    }
                }
                TokenKind::Sign(b')')
                    if (is_option || depth > 0)
                        && self.sign(at + 1) == b'='
                        && self.sign(at + 2) == b'-'
                        && self.word(at + 3) == "inf" =>
                {
                    self.infinite(at + 3);
                }
                _ => {}
            }
        }
    }

    fn infinite(&mut self, at: usize) {
        self.found.edits.replace(self.tokens[at].start, self.tokens[at].end, "1e999");
    }

    fn number(&mut self, at: usize) {
        let text = self.text(at);
        let Token { start, end, .. } = self.tokens[at];
        if self
            .tokens
            .get(at + 1)
            .is_some_and(|next| next.start == end && next.kind == TokenKind::Word)
        {
            self.found
                .breaches
                .push((start, "a space is needed between a number and a word".to_owned()));
        }

        // A literal too large for an integer is a float.
        if !text.starts_with('0')
            && text.bytes().all(|byte| byte.is_ascii_digit())
            && text.parse::<u64>().is_err()
        {
            self.found.edits.replace(end, end, ".0");
        }
    }

    /// Rewrites escapes that `protox` does not support into equivalent ones.
    fn escapes(&mut self, at: usize) {
        let text = self.text(at);
        let Token { start, .. } = self.tokens[at];
        let mut rest = text;
        while let Some(found) = rest.find('\\') {
            let escape = &rest[found..];
            let offset = start + text.len() - escape.len();
            let mut length = 2;
            let octal = escape.as_bytes().get(1..4).filter(|digits| {
                digits[0] >= b'4' && digits.iter().all(|digit| (b'0'..=b'7').contains(digit))
            });
            if let Some(octal) = octal {
                // An octal escape has nine bits. Keep the low eight.
                self.found.edits.replace(
                    offset + 1,
                    offset + 2,
                    ((octal[0] - b'4' + b'0') as char).to_string(),
                );
            }

            if let Some(letter) = surrogates(escape) {
                length = 12;
                self.found.edits.replace(offset, offset + length, format!("\\U{letter:08x}"));
            }
            rest = escape.get(length..).unwrap_or_default();
        }
    }

    /// Replaces a range of tokens and records the original value.
    pub(super) fn replace_tokens(
        &mut self,
        from: usize,
        to: usize,
        with: &str,
        original: Original,
    ) {
        let start = self.tokens[from].start;
        let end = self.tokens[to - 1].end;
        self.found.edits.replace(start, end, with);
        self.found.originals.push((start, original));
    }

    /// Returns the text of token `at`, or an empty string past the end.
    fn text(&self, at: usize) -> &'a str {
        self.tokens.get(at).map_or("", |token| &self.text[token.start..token.end])
    }

    /// Returns token `at` if it is a word, or else an empty string.
    pub(super) fn word(&self, at: usize) -> &'a str {
        self.tokens
            .get(at)
            .filter(|token| token.kind == TokenKind::Word)
            .map_or("", |token| &self.text[token.start..token.end])
    }

    /// Returns token `at` if it is punctuation, or else 0.
    pub(super) fn sign(&self, at: usize) -> u8 {
        match self.tokens.get(at).map(|token| token.kind) {
            Some(TokenKind::Sign(sign)) => sign,
            _ => 0,
        }
    }

    /// Returns the contents of a string literal without unescaping them.
    pub(super) fn content(&self, text: &Token) -> &'a str {
        let text = &self.text[text.start..text.end];
        text.get(1..text.len() - 1).unwrap_or_default()
    }
}

/// Returns whether `protox` accepts `name` as a reserved name.
fn is_identifier(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Decodes an escaped UTF-16 surrogate pair such as `\ud83d\ude00`.
fn surrogates(escape: &str) -> Option<u32> {
    let half = |escape: &str| u16::from_str_radix(escape.strip_prefix("\\u")?.get(..4)?, 16).ok();
    let halves = [half(escape)?, half(escape.get(6..)?)?];
    let letter = char::decode_utf16(halves).next()?.ok()?;
    (u32::from(letter) > 0xffff).then_some(u32::from(letter))
}
