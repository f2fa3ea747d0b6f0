//! Checks that the broker's modules import each other in one direction. The test reads the sources:
//! `use` trees, paths in code, re-exports, and paths that leave a module through `super`.
//!
//! An upward import means that an item is in the wrong module. Move it to the module that owns it;
//! docs/contributing/architecture.md lists their responsibilities.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro2::{Delimiter, Spacing, TokenStream, TokenTree};

/// The layers, topmost first. A module imports from the layers below its own, and nothing from its
/// own layer.
const LAYERS: [&[&str]; 12] = [
    &["serve"],
    &["front_end"],
    &["net"],
    &["compaction", "doctor", "restore", "shard"],
    &["replay"],
    &["backup", "config", "problems"],
    &["cluster"],
    &["calls", "store"],
    &["policies", "traces", "journal", "schedule", "tls", "written_version"],
    &["metrics", "session", "files", "accept", "calendar", "clock", "dead_letter"],
    &["disk_health", "headroom", "quantity", "runtime", "timestamp", "token", "token_mark"],
    &["checksum", "limits", "system"],
];

/// The modules that a front end may name. Others are public only for the broker's own tests and the
/// commands.
const FOR_FRONT_ENDS: [&str; 7] =
    ["config", "front_end", "metrics", "quantity", "timestamp", "token", "problems"];

/// Formats the layers as the architecture page shows them.
fn order() -> String {
    LAYERS.map(|layer| layer.join(", ")).join(" -> ")
}

#[test]
fn imports_run_one_way() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let root = Root::read(&fs::read_to_string(src.join("lib.rs")).expect("the crate has a root"));
    let mut files = Vec::new();
    rust_files(&src, &mut files);
    assert!(files.len() > 100, "only {} sources under {}", files.len(), src.display());

    let mut upwards = Vec::new();
    for path in files {
        let file =
            path.strip_prefix(&src).expect("it was found there").to_string_lossy().into_owned();
        // The simulation of a cluster runs the shard, which is above it, in unit tests alone.
        if file != "lib.rs" && !file.starts_with("cluster/simulation/") {
            upwards
                .extend(root.upwards(&file, &fs::read_to_string(&path).expect("a source is text")));
        }
    }

    assert!(
        upwards.is_empty(),
        "imports that do not run downwards:\n  {}\nthe order is: {}",
        upwards.join("\n  "),
        order()
    );
}

// Rust lets every module below `shard` reach the private fields of `Shard`, so the compiler cannot
// enforce the boundaries that the next three tests check.
#[test]
fn administration_reaches_the_shard_only_through_the_committer() {
    assert_eq!(files_naming("admin", &["Shard", "Leader"]), ["admin/committer.rs"]);
}

#[test]
fn inspection_cannot_change_the_shard_or_schedule_work() {
    let forbidden = ["Shard", "Leader", "Log", "AuditLog", "FormatGate", "Job", "Command"];
    let files = files_naming("inspect", &forbidden);
    assert!(files.is_empty(), "{files:?} must not use any of {forbidden:?}");
}

#[test]
fn delivery_and_inspection_do_not_depend_on_administration() {
    for folder in ["audit", "clients", "commit", "connections", "delivery", "inspect", "records"] {
        let files = files_naming(folder, &["admin", "committer", "planner"]);
        assert!(files.is_empty(), "{files:?} must not depend on shard/admin");
    }
}

/// Returns the files in a folder of the shard that use one of `names` outside their test module.
fn files_naming(folder: &str, names: &[&str]) -> Vec<String> {
    let shard = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/shard");
    let mut files = Vec::new();
    rust_files(&shard.join(folder), &mut files);

    files.retain(|path| {
        let source = fs::read_to_string(path).expect("a source is text");
        let code = source.split("\nmod tests {").next().unwrap_or_default();
        tokens(code).iter().any(|token| names.contains(&token.as_str()))
    });
    files
        .iter()
        .map(|path| path.strip_prefix(&shard).expect("it was found there").display().to_string())
        .collect()
}

