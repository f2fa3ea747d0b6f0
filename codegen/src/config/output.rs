//! `[[output]]` tables.

use std::{collections::BTreeMap, path::PathBuf};

use serde::Deserialize;

use super::Texts;
use crate::contract::{ImportSuffix, Runtime};
use crate::settings::Settings;

/// One `[[output]]`: a folder of code in one language.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OutputConfig {
    /// The language.
    pub lang: LanguageName,
    /// The folder that is written to.
    pub out: PathBuf,
    /// The file extension used in TypeScript import paths.
    pub import_suffix: Option<ImportSuffix>,
    /// TypeScript: enums are constant objects, so that Node runs the files as they are.
    pub erasable_syntax: Option<bool>,
    /// Go and proto: the import path of `out`, if it cannot be derived from a go.mod.
    pub module: Option<String>,
    /// Maps .proto files to the location of their generated code. See [`Settings::files`],
    /// [`crate::contract::GoOptions::files`] and [`crate::contract::TypeScriptOptions::files`].
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// The queues to generate clients for, with `*` as a wildcard. Empty selects all queues.
    #[serde(default)]
    pub queues: Vec<String>,
    /// All languages but Rust: the fields that consumers read, such as `lines.article`, by
    /// queue. Consumers of unlisted queues read all fields.
    #[serde(default)]
    pub subset: BTreeMap<String, Vec<String>>,
    /// Go, Python and TypeScript: whether the client runtime is copied or imported as a package.
    pub runtime: Option<Runtime>,
    /// Optional features to generate.
    #[serde(default)]
    pub with: Vec<Addition>,
}

/// A feature of generated code that is opt-in because it needs extra dependencies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Addition {
    /// Go: hooks for OpenTelemetry.
    Otel,
    /// Checks of value rules before a message leaves the program.
    Validate,
}

/// A value of the `lang` key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LanguageName {
    /// `go`
    Go,
    /// `java`
    Java,
    /// `proto`
    Proto,
    /// `python`
    Python,
    /// `rust`
    Rust,
    /// `typescript`
    #[serde(alias = "ts")]
    TypeScript,
}

/// How a Go output treats a file whose `go_package` is outside the output.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum GoPackages {
    /// Import the package if the module can resolve it, unless the output already has a copy.
    #[default]
    Auto,
    /// Always import the package.
    Import,
    /// Always generate a copy in the output.
    Copy,
}

/// All keys of an `[[output]]`. New keys go here, because [`OutputConfig`] is exhaustive.
#[derive(Debug, Clone, Deserialize)]
#[serde(from = "Keys")]
#[non_exhaustive]
pub struct OutputTable {
    /// The language, the folder and the queues.
    pub output: OutputConfig,
    /// The compiler settings that the table determines.
    pub settings: Settings,
    /// Go: whether the packages that `go_package` names are imported.
    pub go_packages: Option<GoPackages>,
    /// Java and proto: the Java package of the services.
    pub java_package: Option<String>,
}

/// The table as it is written. Serde cannot reject unknown keys of a flattened struct.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    lang: LanguageName,
    out: PathBuf,
    import_suffix: Option<ImportSuffix>,
    erasable_syntax: Option<bool>,
    module: Option<String>,
    #[serde(default)]
    files: BTreeMap<String, String>,
    #[serde(default)]
    queues: Vec<String>,
    #[serde(default)]
    subset: BTreeMap<String, Vec<String>>,
    runtime: Option<Runtime>,
    #[serde(default)]
    with: Vec<Addition>,
    strict: Option<bool>,
    go_packages: Option<GoPackages>,
    java_package: Option<String>,
    #[serde(default)]
    extern_path: BTreeMap<String, String>,
    #[serde(default)]
    type_attribute: BTreeMap<String, Texts>,
    #[serde(default)]
    field_attribute: BTreeMap<String, Texts>,
    #[serde(default)]
    router_error_type: bool,
    #[serde(default)]
    ts_nocheck: bool,
}

impl From<Keys> for OutputTable {
    fn from(keys: Keys) -> OutputTable {
        let settings = Settings {
            subset: keys.subset.clone(),
            validates: keys.with.contains(&Addition::Validate),
            strict: keys.strict.unwrap_or(true),
            files: keys.files.clone(),
            extern_path: keys.extern_path,
            type_attributes: pairs(&keys.type_attribute),
            field_attributes: pairs(&keys.field_attribute),
            router_error_type: keys.router_error_type,
            ts_nocheck: keys.ts_nocheck,
            ..Settings::default()
        };
        let output = OutputConfig {
            lang: keys.lang,
            out: keys.out,
            import_suffix: keys.import_suffix,
            erasable_syntax: keys.erasable_syntax,
            module: keys.module,
            files: keys.files,
            queues: keys.queues,
            subset: keys.subset,
            runtime: keys.runtime,
            with: keys.with,
        };
        OutputTable {
            output,
            settings,
            go_packages: keys.go_packages,
            java_package: keys.java_package,
        }
    }
}

fn pairs(attributes: &BTreeMap<String, Texts>) -> Vec<(String, String)> {
    let mut pairs = Vec::new();
    for (path, texts) in attributes {
        pairs.extend(texts.as_slice().iter().map(|text| (path.clone(), text.clone())));
    }
    pairs
}
