//! Tokenizes .proto source and records comments that need special handling. Syntax errors are left
//! to the parser.

/// The kind of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TokenKind {
    Word,
    Number,
    Text,
    /// Any other character, by its first byte.
    Sign(u8),
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Token {
    pub(crate) kind: TokenKind,
    pub(crate) start: usize,
    pub(crate) end: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Tokens {
    pub(crate) tokens: Vec<Token>,
    /// Where the blank lines of block comments begin.
    pub(super) blank_lines: Vec<usize>,
    /// The offset of an unterminated block comment.
    pub(super) open_comment: Option<usize>,
    /// The offset of a NUL byte, which protoc treats as the end of a comment.
    pub(super) control_character: Option<usize>,
}

/// A piece of source text.
enum Lexeme {
    Space,
    Comment { is_open: bool },
    Token(TokenKind),
}

pub(crate) fn read(text: &str) -> Tokens {
    let mut read = Tokens::default();
    let mut start = 0;
    while let Some((lexeme, end)) = lexeme_at(text, start) {
        match lexeme {
            Lexeme::Space => {}
            Lexeme::Token(kind) => read.tokens.push(Token { kind, start, end }),
            Lexeme::Comment { is_open } => {
                let comment = &text[start..end];
                if is_open {
                    read.open_comment.get_or_insert(start);
                }
                if let Some(zero) = comment.find('\0') {
                    read.control_character.get_or_insert(start + zero);
                }
                read.blank_lines.extend(blank_lines(comment).map(|at| start + at));
            }
        }
        start = end;
    }
    read
}

/// Returns the text of each token in .proto source. It does not allocate, so it can measure
/// untrusted text before that is compiled.
pub fn split_tokens(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text.trim_start_matches('\u{feff}');
    std::iter::from_fn(move || {
        loop {
            let (lexeme, end) = lexeme_at(rest, 0)?;
            let (piece, remaining) = rest.split_at(end);
            rest = remaining;
            if let Lexeme::Token(_) = lexeme {
                return Some(piece);
            }
        }
    })
}

/// Returns the lexeme that begins at the offset `start`, and the offset of its end.
fn lexeme_at(text: &str, start: usize) -> Option<(Lexeme, usize)> {
    let bytes = text.as_bytes();
    let (kind, end) = match *bytes.get(start)? {
        b' ' | b'\t' | b'\r' | b'\n' | 0x0b | 0x0c => return Some((Lexeme::Space, start + 1)),
        b'/' if matches!(bytes.get(start + 1), Some(b'/' | b'*')) => {
            let (end, is_open) = comment_end(text, start);
            return Some((Lexeme::Comment { is_open }, end));
        }
        b'"' | b'\'' => (TokenKind::Text, literal_end(bytes, start)),
        b'a'..=b'z' | b'A'..=b'Z' | b'_' => {
            let is_letter = |byte: &&u8| byte.is_ascii_alphanumeric() || **byte == b'_';
            (TokenKind::Word, start + bytes[start..].iter().take_while(is_letter).count())
        }
        b'0'..=b'9' => (TokenKind::Number, number_end(bytes, start)),
        sign => (TokenKind::Sign(sign), text.ceil_char_boundary(start + 1)),
    };
    Some((Lexeme::Token(kind), end))
}

/// The end of a comment, and whether the file ends before it does.
fn comment_end(text: &str, start: usize) -> (usize, bool) {
    let rest = &text.as_bytes()[start..];
    if rest[1] == b'/' {
        return (start + rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len()), false);
    }
    let end = rest[2..].windows(2).position(|pair| pair == b"*/");
    (end.map_or(text.len(), |end| start + end + 4), end.is_none())
}

/// The lines of a comment that hold nothing, its first and last line aside.
fn blank_lines(comment: &str) -> impl Iterator<Item = usize> {
    let is_blank =
        |line: &str| line.chars().all(|c| matches!(c, ' ' | '\t' | '\r' | '\u{b}' | '\u{c}'));
    let breaks: Vec<usize> = comment.match_indices('\n').map(|(at, _)| at).collect();
    let blank: Vec<usize> = breaks
        .windows(2)
        .filter(|pair| is_blank(&comment[pair[0] + 1..pair[1]]))
        .map(|pair| pair[0] + 1)
        .collect();
    blank.into_iter()
}

/// The end of a literal; one that is not closed ends with its line.
fn literal_end(bytes: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while let Some(&byte) = bytes.get(at) {
        match byte {
            b'\n' => return at,
            b'\\' => at += 2,
            byte if byte == bytes[start] => return at + 1,
            _ => at += 1,
        }
    }
    bytes.len()
}

fn number_end(bytes: &[u8], start: usize) -> usize {
    let digits =
        |from: usize| from + bytes[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    if bytes[start] == b'0' && matches!(bytes.get(start + 1), Some(b'x' | b'X')) {
        return start
            + 2
            + bytes[start + 2..].iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
    }

    let mut end = digits(start);
    if bytes.get(end) == Some(&b'.') {
        end = digits(end + 1);
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        if bytes.get(end + 1 + sign).is_some_and(u8::is_ascii_digit) {
            end = digits(end + 1 + sign);
        }
    }
    end
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn only_blank_lines_of_block_comments_are_noted() {
        for (text, expected) in [
            ("/* a\n\n  b\n \t\n*/ message A {}\n\n", &[5, 10][..]),
            ("/* a\r\n\r\n b */", &[6]),
            ("// /* a\n\n// */", &[]),
            ("x = \"/*\\\"\n\n*/\"; y = '\\'/*\n\n*/';", &[]),
            ("/* no end\n\n", &[10]),
            ("a / b\n\n/", &[]),
        ] {
            assert_eq!(read(text).blank_lines, expected, "{text:?}");
        }
    }

    #[test]
    fn tokens_never_split_a_character() {
        for text in
            ["reserved 2,\u{a0}3;", "\u{e9}t\u{e9} = \"\\\u{e9}\" '\u{1f980}", "\u{200b}\\\u{feff}"]
        {
            let tokens = read(text).tokens;
            assert!(
                !tokens.is_empty()
                    && tokens.iter().all(|token| text.get(token.start..token.end).is_some()),
                "{text:?}"
            );
        }
    }
}
