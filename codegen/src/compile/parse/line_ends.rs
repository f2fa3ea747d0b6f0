//! Handles carriage returns (CR) without a line feed, which classic Mac OS used as line ends.
//!
//! To protoc a bare CR is a space, so a `//` comment also covers the lines that follow it. A text
//! in which no comment hides anything is compiled unchanged, because locks record its positions.

use super::tokens::split_tokens;

/// Returns the offsets of the CRs that no line feed follows.
fn bare_returns(text: &str) -> impl Iterator<Item = usize> {
    let returns = memchr::memchr_iter(b'\r', text.as_bytes());
    returns.filter(|at| text.as_bytes().get(at + 1) != Some(&b'\n'))
}

/// Returns whether all lines end with a bare CR. A tool may have appended a final line feed.
pub(crate) fn has_cr_line_ends(text: &str) -> bool {
    !text.trim_end().contains('\n') && bare_returns(text).nth(1).is_some()
}

/// Returns the text with a line feed in place of each bare CR, if that changes its tokens.
#[must_use]
pub fn with_hidden_lines(text: &str) -> Option<String> {
    bare_returns(text).next()?;
    let lines: Vec<String> = text.split("\r\n").map(|part| part.replace('\r', "\n")).collect();
    let revealed = lines.join("\r\n");
    split_tokens(text).ne(split_tokens(&revealed)).then_some(revealed)
}

/// Returns the offset of the last bare CR before the first token that only `revealed` has.
pub(super) fn first_hidden_line(text: &str, revealed: &str) -> usize {
    let before = super::tokens::read(text).tokens;
    let after = super::tokens::read(revealed).tokens;
    let shared = before.iter().zip(&after).take_while(|(old, new)| old.start == new.start).count();
    let hidden = after.get(shared).map_or(text.len(), |token| token.start);
    bare_returns(text).take_while(|at| *at < hidden).last().unwrap_or(0)
}
