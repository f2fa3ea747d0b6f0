//! The files and commands that `init` adds to a project, and the helpers that all languages share.
//!
//! Paths, texts and commands may contain placeholders. `{{prefix}}` is empty unless the project
//! already uses one of the names that it precedes.

use std::fs;
use std::path::Path;

use qwerq_codegen::config::{self, CONFIG};

use super::source::Source;
use super::{Lang, go, java, python, rust, typescript};
use crate::commands::r#gen::paths;
use crate::input::text;

/// A project with its placeholders filled in.
pub(super) struct Scaffold {
    /// Relative paths and contents. qwerq.toml is last, because it marks the project as complete.
    pub(super) files: Vec<(String, String)>,
    /// The changes that the user has to make in existing files.
    pub(super) edits: Vec<Edit>,
    /// The commands that install the dependencies.
    pub(super) install: Vec<String>,
    /// The commands that run the test, the publisher and the worker.
    pub(super) run: [String; 3],
}

/// A change to an existing file, which `init` only prints.
pub(super) struct Edit {
    /// A sentence with the reason and the file.
    pub(super) instruction: String,
    /// The lines to add or replace.
    pub(super) lines: Vec<String>,
}

impl Edit {
    pub(super) fn new(instruction: impl Into<String>, lines: &[&str]) -> Edit {
        Edit { instruction: instruction.into(), lines: owned(lines) }
    }

    /// Creates an instruction without lines to add.
    pub(super) fn note(instruction: impl Into<String>) -> Edit {
        Edit::new(instruction, &[])
    }
}

