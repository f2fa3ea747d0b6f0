//! Sanitizes schema comments, which are untrusted input.
//!
//! Compilers disagree about control characters: a lone CR is an error in Rust, a byte order mark is
//! one in Go, and U+2028 ends a JavaScript comment. Language-specific escaping is done in `lower/`.

use prost_types::{SourceCodeInfo, source_code_info::Location};
use qwerq_proto::printable;

/// Leaves no control character in a file's comments but line feeds and tabs. Call it wherever a
/// file is decoded for its comments.
pub(crate) fn clean(source: Option<&mut SourceCodeInfo>) {
    let is_unwanted = |c: char| printable::is_control(c) && !matches!(c, '\n' | '\t');
    for location in source.into_iter().flat_map(|source| &mut source.location) {
        let attached =
            [&mut location.leading_comments, &mut location.trailing_comments].into_iter().flatten();
        for comment in attached
            .chain(&mut location.leading_detached_comments)
            .filter(|comment| comment.contains(is_unwanted))
        {
            *comment = comment
                .replace("\r\n", "\n")
                .replace(printable::is_invisible_control, "")
                .replace(is_unwanted, " ");
        }
    }
}

/// Returns an element's leading and trailing comments as paragraphs, without a final line feed.
pub(crate) fn text(location: &Location) -> String {
    let comments = [&location.leading_comments, &location.trailing_comments].into_iter().flatten();
    let paragraphs: Vec<String> = comments.map(|comment| plain(comment)).collect();
    paragraphs.join("\n\n").trim_matches('\n').to_owned()
}

/// Removes the space that follows each comment mark, and trailing whitespace.
fn plain(comment: &str) -> String {
    let lines =
        comment.trim_end().lines().map(|line| line.strip_prefix(' ').unwrap_or(line).trim_end());
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_keeps_only_its_own_indentation() {
        assert_eq!(plain(" a  \r\n   b\r\n"), "a\n  b");
    }
}
