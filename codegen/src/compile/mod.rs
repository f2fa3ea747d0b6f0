//! Compiles `.proto` source or a prebuilt descriptor set to an encoded FileDescriptorSet that
//! includes all imports.
//!
//! Descriptors stay encoded because prost's types drop custom options. `protox` parses each file
//! and `prost-reflect` resolves names and options. Both would recurse over imports, so this module
//! drives the traversal.
//!
//! `parse` parses one file, `include` locates imports, `load` follows them, and `link` resolves
//! names. `edition` adds edition support, and `descriptor_set` reads the output of protoc and buf.

mod common_types;
mod descriptor_set;
mod edition;
pub(crate) mod hints;
mod include;
mod link;
mod load;
mod mistake;
mod option_places;
mod parse;
pub mod service;
mod texts;

use std::{
    collections::HashSet,
    fs,
    path::{Path, PathBuf},
};

use heck::ToSnakeCase;
use prost::bytes::Bytes;
use prost_types::{DescriptorProto, FileDescriptorProto, MethodDescriptorProto};

use crate::descriptor::{decode, qualified};
use crate::diagnostic::Diagnostic;
pub(crate) use descriptor_set::{BUILT_IN, is_output_path};
use include::{IncludeDirs, Sources, import_help};
use link::Linked;
use mistake::SourceError;
pub(crate) use parse::{hidden_code_warning, line_ends::has_cr_line_ends, tokens};
#[doc(hidden)]
pub use parse::{line_ends::with_hidden_lines, tokens::split_tokens};
pub(crate) use texts::check_syntax;
pub use texts::compile_texts;

/// The result of compiling a root file and its imports.
#[derive(Debug, Clone)]
pub struct Compiled {
    /// A `google.protobuf.FileDescriptorSet`, raw, imports before the files that import them.
    pub descriptor_set: Vec<u8>,
    /// The import name and source of each file that was read, excluding built-in and bundled files.
    /// Empty for a prebuilt descriptor set.
    pub sources: Vec<(String, String)>,
    /// The root file's import name. For a prebuilt set, the names of all but the well-known files.
    pub roots: Vec<String>,
    /// Full names of the messages in `roots`, including nested messages, in source order.
    pub messages: Vec<String>,
    /// Full names of the messages of imported files, well-known types included.
    pub imported_messages: Vec<String>,
    /// The root file's services.
    pub services: Vec<Service>,
    /// Rule violations that protoc rejects. New contracts must not have any, while stored contracts
    /// keep working, so the caller decides whether they are errors or warnings.
    pub breaches: Vec<Breach>,
}

impl Compiled {
    /// Returns warnings about source text that compiles, but probably not as intended.
    #[must_use]
    pub fn warnings(&self) -> Vec<Diagnostic> {
        self.sources.iter().filter_map(|(name, text)| hidden_code_warning(name, text)).collect()
    }

    /// Whether a message of that full name exists in the root file or its imports.
    #[must_use]
    pub fn has_message(&self, full_name: &str) -> bool {
        self.messages.iter().chain(&self.imported_messages).any(|name| name == full_name)
    }
}

/// A violation of a protobuf rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Breach {
    /// The file's import name.
    pub file: String,
    /// The violation's location, description and suggested fix.
    pub diagnostic: Diagnostic,
}

/// A service of the root file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    /// Full name, without a leading dot.
    pub name: String,
    /// Its methods, in the order of the text.
    pub methods: Vec<Method>,
}

impl Service {
    /// Returns the default queue name prefix, such as `pricing_desk` for `shop.v1.PricingDesk`.
    #[must_use]
    pub fn queue_prefix(&self) -> String {
        crate::service::default_prefix(&self.name)
    }
}

/// One rpc.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Method {
    /// The name as written, `GetQuote`.
    pub name: String,
    /// Full name of the request type.
    pub input: String,
    /// Full name of the reply type.
    pub output: String,
    /// Whether the client or the server streams; such an rpc cannot be a CALL.
    pub streaming: bool,
}

impl Method {
    /// Returns the RPC's queue name, such as `<prefix>.get_quote` for `GetQuote`.
    #[must_use]
    pub fn queue(&self, prefix: &str) -> String {
        format!("{prefix}.{}", self.name.to_snake_case())
    }
}

/// Why a file did not compile: `file:line:column: message`, then what to do.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct CompileError(pub Diagnostic);

/// Compiles `file`, looking for imports in `includes`, then in the file's own directory. It may be
/// a pipe. A file that is not `.proto` text is taken as a FileDescriptorSet that protoc or buf
/// made, whatever it is called.
///
/// # Errors
/// Returns the first error found, with its location and a suggested fix.
pub fn compile(file: &Path, includes: &[PathBuf]) -> Result<Compiled, CompileError> {
    let bytes = fs::read(file).map_err(|error| {
        CompileError(
            Diagnostic::error(format!("cannot read it: {error}"))
                .at(file.display().to_string(), None)
                .help(
                    "pass the path of a .proto file, or of a descriptor set made by protoc or buf",
                ),
        )
    })?;
    if is_descriptor_set(file, &bytes) {
        return read_descriptor_set(&bytes, &file.display().to_string());
    }
    compile_text(file, bytes, includes)
}

