//! Compiles in-memory sources, such as those received over HTTP, without file system access.

use std::{collections::BTreeMap, path::Path};

use super::link::link;
use super::load::{Files, load};
use super::mistake::SourceError;
use super::parse::ParsedFile;
use super::{CompileError, Compiled, Sources, hints, output};

/// Texts by the name that imports use.
struct Texts<'a> {
    files: &'a BTreeMap<String, String>,
    sources: Sources,
}

impl Files for Texts<'_> {
    fn open(&mut self, name: &str) -> Result<Option<ParsedFile>, SourceError> {
        self.files.get(name).map(|text| self.sources.file(name, Path::new(name), text)).transpose()
    }

    fn sources(&mut self) -> &mut Sources {
        &mut self.sources
    }

    fn has(&self, name: &str) -> bool {
        self.files.contains_key(name)
    }
}

/// Compiles the file `root` of `files`; imports are looked for among them, and among protobuf's
/// own.
///
/// # Errors
/// Returns the first error found, with its location and a suggested fix.
pub fn compile_texts(
    root: &str,
    files: &BTreeMap<String, String>,
) -> Result<Compiled, CompileError> {
    let mut texts = Texts { files, sources: Sources::default() };
    match load(root, &mut texts).and_then(link) {
        Ok(linked) => Ok(output(linked, texts.sources, root.to_owned())),
        Err(mistake) => {
            let help = |missing: &str| {
                hints::misspelled_import(missing).unwrap_or_else(|| {
                    format!(
                        "`{missing}` is not among the files: send it too, under its import path"
                    )
                })
            };
            Err(CompileError(texts.sources.explain(mistake, Path::new(root), help)))
        }
    }
}

/// Parses `text` as the contents of `file`, without resolving its imports or names.
pub(crate) fn check_syntax(file: &Path, text: &str) -> Result<(), CompileError> {
    let mut sources = Sources::default();
    match sources.file("checked.proto", file, text) {
        Ok(_) => Ok(()),
        Err(mistake) => Err(CompileError(sources.explain(mistake, file, str::to_owned))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(files: &[(&str, &str)]) -> BTreeMap<String, String> {
        files.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
    }

    #[test]
    fn imports_are_found_among_the_texts_and_nowhere_else() {
        let order = "syntax = \"proto3\"; import \"shop/item.proto\"; import \
            \"google/protobuf/timestamp.proto\"; message Order { Item item = 1; \
            google.protobuf.Timestamp at = 2; }";
        let item = "syntax = \"proto3\"; message Item { string id = 1; }";
        let compiled = compile_texts(
            "order.proto",
            &files(&[("order.proto", order), ("shop/item.proto", item)]),
        )
        .expect("good text");
        assert_eq!(compiled.messages, ["Order"]);
        assert_eq!(
            compiled.sources.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>(),
            ["order.proto", "shop/item.proto"]
        );

        let error = compile_texts("order.proto", &files(&[("order.proto", order)]))
            .expect_err("an import is missing")
            .to_string();
        assert!(error.contains("shop/item.proto") && error.contains("send it too"), "{error}");
    }

    #[test]
    fn errors_include_their_location() {
        let error = compile_texts(
            "a.proto",
            &files(&[("a.proto", "syntax = \"proto3\";\nmessage A { Nothing n = 1; }")]),
        );
        let error = error.expect_err("no such type").to_string();
        assert!(error.contains("a.proto:2:"), "{error}");
    }
}
