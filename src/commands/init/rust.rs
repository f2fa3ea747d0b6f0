//! Fits the Rust files and commands to a project's crate and workspace.

use std::path::Path;

use qwerq_codegen::config::matches;
use qwerq_text::shell_word;
use serde_json::Value;

use super::scaffold::{Edit, Template, project_name, read_toml};
use super::source::Source;
use crate::commands::r#gen::paths;

/// The crate that is added to a workspace whose root has no package.
const EXAMPLE_CRATE: &str = "qwerq-example";

pub(super) fn template(dir: &Path, is_new: bool, source: &Source) -> Template {
    let manifest = read_toml(&dir.join("Cargo.toml"));
    let is_virtual = manifest["workspace"].is_object() && manifest["package"].is_null();
    let mut template = Template {
        lang: "rust",
        out: "{{crate}}src/{{prefix}}queues",
        output_keys: vec!["router_error_type = true"],
        programs: vec![
            ("{{crate}}{{folder}}/{{prefix}}publisher.rs", template!("rust/publisher.rs")),
            ("{{crate}}{{folder}}/{{prefix}}worker.rs", template!("rust/worker.rs")),
        ],
        run: [
            "cargo test {{select}} {{prefix}}worker",
            "cargo run {{select}} {{prefix}}publisher",
            "cargo run {{select}} {{prefix}}worker",
        ],
        ..Template::default()
    };

    if is_virtual {
        // A folder that `members` already covers, such as `crates/*`, needs no edit.
        let parent =
            members(&manifest).find_map(|it| it.strip_suffix('*').filter(|it| is_folder(it)));
        let folder = format!("{}{EXAMPLE_CRATE}/", parent.unwrap_or_default());
        add_crate(&mut template, dir, &folder, source);
    } else if is_new {
        add_crate(&mut template, dir, "", source);
    } else {
        add_examples(&mut template, dir, &manifest, source);
    }
    template
}

/// Creates a crate in `folder`, which is empty or ends with a slash.
fn add_crate(template: &mut Template, dir: &Path, folder: &str, source: &Source) {
    let crate_dir = dir.join(folder);
    let workspace = dir.ancestors().find_map(|root| {
        let manifest = read_toml(&root.join("Cargo.toml"));
        manifest["workspace"].is_object().then_some((root, manifest))
    });

    template.manifests.push(("{{crate}}Cargo.toml", template!("rust/Cargo.toml")));
    match &workspace {
        Some((root, manifest)) => template.edits.extend(membership(root, manifest, &crate_dir)),
        None => template.manifests.push((".gitignore", "/target/\n")),
    }
    let name = project_name(&crate_dir);
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphabetic());
    let name = if is_valid { name } else { EXAMPLE_CRATE.to_owned() };

    let package = if folder.is_empty() { String::new() } else { format!(" -p {name}") };
    let keys = dependency(source).into_iter();
    let keys: Vec<String> =
        keys.map(|(key, it)| format!("{key} = {}", toml::Value::from(it))).collect();
    template.install = vec![format!("cargo build{package}")];
    template.values = vec![
        ("crate", folder.to_owned()),
        ("name", name),
        ("folder", "src/bin".to_owned()),
        ("src", "..".to_owned()),
        ("select", format!("{package} --bin").trim_start().to_owned()),
        ("source_keys", keys.join(", ")),
    ];
}

/// Adds examples, because further binaries would make the project's `cargo run` ambiguous.
fn add_examples(template: &mut Template, dir: &Path, manifest: &Value, source: &Source) {
    let flags = dependency(source).into_iter();
    let flags: Vec<String> =
        flags.map(|(key, it)| format!("--{key} {}", shell_word(&it))).collect();

    // `cargo package` refuses a dependency that is in no registry, unless it is for development.
    let package = &manifest["package"];
    let is_published_library = !package["version"].is_null()
        && package["publish"] != false
        && dir.join("src/lib.rs").is_file()
        && !dir.join("src/main.rs").is_file();
    let add = if is_published_library { "cargo add --dev" } else { "cargo add" };

    template.install = vec![
        format!("{add} qwerq {}", flags.join(" ")),
        format!("{add} tokio -F macros,rt-multi-thread"),
    ];
    template.values = vec![
        ("crate", String::new()),
        ("folder", "examples".to_owned()),
        ("src", "../src".to_owned()),
        ("select", "--example".to_owned()),
    ];
}

/// Returns an edit unless the workspace at `root` includes or excludes the crate.
fn membership(root: &Path, manifest: &Value, crate_dir: &Path) -> Option<Edit> {
    let path = paths::relative(root, crate_dir);
    let path = path.trim_start_matches("./");
    let depth = |path: &str| path.split('/').count();
    let is_member = members(manifest).any(|it| depth(it) == depth(path) && matches(it, path));
    let mut excluded = listed(&manifest["workspace"]["exclude"]);
    if is_member || excluded.any(|folder| Path::new(path).starts_with(folder)) {
        return None;
    }

    let all: Vec<&str> = members(manifest).chain([path]).collect();
    let file = paths::shown(&root.join("Cargo.toml"));
    Some(Edit::new(
        format!(
            "Cargo builds the new crate only as a member of the workspace. Set this in {file}:"
        ),
        &[&format!("members = {}", toml::Value::from(all))],
    ))
}

fn members(manifest: &Value) -> impl Iterator<Item = &str> {
    listed(&manifest["workspace"]["members"])
}

fn listed(paths: &Value) -> impl Iterator<Item = &str> {
    let paths = paths.as_array().into_iter().flatten().filter_map(Value::as_str);
    paths.map(|path| path.trim_start_matches("./").trim_end_matches('/'))
}

/// Returns whether the start of a pattern is a single folder and a slash.
fn is_folder(text: &str) -> bool {
    let is_plain = |next: char| next.is_ascii_alphanumeric() || "-_".contains(next);
    text.strip_suffix('/').is_some_and(|name| !name.is_empty() && name.chars().all(is_plain))
}

/// Returns the keys of the dependency on the `qwerq` crate, which are also flags of `cargo add`.
fn dependency(source: &Source) -> Vec<(&'static str, String)> {
    match source {
        Source::Folder(clone) => vec![("path", format!("{clone}/sdk-templates/rust/runtime"))],
        Source::Git { url, revision } => {
            let revision = revision.clone().map(|revision| ("rev", revision));
            [("git", url.clone())].into_iter().chain(revision).collect()
        }
    }
}
