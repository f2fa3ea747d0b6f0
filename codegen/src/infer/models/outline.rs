//! Locates the declarations of a .proto file, so that they can be edited in place.
//!
//! A descriptor would lose the comments and layout, and the file may refer to types that are yet to
//! be written. So this works on tokens. The compiler's parser reports syntax errors.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use super::draft::{Element, FieldType, Label, split_name};
use crate::compile::tokens::{self, Token, TokenKind};
use crate::descriptor::qualified;

/// Declarations that are nested more deeply are ignored. The compiler refuses them.
const DEPTH_MAX: usize = 64;

/// The comment inside a service that was inferred, and therefore follows its trait.
pub(super) const INFERRED_MARKER: &str = "qwer-q updates this service from its Rust trait";

/// The declarations of a file. Positions are byte offsets in `text`.
#[derive(Debug, Default)]
pub(super) struct Outline {
    pub(super) text: String,
    pub(super) is_proto3: bool,
    pub(super) package: String,
    pub(super) imports: Vec<String>,
    /// The end of the last `syntax`, `package` or `import` statement.
    pub(super) header_end: usize,
    /// The messages and enums, by their name without the package.
    pub(super) types: BTreeMap<String, Declared>,
    /// The services, by their name without the package.
    pub(super) services: BTreeMap<String, DeclaredService>,
}

#[derive(Debug)]
pub(super) struct DeclaredService {
    pub(super) span: Range<usize>,
    pub(super) rpcs: Vec<DeclaredRpc>,
    /// Whether it has the [`INFERRED_MARKER`].
    pub(super) is_inferred: bool,
}

#[derive(Debug)]
pub(super) struct DeclaredRpc {
    pub(super) name: String,
    /// The request and the reply, as they are written.
    pub(super) types: [String; 2],
    pub(super) is_streaming: bool,
    pub(super) span: Range<usize>,
    /// The statement without its options and its `;`.
    pub(super) signature: Range<usize>,
}

/// A message or enum.
#[derive(Debug, Default)]
pub(super) struct Declared {
    pub(super) is_enum: bool,
    pub(super) span: Range<usize>,
    pub(super) members: Vec<DeclaredMember>,
    pub(super) oneofs: Vec<(String, Range<usize>)>,
    pub(super) reserved_numbers: Vec<RangeInclusive<i64>>,
    /// Each statement that reserves names.
    pub(super) reserved_names: Vec<(Vec<String>, Range<usize>)>,
}

/// A field or enum value.
#[derive(Debug)]
pub(super) struct DeclaredMember {
    pub(super) name: String,
    pub(super) number: i64,
    /// The type as it is written, or `None` for an enum value.
    pub(super) written: Option<FieldType>,
    /// The literal of the `json_name` option, with its quotes.
    pub(super) json_name: Option<String>,
    /// Whether it has the option `debug_redact`, with any value.
    pub(super) has_debug_redact: bool,
    pub(super) has_options: bool,
    /// The end of its last word, which is `]` if it has options.
    pub(super) words_end: usize,
    pub(super) oneof: Option<String>,
    pub(super) span: Range<usize>,
}

/// The words of a statement up to its `;` or `{`, and the tokens inside its braces.
struct Statement<'a> {
    words: Vec<&'a str>,
    /// The end of the last word.
    words_end: usize,
    body: Option<&'a [Token]>,
    span: Range<usize>,
}

impl Outline {
    pub(super) fn read(text: String) -> Outline {
        let mut outline = Outline::default();
        for statement in statements(&text, &tokens::read(&text).tokens) {
            match statement.words.as_slice() {
                ["syntax", "=", syntax] => outline.is_proto3 = unquote(syntax) == "proto3",
                ["package", name @ ..] => outline.package = name.concat(),
                ["import", .., file] => outline.imports.push(unquote(file)),
                ["service", name] => {
                    outline.services.insert((*name).to_owned(), service(&text, &statement));
                    continue;
                }
                _ => {
                    outline.declare(&text, "", &statement);
                    continue;
                }
            }
            outline.header_end = statement.span.end;
        }
        Outline { text, ..outline }
    }

    /// Returns the members of the type at `path`, or none if it is not declared.
    pub(super) fn members(&self, path: &str) -> &[DeclaredMember] {
        self.types.get(path).map_or(&[], |declared| &declared.members)
    }

    /// Strips the file's package from a full name. Returns `None` for a name in another package.
    pub(super) fn path_in_package<'a>(&self, full_name: &'a str) -> Option<&'a str> {
        let mut path = full_name.trim_start_matches('.');
        if !self.package.is_empty() {
            path = path.strip_prefix(&self.package)?.strip_prefix('.')?;
        }
        let is_in_subpackage = path.contains('.') && path.starts_with(char::is_lowercase);
        (!is_in_subpackage || self.types.contains_key(path)).then_some(path)
    }

    /// Returns the type of a field of `message`, with a reference into this file resolved.
    pub(super) fn field_type(&self, message: &str, field: &DeclaredMember) -> Option<FieldType> {
        let mut ty = field.written.clone()?;
        if let Some(path) = self.resolve(message, ty.element.name()) {
            ty.element = Element::Local(path);
        }
        Some(ty)
    }

    /// Returns the type that a name refers to at the top level of the file.
    pub(super) fn element(&self, name: &str) -> Element {
        match self.resolve("", name) {
            Some(path) => Element::Local(path),
            None => Element::Named(name.trim_start_matches('.').to_owned()),
        }
    }

    fn resolve(&self, mut scope: &str, name: &str) -> Option<String> {
        loop {
            let path = qualified(scope, name);
            if self.types.contains_key(&path) {
                return Some(path);
            }
            if scope.is_empty() {
                let path = self.path_in_package(name)?;
                return self.types.contains_key(path).then(|| path.to_owned());
            }
            scope = split_name(scope).0;
        }
    }

    /// Records `statement` and its nested types, if it is a message or enum.
    fn declare(&mut self, text: &str, scope: &str, statement: &Statement<'_>) {
        let [keyword @ ("message" | "enum"), name] = statement.words[..] else { return };
        if scope.split('.').count() > DEPTH_MAX {
            return;
        }

        let path = qualified(scope, name);
        let mut declared = Declared {
            is_enum: keyword == "enum",
            span: statement.span.clone(),
            ..Declared::default()
        };
        for inner in statements(text, statement.body.unwrap_or_default()) {
            match (inner.words.as_slice(), inner.body) {
                (["oneof", oneof], Some(body)) => {
                    for field in statements(text, body) {
                        declared.members.extend(member(&field, Some(oneof)));
                    }
                    declared.oneofs.push(((*oneof).to_owned(), inner.span));
                }
                (_, Some(_)) => self.declare(text, &path, &inner),
                (["reserved", items @ ..], None) => declared.reserve(items, inner.span),
                (_, None) => declared.members.extend(member(&inner, None)),
            }
        }
        self.types.insert(path, declared);
    }
}

