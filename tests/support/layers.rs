//! Checks that the modules of a crate import each other in one direction. It reads the sources:
//! `use` trees, paths in code, re-exports, and paths that leave a module through `super`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, Spacing, TokenStream, TokenTree};

/// The order of a crate's top-level modules.
#[derive(Debug, Clone, Copy)]
pub struct Layers {
    pub crate_name: &'static str,
    /// Topmost first. A module imports from the layers below its own, and nothing from its own.
    pub modules: &'static [&'static [&'static str]],
}

impl Layers {
    /// Checks all files in `src`, except for the root and paths that start with one of `exempt`.
    pub fn assert_imports_run_down(self, src: &Path, exempt: &[&str]) {
        let text = |path: &Path| fs::read_to_string(path).expect("a source is text");
        let root = Root::read(self, &text(&src.join("lib.rs")));
        let mut files = Vec::new();
        rust_files(src, &mut files);
        assert!(files.len() > 50, "only {} sources under {}", files.len(), src.display());

        let mut upwards = Vec::new();
        for path in files {
            let file = path.strip_prefix(src).expect("it was found there").to_string_lossy();
            if file != "lib.rs" && !exempt.iter().any(|folder| file.starts_with(folder)) {
                upwards.extend(root.upwards(&file, &text(&path)));
            }
        }

        self.assert_none("imports", &upwards);
    }

    /// Like [`Layers::assert_imports_run_down`], for layers that are the submodules of `parent`.
    /// They may all use the items that `parent` itself defines.
    pub fn assert_submodules_import_down(self, src: &Path, parent: &str) {
        let folder = src.join(parent);
        let text = fs::read_to_string(folder.join("mod.rs")).expect("a source is text");
        let reexports = Root::read(self, &text).reexports;

        let mut upwards = Vec::new();
        for (file, text) in submodule_sources(&folder) {
            let module = module_of(&format!("{parent}/{file}"));
            for import in imports(self, &module, &text) {
                let [first, name, ..] = &import.path[..] else { continue };
                let is_module = name.starts_with(char::is_lowercase);
                let to = if is_module { Some(name) } else { reexports.get(name) };
                if first == parent
                    && let Some(to) = to.filter(|to| !self.may_use(&module[1], to))
                {
                    upwards.push(format!("{file}: {} imports {to}", module[1]));
                }
            }
        }
        self.assert_none("imports", &upwards);
    }

    /// Checks that no submodule in `folder` calls a method of `type_name` that a higher layer
    /// defines. It finds the calls on `self`, and on variables with one of these names.
    pub fn assert_methods_call_down(self, folder: &Path, type_name: &str, variables: &[&str]) {
        let header = format!("\nimpl {type_name} {{\n");
        let mut definitions = BTreeMap::new();
        let mut calls = Vec::new();
        for (file, text) in submodule_sources(folder) {
            let module = module_of(&file).remove(0);
            let mut called = methods_called_on(&tokens(&text), variables);
            for block in text.split(&header).skip(1) {
                let block = tokens(block.split("\n}\n").next().unwrap_or_default());
                for pair in block.windows(2).filter(|pair| pair[0] == "fn") {
                    definitions.insert(pair[1].clone(), module.clone());
                }
                called.extend(methods_called_on(&block, &["self"]));
            }
            calls.extend(called.into_iter().map(|name| (file.clone(), module.clone(), name)));
        }
        assert!(!definitions.is_empty() && !calls.is_empty(), "{type_name} has no methods");

        let mut upwards = Vec::new();
        for (file, from, name) in calls {
            if let Some(to) = definitions.get(&name).filter(|to| !self.may_use(&from, to)) {
                upwards.push(format!("{file}: {from} calls {type_name}::{name} of {to}"));
            }
        }
        self.assert_none("calls", &upwards);
    }

    fn assert_none(self, what: &str, upwards: &[String]) {
        assert!(
            upwards.is_empty(),
            "{what} that do not run downwards:\n  {}\nthe order is: {}",
            upwards.join("\n  "),
            self.order()
        );
    }

    /// Whether `to` is the module `from` itself, or in a lower layer.
    fn may_use(self, from: &str, to: &str) -> bool {
        from == to || self.position(from).zip(self.position(to)).is_some_and(|(from, to)| from < to)
    }