/// The part of a project that depends on the language.
#[derive(Default)]
pub(super) struct Template {
    pub(super) lang: &'static str,
    pub(super) out: &'static str,
    /// The folder of the contract, if it is not `{{prefix}}proto`.
    pub(super) proto: Option<&'static str>,
    /// Further lines of the `[[output]]` table.
    pub(super) output_keys: Vec<&'static str>,
    /// The options of the contract's file, each followed by a blank line.
    pub(super) proto_options: &'static str,
    /// The files that only a new project gets.
    pub(super) manifests: Vec<(&'static str, &'static str)>,
    pub(super) programs: Vec<(&'static str, &'static str)>,
    /// Further paths that would clash with the programs if they existed.
    pub(super) clashes: &'static [&'static str],
    pub(super) edits: Vec<Edit>,
    pub(super) install: Vec<String>,
    pub(super) run: [&'static str; 3],
    /// The values of the language's own placeholders. A value may contain later placeholders.
    pub(super) values: Vec<(&'static str, String)>,
}

/// Returns whether `dir` has a project in this language.
pub(super) fn is_project(lang: Lang, dir: &Path) -> bool {
    let markers: &[&str] = match lang {
        Lang::TypeScript => &["package.json", "tsconfig.json"],
        Lang::Python => &["pyproject.toml", "requirements.txt", "setup.py", "Pipfile", "manage.py"],
        Lang::Go => &["go.mod"],
        Lang::Java => &["pom.xml", "build.gradle", "build.gradle.kts"],
        Lang::Rust => &["Cargo.toml"],
    };
    markers.iter().any(|name| dir.join(name).is_file())
}

impl Scaffold {
    /// `package` is the source of the client library, or `None` to copy it into the output.
    pub(super) fn new(lang: Lang, dir: &Path, package: Option<&Source>) -> Scaffold {
        let dir = &dir.canonicalize().unwrap_or_else(|_| paths::absolute(dir));
        let is_new = !is_project(lang, dir);
        let source = package.cloned().unwrap_or_else(Source::of_this_build);
        let mut template = match lang {
            Lang::TypeScript => typescript::template(dir, is_new, package),
            Lang::Python => python::template(dir, is_new, package),
            Lang::Go => go::template(dir, package),
            Lang::Java => java::template(dir, is_new),
            Lang::Rust => rust::template(dir, is_new, &source),
        };
        if package.is_some() && lang != Lang::Rust {
            template.output_keys.push(r#"runtime = "package""#);
        }
        let needs_source = lang == Lang::Rust || package.is_some();
        if needs_source && let Some(warning) = source.unreleased_tag_warning() {
            template.edits.push(Edit::note(warning));
        }
        // TypeScript depends on an archive inside the project instead.
        let links_source = needs_source && lang != Lang::TypeScript;
        if links_source && let Some(path) = source.local_path() {
            template.edits.push(Edit::note(format!(
                "The client library comes from {path} on this computer. Colleagues and CI need a \
                 clone of QWER-Q at the same path, unless you replace the dependency with a Git \
                 URL, as `--runtime-source URL#TAG` does."
            )));
        }
        let project = project_name(dir);
        // Many teams call their folder `backend`, and files with one owner count as the same file.
        let owner = format!("{project:.40}-{:06x}", rand::random_range(0..1 << 24));
        template.values.extend([("project", project), ("owner", owner)]);
        let folder = dir.file_name().unwrap_or_default().to_string_lossy();
        template.values.push(("client", client_name(&folder)));

        let schema = compact_schema();
        let mut files = [template.manifests.as_slice(), &template.programs].concat();
        files.extend([
            ("{{proto}}/shop/v1/order.proto", include_str!("templates/order.proto.tmpl")),
            ("qwerq.schema.json", &schema),
            (CONFIG, include_str!("templates/qwerq.toml.tmpl")),
        ]);

        let programs = template.programs.iter().map(|(path, _)| *path);
        let mut paths =
            programs.chain(template.clashes.iter().copied()).chain(["{{out}}", "{{proto}}"]);
        let is_taken = paths.any(|path| is_in_use(&dir.join(template.fill(path, ""))));
        let fill = |text: &str| template.fill(text, if is_taken { "qwerq_" } else { "" });
        let fill_all = |texts: &[String]| texts.iter().map(|text| fill(text)).collect::<Vec<_>>();
        let mut edits = Vec::new();
        for edit in &template.edits {
            edits.push(Edit { instruction: fill(&edit.instruction), lines: fill_all(&edit.lines) });
        }
        Scaffold {
            files: files.iter().map(|(path, text)| (fill(path), fill(text))).collect(),
            edits,
            install: fill_all(&template.install),
            run: template.run.map(fill),
        }
    }
}

impl Template {
    fn fill(&self, text: &str, prefix: &str) -> String {
        let output_keys: String = self.output_keys.iter().flat_map(|key| ["\n", key]).collect();
        let proto = self.proto.unwrap_or("{{prefix}}proto");
        let values = self.values.iter().map(|(name, value)| (*name, value.as_str()));

        [("lang", self.lang), ("out", self.out), ("proto", proto), ("output_keys", &output_keys)]
            .into_iter()
            .chain([("proto_options", self.proto_options)])
            .chain(values)
            .chain([("prefix", prefix)])
            .fold(text.to_owned(), |text, (name, value)| {
                text.replace(&["{{", name, "}}"].concat(), value)
            })
    }
}

/// Returns the JSON Schema of qwerq.toml on one line, because only editors read it.
fn compact_schema() -> String {
    let schema: serde_json::Value =
        serde_json::from_str(&config::json_schema()).expect("the schema is JSON");
    format!("{schema}\n")
}

/// Derives a name for an owner or a package from the absolute path of the project's directory.
pub(super) fn project_name(dir: &Path) -> String {
    let folder = dir.file_name().unwrap_or_default().to_string_lossy();
    let words = folder.split(|character: char| !character.is_ascii_alphanumeric());
    let name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-");
    if qwerq_proto::name::is_valid(&name) { name } else { "my-team".to_owned() }
}

/// Turns a folder's name into the client name of the project's programs. Letters of all scripts are
/// kept, so that different folders get different names. The result needs no escaping in a string
/// literal.
pub(super) fn client_name(folder: &str) -> String {
    let is_symbol =
        |it: char| !it.is_ascii() && !it.is_whitespace() && it.escape_debug().len() == 1;
    let is_kept = |it: char| it.is_alphanumeric() || "._".contains(it) || is_symbol(it);
    let words = folder.split(|it| !is_kept(it)).filter(|word| !word.is_empty());
    let name = words.collect::<Vec<_>>().join("-");
    match name.as_str() {
        "" => "my-service".to_owned(),
        // The broker does not take the command line for a service.
        qwerq_proto::COMMAND_LINE => format!("{name}-app"),
        _ => name,
    }
}

/// Returns whether a file, or a module of the same name, exists. A Go package is a whole folder.
fn is_in_use(path: &Path) -> bool {
    if path.extension().is_some_and(|extension| extension == "go") {
        return path.parent().is_some_and(Path::exists);
    }
    let extensions = ["", "java", "js", "py", "rs", "ts", "tsx"];
    extensions.iter().any(|extension| path.with_extension(extension).exists())
}

/// Returns the command of the first package manager whose lock file is in `dir` or above.
pub(super) fn package_manager(
    dir: &Path,
    by_lock_file: &[(&str, &'static str)],
) -> Option<&'static str> {
    let in_folder =
        |folder: &Path| by_lock_file.iter().find(|(lock, _)| folder.join(lock).is_file());
    dir.ancestors().find_map(in_folder).map(|(_, command)| *command)
}

/// Returns the sorted names of the entries of a folder, without hidden ones.
pub(super) fn entries(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.filter_map(|it| it.file_name().into_string().ok()).collect();
    names.retain(|name| !name.starts_with('.'));
    names.sort();
    names
}

/// Reads a TOML file as a JSON value, in which a missing key is null. So is an unreadable file.
pub(super) fn read_toml(path: &Path) -> serde_json::Value {
    toml::from_str(&text::file(path).unwrap_or_default()).unwrap_or_default()
}

pub(super) fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}
