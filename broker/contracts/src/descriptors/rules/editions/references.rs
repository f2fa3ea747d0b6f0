//! Rejects references to types that are local to another file or imported with `import option`.

use std::collections::HashSet;

use prost::Message as _;

use crate::descriptor_proto::FileDescriptor;
use crate::descriptors::{
    edition_files::EditionFiles,
    error::SchemaError,
    imports::needed_imports,
    not_a_set,
    schema::{LinkedFile, Message},
};
use crate::editions::{Additions, Options, Syntax, Visibility, own_feature};

/// The end of `reserved 1 to max`.
const NUMBERS_END: i32 = 1 << 29;

/// The visibility information of each file, in file order.
pub(super) struct References<'a>(Vec<File<'a>>);

struct File<'a> {
    package: &'a str,
    additions: Additions,
    /// The value of `features.default_symbol_visibility`.
    default: &'static str,
    /// The files whose types it can use. `None` if it has no `import option`, in which case the
    /// compiler has already checked its imports.
    imports: Option<HashSet<String>>,
}

impl<'a> References<'a> {
    pub(super) fn new(files: &'a EditionFiles) -> Result<References<'a>, SchemaError> {
        let far = needed_imports(&files.raw_files)?;
        let file = |(at, linked): (usize, &'a LinkedFile)| {
            let additions = Additions::read(&files.raw_files[at]).map_err(not_a_set)?;
            let by_edition = if linked.syntax == Syntax::Edition2024 {
                "EXPORT_TOP_LEVEL"
            } else {
                "EXPORT_ALL"
            };
            let default = own_feature(&linked.options, Options::File, "default_symbol_visibility")
                .unwrap_or(by_edition);
            let mut imports = None;
            if !additions.option_imports.is_empty() {
                let near = FileDescriptor::decode(files.raw_files[at].clone())
                    .map_err(not_a_set)?
                    .dependency;
                imports = Some(
                    near.into_iter()
                        .chain(far.iter().flat_map(|far| far[at].iter().cloned()))
                        .collect(),
                );
            }
            Ok(File { package: &linked.package, additions, default, imports })
        };
        files.schema.files.iter().enumerate().map(file).collect::<Result<_, _>>().map(References)
    }

    /// Whether the file at index `at` imports the types of `definer`, and not only its options.
    pub(super) fn imports_types(&self, at: usize, definer: &str) -> bool {
        self.0[at].imports.as_ref().is_none_or(|imports| imports.contains(definer))
    }

    /// Whether a type is local to its defining file, which has index `at`.
    pub(super) fn is_local(&self, at: usize, full_name: &str) -> bool {
        let file = &self.0[at];
        match (file.additions.visibility.get(full_name), file.default) {
            (Some(visibility), _) => *visibility == Visibility::Local,
            (None, "EXPORT_ALL") => false,
            (None, "EXPORT_TOP_LEVEL") => !file.is_top_level(full_name),
            (None, _) => true,
        }
    }

    /// Whether a type may be nested in a message. With `STRICT`, the only nested type that may have
    /// `export` is an enum in a `namespace`: a local top-level message that reserves all numbers.
    pub(super) fn may_be_nested(
        &self,
        at: usize,
        full_name: &str,
        namespace: Option<&Message>,
    ) -> bool {
        let file = &self.0[at];
        let is_namespace = |message: &Message| {
            let reserves_all = matches!(&message.reserved_ranges[..], [range] if (range.start, range.end) == (1, NUMBERS_END));
            reserves_all
                && file.is_top_level(&message.full_name)
                && self.is_local(at, &message.full_name)
        };
        file.default != "STRICT"
            || file.additions.visibility.get(full_name) != Some(&Visibility::Export)
            || namespace.is_some_and(is_namespace)
    }
}

impl File<'_> {
    fn is_top_level(&self, full_name: &str) -> bool {
        full_name.rsplit_once('.').map_or("", |(scope, _)| scope) == self.package
    }
}
