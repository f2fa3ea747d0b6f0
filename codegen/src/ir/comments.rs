//! Sanitizes schema comments, which are untrusted input.
//!
//! Compilers disagree about control characters: a lone CR is an error in Rust, a byte order mark is
//! one in Go, and U+2028 ends a JavaScript comment. Language-specific escaping is done in `lower/`.

use prost_types::SourceCodeInfo;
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