/// Reads a FileDescriptorSet built by protoc or buf. `shown` is its name in error messages.
///
/// # Errors
/// Returns the first error found, with its location and a suggested fix.
pub fn read_descriptor_set(bytes: &[u8], shown: &str) -> Result<Compiled, CompileError> {
    let set = descriptor_set::complete(bytes, shown)?;
    let roots: Vec<_> =
        set.files.iter().filter(|f| !is_built_in(f.name())).map(|f| f.name().to_owned()).collect();
    Ok(Compiled { breaches: set.breaches, ..compiled(set.raw, Vec::new(), &set.files, roots) })
}

/// Whether `google/protobuf/...` of that name is built into the compiler.
pub(crate) fn is_built_in(name: &str) -> bool {
    BUILT_IN.contains(&name)
}

/// Detects a descriptor set by content, since a small set can be valid UTF-8. The file name matters
/// only if the content does not decode.
fn is_descriptor_set(file: &Path, bytes: &[u8]) -> bool {
    if descriptor_set::is_decodable_set(bytes) {
        return true;
    }
    match file.extension().and_then(|e| e.to_str()) {
        Some("proto") => false,
        Some("binpb" | "pb" | "desc" | "fds" | "protoset") => true,
        // A damaged set still starts with the file tag. Anything else is treated as source text.
        _ => {
            bytes.first() == Some(&descriptor_set::FILE_KEY) && std::str::from_utf8(bytes).is_err()
        }
    }
}

/// Compiles `bytes` as the contents of `file`, which need not exist.
pub(crate) fn compile_text(
    file: &Path,
    bytes: Vec<u8>,
    includes: &[PathBuf],
) -> Result<Compiled, CompileError> {
    let mut dirs = IncludeDirs::new(file, bytes, includes)?;
    let root = dirs.root_name().to_owned();
    match load::load(&root, &mut dirs).and_then(link::link) {
        Ok(linked) => Ok(output(linked, dirs.sources, root)),
        Err(mistake) => Err(CompileError(
            dirs.sources.explain(mistake, file, |missing| import_help(missing, includes, file)),
        )),
    }
}

/// The result of [`compile_together`].
pub(crate) struct Batch {
    /// The encoded FileDescriptorProtos, imports first.
    pub(crate) files: Vec<Bytes>,
    /// As [`Compiled::sources`].
    pub(crate) sources: Vec<(String, String)>,
}

/// Compiles the files with these import names in one pass, searching only `includes`.
///
/// # Errors
/// Returns the name of a file that is invalid or conflicts with the others, for example by
/// redefining a type. Compile that file separately.
pub(crate) fn compile_together(
    names: &[&str],
    includes: &[PathBuf],
) -> Result<Batch, Option<String>> {
    let file_of = |mistake| match mistake {
        SourceError::In { file, .. } => file,
        SourceError::Diagnostic(_) => None,
    };
    let mut dirs = IncludeDirs::of_all(names, includes);
    let root = dirs.root_name().to_owned();
    let mut files = load::load(&root, &mut dirs).map_err(file_of)?;
    // Drop the synthetic root.
    files.pop();
    let Linked { files, breaches } = link::link(files).map_err(file_of)?;
    // Two files may each be right, and break a rule only together.
    match dirs.sources.breaches(breaches).first() {
        None => Ok(Batch { files, sources: dirs.sources.into_texts() }),
        Some(breach) => Err(Some(breach.file.clone())),
    }
}

/// Builds the compilation result from the linked files.
fn output(linked: Linked, sources: Sources, root: String) -> Compiled {
    let Linked { files, breaches } = linked;
    let descriptor_set = qwerq_contracts::descriptor_set(&files);
    let files: Vec<_> = files
        .iter()
        .map(|raw| decode::definitions(raw).expect("the compiler's own output decodes"))
        .collect();
    let breaches = sources.breaches(breaches);
    Compiled { breaches, ..compiled(descriptor_set, sources.into_texts(), &files, vec![root]) }
}

fn compiled(
    descriptor_set: Vec<u8>,
    sources: Vec<(String, String)>,
    files: &[FileDescriptorProto],
    roots: Vec<String>,
) -> Compiled {
    let mut messages = Vec::new();
    let mut imported_messages = Vec::new();
    let mut services = Vec::new();
    let is_root: HashSet<&str> = roots.iter().map(String::as_str).collect();
    for file in files {
        let root = is_root.contains(file.name());
        let names = if root { &mut messages } else { &mut imported_messages };
        for message in &file.message_type {
            collect_messages(file.package(), message, names);
        }
        if root {
            services.extend(services_of(file));
        }
    }

    Compiled {
        descriptor_set,
        sources,
        roots,
        messages,
        imported_messages,
        services,
        breaches: Vec::new(),
    }
}

/// The services of a file.
pub(crate) fn services_of(file: &FileDescriptorProto) -> impl Iterator<Item = Service> {
    let method = |method: &MethodDescriptorProto| Method {
        name: method.name().to_owned(),
        input: method.input_type().trim_start_matches('.').to_owned(),
        output: method.output_type().trim_start_matches('.').to_owned(),
        streaming: method.client_streaming() || method.server_streaming(),
    };
    file.service.iter().map(move |service| Service {
        name: qualified(file.package(), service.name()),
        methods: service.method.iter().map(method).collect(),
    })
}

fn collect_messages(scope: &str, message: &DescriptorProto, names: &mut Vec<String>) {
    if message.options.as_ref().is_some_and(|options| options.map_entry()) {
        return;
    }
    let name = qualified(scope, message.name());
    names.push(name.clone());
    for nested in &message.nested_type {
        collect_messages(&name, nested, names);
    }
}

#[cfg(test)]
mod tests;
