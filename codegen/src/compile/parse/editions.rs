//! The statements of editions, spelled as proto2 for `protox`: the first line, fields without a
//! label, reserved names without quotes, `export`, `local` and `import option`. What editions have
//! removed is refused here.

use qwerq_contracts::editions::{Syntax, Visibility};

use super::put_back::Original;
use super::statements::{Scope, Walk};
use super::tokens::TokenKind;

/// Keywords that start a statement other than a singular field.
const NON_FIELD_KEYWORDS: [&str; 7] =
    ["message", "enum", "extend", "extensions", "reserved", "option", "oneof"];

impl Walk<'_> {
    /// The first statement of a file, if it names an edition.
    pub(super) fn edition(&mut self) {
        if self.word(0) != "edition" {
            return;
        }
        let texts = self.tokens.iter().skip(2).take_while(|token| token.kind == TokenKind::Text);
        let count = texts.clone().count();
        let name = texts.map(|text| self.content(text)).collect::<String>();
        self.found.syntax = match name.as_str() {
            "2023" if self.sign(1) == b'=' => Some(Syntax::Edition2023),
            "2024" if self.sign(1) == b'=' => Some(Syntax::Edition2024),
            _ => {
                return self.refuse(
                    0,
                    "unknown edition; write `edition = \"2023\";` or `edition = \"2024\";`",
                );
            }
        };
        self.respell(0, "syntax");
        self.respell(2, "\"proto2\"");
        (3..2 + count).for_each(|at| self.respell(at, ""));
    }

    /// Strips a leading `export` or `local` and returns the statement's new start.
    pub(super) fn visibility(&mut self, scope: Scope, start: usize) -> usize {
        let visibility = match self.word(start) {
            "export" => Visibility::Export,
            "local" => Visibility::Local,
            _ => return start,
        };
        if !matches!(scope, Scope::File | Scope::Message) {
            return start;
        }

        let is_type =
            matches!(self.word(start + 1), "message" | "enum") && !self.word(start + 2).is_empty();
        match (self.found.syntax == Some(Syntax::Edition2024), is_type) {
            (true, true) => {
                self.respell(start, "");
                self.found.visibility.push((self.tokens[start + 2].start, visibility));
                return start + 1;
            }
            (true, false) => self.refuse(
                start,
                "`export` and `local` are only allowed before `message` and \
                    `enum`",
            ),
            (false, true) => self.refuse(start, "`export` and `local` need `edition = \"2024\"`"),
            (false, false) => {}
        }
        start
    }

    pub(super) fn import_kind(&mut self, start: usize) {
        let is_2024 = self.found.syntax == Some(Syntax::Edition2024);
        match self.word(start + 1) {
            "option" if is_2024 && self.word(start + 2).is_empty() => {
                self.respell(start + 1, "");
                self.found.option_imports += 1;
            }
            "option" if !is_2024 => {
                self.refuse(start + 1, "`import option` needs `edition = \"2024\"`")
            }
            "weak" if is_2024 => {
                self.refuse(start + 1, "edition 2024 has no `import weak`; use `import option`")
            }
            _ if self.found.option_imports > 0 => {
                self.refuse(start, "`import` must come before every `import option`; move it up")
            }
            _ => {}
        }
    }

    /// A statement of an edition in a message, a oneof or an `extend`.
    pub(super) fn field_of_edition(&mut self, scope: Scope, start: usize) {
        let word = self.word(start);
        let kind = start + usize::from(word == "repeated");
        if self.word(kind) == "group" {
            return self.refuse(
                kind,
                "editions have no groups; use a message, and \
                `features.message_encoding = DELIMITED` on its field",
            );
        }

        match word {
            "optional" => self.refuse(
                start,
                "editions have no `optional`; remove it, because a field has presence by default",
            ),
            "required" => self.refuse(
                start,
                "editions have no `required`; use `[features.field_presence = LEGACY_REQUIRED]`",
            ),
            "repeated" => {}
            "map" if self.sign(start + 1) == b'<' => {}
            _ if scope == Scope::Oneof
                || scope == Scope::Message && NON_FIELD_KEYWORDS.contains(&word) => {}
            "" if self.sign(start) != b'.' => {}
            _ => self.found.edits.replace(
                self.tokens[start].start,
                self.tokens[start].start,
                "optional ",
            ),
        }
    }

    /// Editions write reserved names without quotes.
    pub(super) fn reserved_names_of_edition(&mut self, start: usize, end: usize) {
        let has_names = !self.word(start + 1).is_empty();
        for at in start + 1..end {
            match self.tokens[at].kind {
                TokenKind::Text => {
                    return self.refuse(
                        at,
                        "in editions, reserved names must be written without \
                        quotes",
                    );
                }
                TokenKind::Word if has_names && (at == start + 1 || self.sign(at - 1) == b',') => {
                    self.replace_tokens(
                        at,
                        at + 1,
                        "\"r\"",
                        Original::ReservedName(self.word(at).to_owned()),
                    );
                }
                _ => {}
            }
        }
    }

    fn respell(&mut self, at: usize, with: &str) {
        self.found.edits.replace(self.tokens[at].start, self.tokens[at].end, with);
    }

    fn refuse(&mut self, at: usize, message: &'static str) {
        self.found.refusal.get_or_insert((self.tokens[at].start, message));
    }
}