#[test]
fn the_front_ends_name_only_the_modules_for_front_ends() {
    for (path, text) in front_end_sources() {
        for path_start in tokens(&text).windows(3) {
            if let [root, _, module] = path_start
                && root == "qwerq_broker"
            {
                assert!(
                    FOR_FRONT_ENDS.contains(&module.as_str()),
                    "{}: a front end may not name `{module}`, only {FOR_FRONT_ENDS:?}",
                    path.display()
                );
            }
        }
    }
}

#[test]
fn the_front_ends_log_as_a_part_of_the_broker() {
    for (path, text) in front_end_sources() {
        for call in text.split("tracing::").skip(1) {
            let arguments =
                call.split_once('(').map_or("", |(_, arguments)| arguments.trim_start());
            assert!(
                arguments.starts_with("target: \"qwerq_broker::"),
                "{}: RUST_LOG=qwerq_broker misses a log line",
                path.display()
            );
        }
    }
}

#[test]
fn the_outbox_relay_and_the_shared_code_of_commands_do_not_depend_on_the_broker() {
    for name in ["qwerq-outbox", "qwerq-cli-support"] {
        let dependencies = workspace_dependencies(name);

        // Both reach the macros only through the Rust client.
        assert!(dependencies.contains("qwerq-macros"), "{name}: {dependencies:?}");
        assert!(!dependencies.contains("qwerq-broker"), "{name}: {dependencies:?}");
    }
}

#[test]
fn no_command_names_the_shard() {
    let mut files = Vec::new();
    rust_files(&repository().join("src"), &mut files);
    rust_files(&repository().join("cli"), &mut files);
    for path in files {
        let source = fs::read_to_string(&path).expect("a source is text");
        let names_it = tokens(&source).windows(2).any(|pair| pair == ["shard", "::"]);
        assert!(!names_it, "{}", path.display());
    }
}

#[test]
fn contracts_and_the_compiler_do_not_depend_on_the_state_machines() {
    for name in ["qwerq-contracts", "qwerq-codegen"] {
        let dependencies = workspace_dependencies(name);

        assert!(dependencies.contains("qwerq-proto"), "{name}: {dependencies:?}");
        assert!(!dependencies.contains("qwerq-core"), "{name}: {dependencies:?}");
    }
}

#[test]
fn the_text_formats_depend_on_no_other_crate_of_the_workspace() {
    assert_eq!(workspace_dependencies("qwerq-text"), BTreeSet::new());
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the crates of the workspace that a crate depends on, directly or through others.
fn workspace_dependencies(name: &str) -> BTreeSet<String> {
    let tree = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--edges", "normal", "--prefix", "none", "--package", name])
        .current_dir(repository())
        .output()
        .expect("cargo starts");
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));

    String::from_utf8_lossy(&tree.stdout)
        .lines()
        .filter_map(|line| line.split(' ').next())
        .filter(|other| other.starts_with("qwerq") && *other != name)
        .map(str::to_owned)
        .collect()
}

#[test]
fn the_docs_have_the_order() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/contributing/architecture.md");
    let page = fs::read_to_string(page).expect("docs/contributing/architecture.md is there");
    assert!(
        page.contains(&order()),
        "docs/contributing/architecture.md does not have this order: \
        {}",
        order()
    );
}

