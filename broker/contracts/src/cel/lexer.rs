//! Splits the text of an expression into tokens.

use super::{
    error::{Compiled, diagnostic},
    program::Constant,
};

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token<'t> {
    Name(&'t str),
    /// A name in backticks, for a field whose name is a keyword.
    Quoted(&'t str),
    /// An integer literal without its sign. The parser applies the sign and checks the range.
    Int(u64),
    Literal(Constant),
    Symbol(&'static str),
    End,
}

/// Longer symbols come first, so that they match before their prefixes.
const SYMBOLS: [&str; 24] = [
    "==", "!=", "<=", ">=", "&&", "||", "<", ">", "!", "+", "-", "*", "/", "%", "?", ":", ".", ",",
    "(", ")", "[", "]", "{", "}",
];

/// Operators of other languages, each with a hint at its CEL equivalent.
const FOREIGN: [(&str, &str); 9] = [
    ("===", "write `==`"),
    ("!==", "write `!=`"),
    ("<>", "write `!=`"),
    ("=~", "write `text.matches(\"pattern\")`"),
    ("=>", "write `>=`; a condition on a list is `list.exists(x, condition)`"),
    ("=<", "write `<=`"),
    (".?", "test the field with `has(a.b)`"),
    ("?.", "write `.`: an unset message reads as its default values"),
    ("[?", "test the key with `key in map`"),
];

/// The tokens with their offsets. The last one is `End`.
pub(super) fn tokens(text: &str) -> Compiled<Vec<(usize, Token<'_>)>> {
    let mut tokens = Vec::new();
    let mut at = 0;
    while let Some(c) = text[at..].chars().next() {
        let rest = &text[at..];
        if c.is_ascii_whitespace() {
            at += 1;
        } else if rest.starts_with("//") {
            at += rest.find('\n').unwrap_or(rest.len());
        } else {
            let (token, bytes) = token(rest, c, at)?;
            tokens.push((at, token));
            at += bytes;
        }
    }
    tokens.push((text.len(), Token::End));
    Ok(tokens)
}

/// The token that `rest` begins with, and its length.
fn token(rest: &str, first: char, at: usize) -> Compiled<(Token<'_>, usize)> {
    let is_digit_at = |index: usize| rest.as_bytes().get(index).is_some_and(u8::is_ascii_digit);
    if is_digit_at(0) || first == '.' && is_digit_at(1) {
        return number(rest, at);
    }
    let word = &rest[..word_bytes(rest)];
    if rest[word.len()..].starts_with(['"', '\''])
        && matches!(word.to_ascii_lowercase().as_str(), "" | "r" | "b" | "br" | "rb")
    {
        return string(rest, word, at);
    }

    if !word.is_empty() {
        let token = match word {
            "true" | "false" => Token::Literal(Constant::Bool(word == "true")),
            "null" => Token::Literal(Constant::Null),
            "in" => Token::Symbol("in"),
            name => Token::Name(name),
        };
        return Ok((token, word.len()));
    }

    if first == '`' {
        let (name, _) = rest[1..]
            .split_once('`')
            .ok_or_else(|| diagnostic(at, "the name has no closing backtick"))?;
        return Ok((Token::Quoted(name), name.len() + 2));
    }

    // `a ?.5 : 1.0` is a conditional, not the operator `?.`.
    if let Some((foreign, advice)) = FOREIGN
        .iter()
        .find(|(foreign, _)| rest.starts_with(foreign) && !(first == '?' && is_digit_at(2)))
    {
        return Err(diagnostic(at, format!("there is no operator `{foreign}`")).suggest(*advice));
    }

    if let Some(symbol) = SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol)) {
        return Ok((Token::Symbol(symbol), symbol.len()));
    }
    Err(match first {
        '=' | '&' | '|' => diagnostic(at, format!("there is no operator `{first}`"))
            .suggest(format!("write `{first}{first}`")),
        '“' | '”' | '„' | '‘' | '’' => {
            diagnostic(at, format!("`{first}` is a typographic quote")).suggest("write `\"`")
        }
        _ => diagnostic(at, format!("unexpected character `{}`", first.escape_debug())),
    })
}

fn word_bytes(text: &str) -> usize {
    text.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_').count()
}

