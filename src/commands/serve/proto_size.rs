//! Estimates the memory needed to compile uploaded .proto text.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_codegen::compile::{split_tokens, with_hidden_lines};

/// The peak memory for compiling a field or another definition, in bytes. All factors are measured.
const PER_DEFINITION: u64 = 2_400;
const PER_ENUM_VALUE: u64 = 1_300;
const PER_BYTE: u64 = 16;

/// Estimates the peak memory for compiling the file `root` of `files`, in bytes. Like the compiler,
/// it ignores the files that `root` does not import.
pub(super) fn compile_memory(root: &str, files: &BTreeMap<String, String>) -> u64 {
    let mut bytes = 0;
    let mut seen = BTreeSet::from([root]);
    let mut pending = vec![root];
    while let Some(path) = pending.pop() {
        let Some(text) = files.get(path) else { continue };
        bytes += text.len() as u64 * PER_BYTE;

        // If a bare CR ends a comment, the compiler may parse the text in both ways.
        let revealed = with_hidden_lines(text).unwrap_or_default();
        let tokens = split_tokens(text).chain([";"]).chain(split_tokens(&revealed));

        // The first three tokens of a statement are enough to tell its kind.
        let mut statement: Vec<&[u8]> = Vec::new();
        for token in tokens.map(str::as_bytes) {
            match (token, statement.as_slice()) {
                (b";", [_, b"=", _]) => bytes += PER_ENUM_VALUE,
                (b";", [b"import", .., [b'"' | b'\'', path @ .., _]]) => {
                    if let Ok(path) = str::from_utf8(path)
                        && let Some((path, _)) = files.get_key_value(path)
                        && seen.insert(path)
                    {
                        pending.push(path);
                    }
                }
                (b";", []) | (b"}", _) => {}
                (b";" | b"{", _) => bytes += PER_DEFINITION,
                _ => {
                    statement.push(token);
                    statement.truncate(3);
                    continue;
                }
            }
            statement.clear();
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_strings_hold_no_definitions() {
        let text = r#"/* {a; b;} */ message A { string a = 1 [json_name = "{;}"]; }; // c; d;
            enum E { ZERO = 0; MINUS = -1 [deprecated = true]; }"#;
        let files = BTreeMap::from([("a.proto".to_owned(), text.to_owned())]);

        assert_eq!(
            compile_memory("a.proto", &files),
            text.len() as u64 * PER_BYTE + 3 * PER_DEFINITION + 2 * PER_ENUM_VALUE
        );
    }

    #[test]
    fn definitions_after_a_comment_that_ends_with_a_bare_cr_count() {
        let text = "// Ours.\rmessage A {\rstring a = 1;\r}\r";
        let files = BTreeMap::from([("a.proto".to_owned(), text.to_owned())]);

        let expected = text.len() as u64 * PER_BYTE + 2 * PER_DEFINITION;
        assert_eq!(compile_memory("a.proto", &files), expected);
    }

    #[test]
    fn each_imported_file_counts_once_and_the_others_do_not() {
        let texts = [
            ("a.proto", "\u{feff}import public 'b.proto';\r\nimport \"missing.proto\";"),
            ("b.proto", "import \"a.proto\"; import \"shop/c.proto\";"),
            ("shop/c.proto", "message C {}"),
            ("unused.proto", "message Unused {}"),
        ];
        let files = BTreeMap::from(texts.map(|(path, text)| (path.to_owned(), text.to_owned())));
        let imported: u64 = texts[..3].iter().map(|(_, text)| text.len() as u64).sum();

        assert_eq!(compile_memory("a.proto", &files), imported * PER_BYTE + PER_DEFINITION);
    }
}