#[test]
fn every_form_of_an_import_that_runs_upwards_is_found() {
    let root = Root::read(
        "pub mod store; mod serve; pub use config::{Config, Durability as When}; pub use \
         serve::serve;",
    );
    for (file, text, found) in [
        (
            "store/mod.rs",
            "use crate::journal::Applied;\nuse crate::{files, metrics::{Gauge, Metrics}};",
            "",
        ),
        ("store/mod.rs", "use crate::shard::Fault;", "store/mod.rs: store imports shard"),
        (
            "store/mod.rs",
            "use crate::{\n    files,\n    shard::{Fault, Shard as S},\n};",
            "store/mod.rs: store imports shard",
        ),
        ("store/mod.rs", "pub(crate) use crate::shard::*;", "store/mod.rs: store imports shard"),
        ("store/mod.rs", "use crate::calls::Calls;", "store/mod.rs: store imports calls"),
        (
            "store/mod.rs",
            "\nfn f() { crate::front_end::serve::<u8>(); }",
            "store/mod.rs: store imports front_end",
        ),
        (
            "store/mod.rs",
            "fn f() -> Vec<qwerq_broker::net::Shared> {}",
            "store/mod.rs: store imports net",
        ),
        ("store/row.rs", "use super::super::shard::Fault;", "store/row.rs: store imports shard"),
        ("store/row.rs", "use super::shard::Fault; use self::net::X; fn f() { shard::f(); }", ""),
        (
            "store/row.rs",
            "mod a { mod b { use super::super::super::super::net; } } use super::net;",
            "store/row.rs: store imports net",
        ),
        (
            "token.rs",
            "mod tests { use super::*; } fn f() { super::net::serve() }",
            "token.rs: token imports net",
        ),
        ("store/mod.rs", "use crate::Config;", "store/mod.rs: store imports config"),
        ("store/mod.rs", "fn f(when: crate::When) {}", "store/mod.rs: store imports config"),
        ("store/mod.rs", "use crate::*;", "store/mod.rs: store imports `*`, which is in no layer"),
        ("other.rs", "use crate::files;", "other.rs: other, which is in no layer, imports files"),
        (
            "net/mod.rs",
            "// crate::front_end\n/* /* */ crate::front_end */ const A: &str = \"crate::front_end \\\" crate::front_end\";",
            "",
        ),
        (
            "net/mod.rs",
            "const A: &str = r#\"\" crate::front_end\"#; const B: [char; 2] = ['\"', '\\'']; fn f<'a>() { crate::front_end::f::<'a>() }",
            "net/mod.rs: net imports front_end",
        ),
        (
            "net/mod.rs",
            "pub(in crate::net) fn f(a: &crate::shard::Shard) -> impl Copy + use<'_> {}",
            "",
        ),
    ] {
        assert_eq!(root.upwards(file, text).join("; "), found, "{text}");
    }
}

fn front_end_sources() -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    for folder in ["dashboard/src", "http/src", "sqs/src", "web/src"] {
        rust_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join(folder), &mut files);
    }
    assert!(files.len() > 50, "only {} sources", files.len());
    files
        .into_iter()
        .map(|path| (path.clone(), fs::read_to_string(path).expect("a source is text")))
        .collect()
}

fn rust_files(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder of sources") {
        let path = entry.expect("an entry of it").path();
        if path.is_dir() {
            rust_files(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files.sort();
}

/// What the crate's root re-exports, with the module that each name comes from.
struct Root {
    reexports: BTreeMap<String, String>,
}

impl Root {
    fn read(text: &str) -> Root {
        let mut reexports = BTreeMap::new();
        for import in imports(&[], text) {
            if let [module, .., _] = &import.path[..] {
                reexports.insert(import.name.clone(), module.clone());
            }
        }
        Root { reexports }
    }

    /// Returns a description of each import in a file that does not point downwards.
    fn upwards(&self, file: &str, text: &str) -> Vec<String> {
        let module: Vec<_> = file
            .trim_end_matches(".rs")
            .trim_end_matches("/mod")
            .split('/')
            .map(str::to_owned)
            .collect();
        let from = &module[0];
        let mut found = Vec::new();
        for import in imports(&module, text) {
            let Some(first) = import.path.first().filter(|first| *first != from) else { continue };
            let to = if layer(first).is_some() {
                first
            } else {
                self.reexports.get(first).unwrap_or(first)
            };
            match (layer(from), layer(to)) {
                (Some(own), Some(other)) if own < other => {}
                (Some(_), Some(_)) => found.push(format!("{file}: {from} imports {to}")),
                (None, _) => {
                    found.push(format!("{file}: {from}, which is in no layer, imports {to}"))
                }
                (_, None) => {
                    found.push(format!("{file}: {from} imports `{to}`, which is in no layer"))
                }
            }
        }
        found.dedup();
        found
    }
}

fn layer(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&module))
}

/// An item of this crate that a source file refers to.
struct Import {
    /// From the crate's root.
    path: Vec<String>,
    /// What it is called here.
    name: String,
}

