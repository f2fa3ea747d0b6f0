//! Splits prost-build's output into runs of whole items.
//!
//! A syntax tree cannot move between threads, and is many times as large as its text. Formatting
//! one chunk at a time uses all cores and little memory.

use std::collections::HashSet;

/// A chunk ends with the first item that reaches this size.
const CHUNK_BYTES: usize = 16 << 10;

/// prost-build indents all closing braces but those of top-level items.
const ITEM_END: &str = "\n}\n";

/// Rust source, and the path of the module that it belongs to.
pub(super) type Chunk<'a> = (&'a [String], &'a str);

/// Splits the text of each package. Returns `None` if the chunks would depend on each other,
/// because a message's module must be merged with a package or with another message's module.
pub(super) fn split<'a>(packages: &[Chunk<'a>]) -> Option<Vec<Chunk<'a>>> {
    if has_duplicate_module(packages) {
        return None;
    }

    let mut chunks = Vec::new();
    for &(path, text) in packages {
        let mut start = 0;
        for (at, _) in text.match_indices(ITEM_END) {
            let end = at + ITEM_END.len();
            if end - start >= CHUNK_BYTES {
                chunks.push((path, &text[start..end]));
                start = end;
            }
        }
        chunks.push((path, &text[start..]));
    }
    Some(chunks)
}

fn has_duplicate_module(packages: &[Chunk<'_>]) -> bool {
    // Each module's parent and name.
    let mut modules: HashSet<(&[String], &str)> = HashSet::new();
    for &(path, _) in packages {
        for (depth, name) in path.iter().enumerate() {
            modules.insert((&path[..depth], name.as_str()));
        }
    }

    for &(path, text) in packages {
        for line in text.lines() {
            if let Some(rest) = line.strip_prefix("pub mod ")
                && !modules.insert((path, rest.trim_end_matches(" {")))
            {
                return true;
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_split_between_top_level_items() {
        let text = "impl A {\n    fn a() {\n    }\n}\n".repeat(1000);
        let chunks = split(&[(&[], &text)]).expect("it has no modules");

        assert_eq!(chunks.len(), 2);
        assert!(chunks[1].1.starts_with("impl A"));
        assert_eq!([chunks[0].1, chunks[1].1].concat(), text);
    }

    #[test]
    fn modules_that_must_be_merged_are_not_split() {
        let module = "pub mod order {\n}\n";
        let package = ["order".to_owned(), "v1".to_owned()];

        assert!(split(&[(&[], module)]).is_some());
        assert!(split(&[(&[], &module.repeat(2))]).is_none());
        assert!(split(&[(&[], module), (&package, "")]).is_none());
    }
}
