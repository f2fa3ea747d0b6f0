//! Go identifiers that match protoc-gen-go, and string literals that match Go's `%q`.

use std::fmt::Write;
use std::sync::LazyLock;

use regex_syntax::hir::{Class, ClassUnicode, Hir, HirKind};

/// Converts a name, or the dotted path of a nested type, to an exported identifier.
///
/// A lower-case letter is capitalized unless it follows a letter, and takes the place of an
/// underscore or dot before it. Other dots become underscores. An underscore at the start of a name
/// becomes `X`.
pub(super) fn camel(name: &str) -> String {
    let mut identifier = String::with_capacity(name.len());
    let mut previous = '.';
    for (at, character) in name.char_indices() {
        let precedes_word = name.as_bytes().get(at + 1).is_some_and(u8::is_ascii_lowercase);
        match character {
            '_' if previous == '.' => identifier.push('X'),
            '_' | '.' if precedes_word => {}
            '.' => identifier.push('_'),
            _ if previous.is_ascii_alphabetic() => identifier.push(character),
            _ => identifier.push(character.to_ascii_uppercase()),
        }
        previous = character;
    }
    identifier
}

/// Converts any text to an identifier. Punctuation becomes underscores, and one more goes in front
/// of a keyword or of text that does not start with a letter.
pub(super) fn sanitized(text: &str) -> String {
    let identifier = text.replace(|c: char| !c.is_alphanumeric(), "_");
    if identifier.starts_with(char::is_alphabetic) && !is_keyword(&identifier) {
        identifier
    } else {
        format!("_{identifier}")
    }
}

#[rustfmt::skip]
fn is_keyword(name: &str) -> bool {
    matches!(
        name,
        "break" | "case" | "chan" | "const" | "continue" | "default" | "defer" | "else"
            | "fallthrough" | "for" | "func" | "go" | "goto" | "if" | "import" | "interface" | "map"
            | "package" | "range" | "return" | "select" | "struct" | "switch" | "type" | "var"
    )
}

/// A string literal.
pub(super) fn quote(text: &str) -> String {
    quote_bytes(text.as_bytes())
}

/// A string literal whose bytes need not be UTF-8. Printable characters are kept, and all others get
/// their shortest escape.
pub(super) fn quote_bytes(bytes: &[u8]) -> String {
    let mut literal = String::with_capacity(bytes.len() + 2);
    literal.push('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' => literal.push_str("\\\""),
                '\\' => literal.push_str("\\\\"),
                ' '..='~' => literal.push(character),
                '\x07' => literal.push_str("\\a"),
                '\x08' => literal.push_str("\\b"),
                '\t' => literal.push_str("\\t"),
                '\n' => literal.push_str("\\n"),
                '\x0b' => literal.push_str("\\v"),
                '\x0c' => literal.push_str("\\f"),
                '\r' => literal.push_str("\\r"),
                '\0'..='\x7f' => push_escape(&mut literal, 'x', 2, character.into()),
                _ if is_printable(character) => literal.push(character),
                '\0'..='\u{ffff}' => push_escape(&mut literal, 'u', 4, character.into()),
                _ => push_escape(&mut literal, 'U', 8, character.into()),
            }
        }
        for byte in chunk.invalid() {
            push_escape(&mut literal, 'x', 2, (*byte).into());
        }
    }
    literal.push('"');
    literal
}

/// Appends a hexadecimal escape such as `\x1b`.
fn push_escape(literal: &mut String, letter: char, digits: usize, value: u32) {
    write!(literal, "\\{letter}{value:0digits$x}").expect("a string takes any text");
}

/// Returns whether a character beyond ASCII is a letter, mark, number, punctuation or symbol.
fn is_printable(character: char) -> bool {
    static PRINTABLE: LazyLock<ClassUnicode> =
        LazyLock::new(|| match regex_syntax::parse(r"[\pL\pM\pN\pP\pS]").map(Hir::into_kind) {
            Ok(HirKind::Class(Class::Unicode(class))) => class,
            _ => unreachable!("the pattern is a Unicode class"),
        });
    let ranges = PRINTABLE.ranges();
    let next = ranges.partition_point(|range| range.end() < character);
    ranges.get(next).is_some_and(|range| range.start() <= character)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers_are_those_of_protoc_gen_go() {
        for (name, expected) in [
            ("foo_bar", "FooBar"),
            ("foo_2bar", "Foo_2Bar"),
            ("_foo", "XFoo"),
            ("fooBar__baz", "FooBar_Baz"),
            ("Outer.Inner", "Outer_Inner"),
            ("Outer.inner", "OuterInner"),
            ("a._b", "A_XB"),
            ("FOO_BAR", "FOO_BAR"),
            ("type", "Type"),
        ] {
            assert_eq!(camel(name), expected, "{name}");
        }
        for (text, expected) in [
            ("shop/v1/order.proto", "shop_v1_order_proto"),
            ("type", "_type"),
            ("3d", "_3d"),
            ("grüße", "grüße"),
        ] {
            assert_eq!(sanitized(text), expected, "{text}");
        }
    }

    #[test]
    fn literals_are_those_that_go_prints() {
        for (bytes, expected) in [
            (b"a\"\\\n\t\r\x00\x7f".as_slice(), r#""a\"\\\n\t\r\x00\x7f""#),
            (
                "grün ☺ \u{200b} \u{e000}\u{feff}\u{a0}".as_bytes(),
                "\"grün ☺ \\u200b \\ue000\\ufeff\\u00a0\"",
            ),
            ("e\u{301} \u{10ffff}".as_bytes(), "\"e\u{301} \\U0010ffff\""),
            (b"\xff\xfea\xe2\x82".as_slice(), r#""\xff\xfea\xe2\x82""#),
        ] {
            assert_eq!(quote_bytes(bytes), expected);
        }
    }
}