    /// Checks that the architecture page shows this order.
    pub fn assert_documented(self) {
        let path = "docs/contributing/architecture.md";
        let page = fs::read_to_string(crate::root().join(path)).expect(path);
        assert!(page.contains(&self.order()), "{path} does not have this order: {}", self.order());
    }

    fn order(self) -> String {
        let layers: Vec<String> = self.modules.iter().map(|layer| layer.join(", ")).collect();
        layers.join(" -> ")
    }

    fn position(self, module: &str) -> Option<usize> {
        self.modules.iter().position(|layer| layer.contains(&module))
    }
}

/// Returns the relative path and the text of each source below `folder`, except its `mod.rs`.
fn submodule_sources(folder: &Path) -> Vec<(String, String)> {
    let mut files = Vec::new();
    rust_files(folder, &mut files);
    files.retain(|path| *path != folder.join("mod.rs"));

    let read = |path: &PathBuf| {
        let file = path.strip_prefix(folder).expect("it was found there").to_string_lossy();
        (file.into_owned(), fs::read_to_string(path).expect("a source is text"))
    };
    files.iter().map(read).collect()
}

/// Returns the path of the module in a file.
fn module_of(file: &str) -> Vec<String> {
    file.trim_end_matches(".rs").trim_end_matches("/mod").split('/').map(str::to_owned).collect()
}

/// Returns the names of the methods that are called on one of these receivers.
fn methods_called_on(tokens: &[String], receivers: &[&str]) -> Vec<String> {
    let is_call = |call: &&[String]| {
        receivers.contains(&call[0].as_str()) && call[1] == "." && call[3] == "("
    };
    tokens.windows(4).filter(is_call).map(|call| call[2].clone()).collect()
}

/// Adds the Rust sources below `folder` to `files`, and sorts them.
pub fn rust_files(folder: &Path, files: &mut Vec<PathBuf>) {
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
#[derive(Debug)]
pub struct Root {
    layers: Layers,
    reexports: BTreeMap<String, String>,
}

impl Root {
    pub fn read(layers: Layers, text: &str) -> Root {
        let mut reexports = BTreeMap::new();
        for import in imports(layers, &[], text) {
            if let [module, .., _] = &import.path[..] {
                reexports.insert(import.name.clone(), module.clone());
            }
        }
        Root { layers, reexports }
    }

    /// Returns a description of each import in a file that does not point downwards.
    pub fn upwards(&self, file: &str, text: &str) -> Vec<String> {
        let module = module_of(file);
        let from = &module[0];
        let mut found = Vec::new();
        for import in imports(self.layers, &module, text) {
            let Some(first) = import.path.first() else { continue };
            let to = if self.layers.position(first).is_some() {
                first
            } else {
                self.reexports.get(first).unwrap_or(first)
            };
            if to == from {
                continue;
            }
            match (self.layers.position(from), self.layers.position(to)) {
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

/// An item of this crate that a source file refers to.
struct Import {
    /// From the crate's root.
    path: Vec<String>,
    /// What it is called here.
    name: String,
}

/// Returns the items of this crate that `text` refers to by an absolute path, or by a path that may
/// leave `module`, the file's own.
fn imports(layers: Layers, module: &[String], text: &str) -> Vec<Import> {
    let tokens = tokens(text);
    let mut reader =
        Reader { layers, tokens: &tokens, at: 0, module: module.to_vec(), found: Vec::new() };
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
            ("crate" | "super" | "self", Some("::")) => reader.tree(&[]),
            (name, Some("::")) if name == layers.crate_name => reader.tree(&[]),
            _ => reader.at += 1,
        }
    }
    reader.found
}

struct Reader<'a> {
    layers: Layers,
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
            [root, rest @ ..] if ["crate", self.layers.crate_name].contains(root) => {
                (Vec::new(), rest)
            }
            ["self" | "super", ..] => (self.module.clone(), path),
            // The root's own modules are named without `crate`.
            [module, ..] if self.module.is_empty() && self.layers.position(module).is_some() => {
                (Vec::new(), path)
            }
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
pub fn tokens(text: &str) -> Vec<String> {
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
