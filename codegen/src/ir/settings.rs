//! The settings of one output, apart from its language and contracts.

use std::collections::{BTreeMap, BTreeSet};

use crate::file_paths::FilePaths;
use crate::groups::Groups;
use crate::members::KnownMembers;
use crate::routers::Routers;

/// Settings for [`generate_with`](crate::generate_with). Start from the default and set fields.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Settings {
    /// The member names of an earlier run, which are preserved.
    pub known: KnownMembers,
    /// The output paths of an earlier run, which are preserved.
    pub file_paths: FilePaths,
    /// All languages but Rust: the field paths that consumers read, by queue.
    pub subset: BTreeMap<String, Vec<String>>,
    /// The declared consumer groups. Each gets a constant.
    pub groups: Groups,
    /// The job types, for which routers are generated. See
    /// [`Config::routers`](crate::config::Config::routers).
    pub routers: Routers,
    /// Whether the generated code checks value rules.
    pub validates: bool,
    /// Whether unknown keys, missing fields and undeclared groups are compile errors, as far as the
    /// language can express that.
    pub strict: bool,
    /// The queues that are declared without `keep_finished`. Strict clients cannot wait for their
    /// messages.
    pub without_records: BTreeSet<String>,
    /// Python and Rust: maps .proto files to the root module of their existing code. See
    /// [`crate::file_map`] for the keys. Go and TypeScript have `files` in their own options.
    pub files: BTreeMap<String, String>,
    /// Go: the `go_package` import paths that are imported instead of generated.
    pub go_imports: BTreeSet<String>,
    /// Go: whether each package of `go_imports` gets aliases at the path that its copy would have.
    pub go_aliases: bool,
    /// Rust: maps protobuf paths to existing Rust types or modules, like prost-build's
    /// `extern_path`.
    pub extern_path: BTreeMap<String, String>,
    /// Rust: (protobuf path, attribute) pairs, like prost-build's `type_attribute`.
    pub type_attributes: Vec<(String, String)>,
    /// Rust: (protobuf path, attribute) pairs, like prost-build's `field_attribute`.
    pub field_attributes: Vec<(String, String)>,
    /// Rust: whether the handler trait of each router has an associated `Error` type.
    pub router_error_type: bool,
    /// TypeScript: whether each file is marked with `@ts-nocheck`.
    pub ts_nocheck: bool,
}