fn number(rest: &str, at: usize) -> Compiled<(Token<'_>, usize)> {
    let is_hex = rest.starts_with("0x") || rest.starts_with("0X");
    let continues = |end: usize, with: &[char]| {
        rest[end..]
            .strip_prefix(with)
            .is_some_and(|next| next.starts_with(|c: char| c.is_ascii_digit()))
    };
    let mut end = word_bytes(rest);
    if !is_hex && continues(end, &['.']) {
        end += 1 + word_bytes(&rest[end + 1..]);
    }

    if !is_hex && rest[..end].ends_with(['e', 'E']) && continues(end, &['+', '-']) {
        end += 1 + word_bytes(&rest[end + 1..]);
    }
    let text = &rest[..end];
    let (digits, radix) = if is_hex { (&text[2..], 16) } else { (text, 10) };
    let token = match digits.strip_suffix(['u', 'U']) {
        Some(digits) => u64::from_str_radix(digits, radix)
            .ok()
            .map(|number| Token::Literal(Constant::Uint(number))),
        None if is_hex || !text.contains(['.', 'e', 'E']) => {
            u64::from_str_radix(digits, radix).ok().map(Token::Int)
        }
        None => text
            .parse()
            .ok()
            .filter(|number: &f64| number.is_finite())
            .map(|number| Token::Literal(Constant::Double(number))),
    };
    let advice = super::time::parse_duration(text).map(|_| format!("write `duration(\"{text}\")`"));
    Ok((
        token.ok_or_else(|| {
            diagnostic(at, format!("`{text}` is not a valid 64-bit number")).maybe_suggest(advice)
        })?,
        end,
    ))
}

fn string<'t>(rest: &str, prefix: &str, at: usize) -> Compiled<(Token<'t>, usize)> {
    let is_raw = prefix.contains(['r', 'R']);
    let is_bytes = prefix.contains(['b', 'B']);
    let opened = &rest[prefix.len()..];
    let quote =
        &opened[..if opened.starts_with("\"\"\"") || opened.starts_with("'''") { 3 } else { 1 }];
    let mut content = Vec::new();
    let mut end = prefix.len() + quote.len();
    while !rest.as_bytes()[end..].starts_with(quote.as_bytes()) {
        match rest.as_bytes().get(end) {
            Some(b'\\') if !is_raw => {
                let broken = || {
                    diagnostic(at + end, "invalid escape sequence")
                        .suggest("write `\\\\` for a backslash, or `r\"...\"` for a pattern")
                };
                end += 1 + escape(&rest[end + 1..], is_bytes, &mut content).ok_or_else(broken)?;
            }
            Some(&byte) if quote.len() == 3 || !matches!(byte, b'\n' | b'\r') => {
                content.push(byte);
                end += 1;
            }
            _ => {
                return Err(diagnostic(at, "the string has no closing quote")
                    .suggest(format!("close it with `{quote}`")));
            }
        }
    }

    let constant = if is_bytes {
        Constant::Bytes(content.into())
    } else {
        Constant::String(String::from_utf8_lossy(&content).into())
    };
    Ok((Token::Literal(constant), end + quote.len()))
}

/// Decodes the escape sequence after a backslash into `content`, and returns its length.
fn escape(text: &str, is_bytes: bool, content: &mut Vec<u8>) -> Option<usize> {
    const PLAIN: &[u8] = b"abfnrtv\\'\"`?";
    const MEANT: &[u8] = b"\x07\x08\x0c\n\r\t\x0b\\'\"`?";
    let first = *text.as_bytes().first()?;
    let (digits, radix) = match first {
        b'x' | b'X' => (1..3, 16),
        b'0'..=b'3' => (0..3, 8),
        b'u' if !is_bytes => (1..5, 16),
        b'U' if !is_bytes => (1..9, 16),
        _ => {
            content.push(MEANT[PLAIN.iter().position(|plain| *plain == first)?]);
            return Some(1);
        }
    };
    let number = text
        .get(digits.clone())?
        .chars()
        .try_fold(0, |number, c| Some(number * radix + c.to_digit(radix)?))?;
    if is_bytes {
        content.push(u8::try_from(number).ok()?);
    } else {
        content.extend_from_slice(char::from_u32(number)?.encode_utf8(&mut [0; 4]).as_bytes());
    }
    Some(digits.end)
}