impl Declared {
    fn reserve(&mut self, words: &[&str], span: Range<usize>) {
        let mut names = Vec::new();
        for item in words.concat().split(',') {
            let (first, last) = item.split_once("to").unwrap_or((item, item));
            match integer(first) {
                Some(first) => {
                    self.reserved_numbers.push(first..=integer(last).unwrap_or(i32::MAX.into()));
                }
                None => names.push(unquote(item)),
            }
        }
        if !names.is_empty() {
            self.reserved_names.push((names, span));
        }
    }
}

fn statements<'a>(text: &'a str, tokens: &'a [Token]) -> Vec<Statement<'a>> {
    let mut statements = Vec::new();
    let mut first = 0;
    let mut open = None;
    let mut depth = 0_usize;
    for (at, token) in tokens.iter().enumerate() {
        match token.kind {
            TokenKind::Sign(sign @ (b'{' | b'[')) => {
                if depth == 0 && sign == b'{' {
                    open = Some(at);
                }
                depth += 1;
            }
            TokenKind::Sign(b'}' | b']') => depth = depth.saturating_sub(1),
            _ => {}
        }

        if depth == 0 && matches!(token.kind, TokenKind::Sign(b';' | b'}')) {
            let head = &tokens[first..open.unwrap_or(at)];
            statements.push(Statement {
                words: head.iter().map(|word| &text[word.start..word.end]).collect(),
                words_end: head.last().unwrap_or(token).end,
                body: open.take().map(|open| &tokens[open + 1..at]),
                span: tokens[first].start..token.end,
            });
            first = at + 1;
        }
    }
    statements
}

fn service(text: &str, statement: &Statement<'_>) -> DeclaredService {
    let inner = statements(text, statement.body.unwrap_or_default());
    DeclaredService {
        span: statement.span.clone(),
        rpcs: inner.iter().filter_map(rpc).collect(),
        is_inferred: text[statement.span.clone()].contains(INFERRED_MARKER),
    }
}

fn rpc(statement: &Statement<'_>) -> Option<DeclaredRpc> {
    let ["rpc", name, "(", rest @ .., ")"] = statement.words.as_slice() else { return None };
    let between = rest.windows(3).position(|words| words == [")", "returns", "("])?;
    let types = [&rest[..between], &rest[between + 3..]];
    Some(DeclaredRpc {
        name: (*name).to_owned(),
        types: types.map(<[&str]>::concat),
        is_streaming: types.iter().any(|words| matches!(words, ["stream", _, ..])),
        span: statement.span.clone(),
        signature: statement.span.start..statement.words_end,
    })
}

fn member(statement: &Statement<'_>, oneof: Option<&str>) -> Option<DeclaredMember> {
    let words = statement.words.as_slice();
    let equals = words.iter().position(|word| *word == "=").filter(|_| words[0] != "option")?;
    let options = words.iter().position(|word| *word == "[").unwrap_or(words.len());
    let (name, ty) = words[..equals].split_last()?;
    let (label, element) = match ty {
        ["optional", element @ ..] => (Label::Optional, element),
        ["repeated", element @ ..] => (Label::Repeated, element),
        ["map", "<", key, ",", element @ .., ">"] => (Label::Map((*key).to_owned()), element),
        element => (Label::Plain, element),
    };
    let json_name = words[options..].windows(3).find(|option| option[..2] == ["json_name", "="]);

    Some(DeclaredMember {
        name: (*name).to_owned(),
        number: integer(&words.get(equals + 1..options)?.concat())?,
        written: (!ty.is_empty()).then(|| FieldType::named(&element.concat()).with_label(label)),
        json_name: json_name.map(|option| option[2].to_owned()),
        has_debug_redact: words[options..].contains(&"debug_redact"),
        has_options: options < words.len(),
        words_end: statement.words_end,
        oneof: oneof.map(str::to_owned),
        span: statement.span.clone(),
    })
}

/// Parses a decimal, octal or hexadecimal literal.
fn integer(literal: &str) -> Option<i64> {
    let digits = literal.trim_start_matches('-').to_ascii_lowercase();
    let magnitude = match digits.strip_prefix("0x") {
        Some(hex) => u32::from_str_radix(hex, 16),
        None => u32::from_str_radix(&digits, if digits.starts_with('0') { 8 } else { 10 }),
    };
    let magnitude = i64::from(magnitude.ok()?);
    Some(if literal.starts_with('-') { -magnitude } else { magnitude })
}

fn unquote(literal: &str) -> String {
    literal.trim_matches(['"', '\'']).to_owned()
}