/// Returns the items of this crate that `text` refers to by an absolute path, or by a path that may
/// leave `module`, the file's own.
fn imports(module: &[String], text: &str) -> Vec<Import> {
    let tokens = tokens(text);
    let mut reader = Reader { tokens: &tokens, at: 0, module: module.to_vec(), found: Vec::new() };
    let mut opened = Vec::new();
    while let Some(token) = reader.peek(0) {
        match (token, reader.peek(1)) {
            ("use", Some(next)) if next != "<" => {
                reader.at += 1;
                reader.tree(&[]);
            }
            ("mod", Some(name)) if reader.peek(2) == Some("{") => {
                reader.module.push(name.to_owned());
                opened.push(true);
                reader.at += 3;
            }
            ("{", _) => {
                opened.push(false);
                reader.at += 1;
            }
            ("}", _) => {
                if opened.pop() == Some(true) {
                    reader.module.pop();
                }
                reader.at += 1;
            }
            ("crate" | "qwerq_broker" | "super" | "self", Some("::")) => reader.tree(&[]),
            _ => reader.at += 1,
        }
    }
    reader.found
}

struct Reader<'a> {
    tokens: &'a [String],
    at: usize,
    module: Vec<String>,
    found: Vec<Import>,
}

impl<'a> Reader<'a> {
    fn peek(&self, ahead: usize) -> Option<&'a str> {
        self.tokens.get(self.at + ahead).map(String::as_str)
    }

    /// Parses a path or a `use` tree with the prefix `before`, and records each import.
    fn tree(&mut self, before: &[&'a str]) {
        let mut path = before.to_vec();
        while let Some(token) = self.peek(0) {
            match token {
                "::" => {}
                "{" => {
                    self.at += 1;
                    while self.peek(0).is_some_and(|token| token != "}") {
                        self.tree(&path);
                        self.at += usize::from(self.peek(0) == Some(","));
                    }
                    self.at += 1;
                    return;
                }
                _ if is_word(token) || token == "*" => path.push(token),
                _ => break,
            }
            self.at += 1;
            // A path ends where no `::` follows a word.
            if token != "::" && self.peek(0) != Some("::") {
                break;
            }
        }

        let mut name = path.last().copied().unwrap_or_default();
        if let (Some("as"), Some(other)) = (self.peek(0), self.peek(1)) {
            name = other;
            self.at += 2;
        }

        if let Some(path) = self.absolute(&path) {
            self.found.push(Import { path, name: name.to_owned() });
        }
    }

    /// Resolves a path from the crate's root. Returns `None` if it belongs to another crate, or
    /// starts with an imported name.
    fn absolute(&self, path: &[&str]) -> Option<Vec<String>> {
        let (mut base, rest) = match path {
            ["crate" | "qwerq_broker", rest @ ..] => (Vec::new(), rest),
            ["self" | "super", ..] => (self.module.clone(), path),
            // The root's own modules are named without `crate`.
            [module, ..] if self.module.is_empty() && layer(module).is_some() => (Vec::new(), path),
            _ => return None,
        };
        for part in rest {
            match *part {
                "self" => {}
                "super" => {
                    base.pop();
                }
                part => base.push(part.to_owned()),
            }
        }
        Some(base)
    }
}

fn is_word(token: &str) -> bool {
    token.starts_with(|first: char| first.is_alphabetic() || first == '_')
}

/// Returns the identifiers and punctuation of Rust source, including those in macro calls.
fn tokens(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    flatten(text.parse().expect("the source is Rust"), &mut found);
    found
}

fn flatten(stream: TokenStream, found: &mut Vec<String>) {
    let mut trees = stream.into_iter().peekable();
    while let Some(tree) = trees.next() {
        match tree {
            TokenTree::Literal(_) => {}
            TokenTree::Group(group) => {
                let (open, close) = match group.delimiter() {
                    Delimiter::Brace => ("{", "}"),
                    Delimiter::Bracket => ("[", "]"),
                    Delimiter::Parenthesis | Delimiter::None => ("(", ")"),
                };
                found.push(open.to_owned());
                flatten(group.stream(), found);
                found.push(close.to_owned());
            }
            TokenTree::Punct(sign) if sign.as_char() == ':' && sign.spacing() == Spacing::Joint => {
                let second = trees.next_if(|next| next.to_string() == ":");
                found.push(if second.is_some() { "::" } else { ":" }.to_owned());
            }
            other => found.push(other.to_string()),
        }
    }
}
