//! Finds the items of Rust source files, and resolves the paths that refer to them.
//!
//! Modules are named after their files and folders. A path that could mean several items resolves
//! to none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use syn::{ReturnType, Stmt, UseTree};

use super::files::SourceFiles;
use super::item::{Attributes, Body, Field, Item, RustType, Variant, last_segment, plain_name};
use super::nesting::{DEPTH_MAX, is_too_deep};
use crate::diagnostic::Diagnostic;
use crate::folder::real_path;
use crate::infer::models::text_file::TextFile;

/// The maximum number of imports and re-exports to follow for one path.
const HOPS_MAX: usize = 32;

#[derive(Default)]
pub(in crate::infer::models) struct Sources {
    pub(super) items: Vec<Item>,
    pub(super) modules: Vec<Module>,
}

#[derive(Default)]
pub(super) struct Module {
    pub(super) file: PathBuf,
    /// The module's path, starting with its crate's name.
    path: String,
    /// The path that each imported name stands for.
    uses: BTreeMap<String, String>,
    /// The paths of the modules that are imported with `*`.
    globs: Vec<String>,
    /// The `T` and `W` of each `impl Field<W> for T`.
    pub(super) conversions: Vec<(RustType, RustType)>,
}

/// What a path refers to.
pub(super) enum Resolved<'a> {
    Item(&'a Item),
    /// Something outside the sources, with its imports expanded.
    External(String),
}

impl Sources {
    /// Reads these files, and the .rs files below these folders.
    pub(in crate::infer::models) fn read(paths: &[PathBuf]) -> Result<Sources, Diagnostic> {
        let mut found = SourceFiles::default();
        for path in paths {
            found.add(path)?;
        }

        let mut sources = Sources::default();
        for file in &found.files {
            sources.read_file(file)?;
        }
        for item in &mut sources.items {
            for argument in &mut item.attributes.arguments {
                argument.attribute = sources.modules[item.module].expand(&argument.attribute);
            }
        }
        Ok(sources)
    }

    /// Resolves a path that is written in a module.
    pub(super) fn resolve(&self, module: usize, path: &str) -> Resolved<'_> {
        let resolved = self.lookup(module, path, HOPS_MAX, &mut BTreeSet::new());
        resolved.unwrap_or_else(|| Resolved::External(path.to_owned()))
    }

    fn lookup(
        &self,
        module: usize,
        path: &str,
        hops: usize,
        tried: &mut BTreeSet<String>,
    ) -> Option<Resolved<'_>> {
        let hops = hops.checked_sub(1).filter(|_| tried.insert(format!("{module} {path}")))?;
        let mut items = self.items.iter().filter(|item| item.module == module && item.name == path);
        if let Some(item) = items.next() {
            return items.next().is_none().then_some(Resolved::Item(item));
        }

        let scope = &self.modules[module];
        let expanded = scope.expand(path);
        if let Some((parent, name)) = expanded.rsplit_once("::") {
            for target in self.modules_at(scope, parent) {
                if let Some(resolved) = self.lookup(target, name, hops, tried) {
                    return Some(resolved);
                }
            }
        }
        if expanded == path {
            for target in scope.globs.iter().flat_map(|glob| self.modules_at(scope, glob)) {
                if let Some(resolved) = self.lookup(target, path, hops, tried) {
                    return Some(resolved);
                }
            }
            return None;
        }
        Some(Resolved::External(expanded))
    }

    /// Returns the modules that a path in `scope` names. A crate's `lib.rs` and `main.rs` share one
    /// path, and so do a module and its functions.
    fn modules_at(&self, scope: &Module, path: &str) -> Vec<usize> {
        let mut segments: Vec<&str> = scope.path.split("::").collect();
        for segment in path.split("::") {
            match segment {
                "crate" => segments.truncate(1),
                "super" => segments.truncate(segments.len().saturating_sub(1)),
                "self" => {}
                name => segments.push(name),
            }
        }

        let relative = segments.join("::");
        let is_relative = self.modules.iter().any(|module| module.path == relative);
        let wanted = if is_relative { relative.as_str() } else { path };
        (0..self.modules.len()).filter(|at| self.modules[*at].path == wanted).collect()
    }

    fn read_file(&mut self, path: &Path) -> Result<(), Diagnostic> {
        let text = TextFile::read(path)?.text;
        if is_too_deep(&text) {
            // An unrelated file, such as a generated one, must not stop the command.
            if !text.contains("qwerq") {
                return Ok(());
            }
            let message = format!("the code is nested more than {DEPTH_MAX} levels deep");
            return Err(Diagnostic::error(message)
                .at(path.display().to_string(), None)
                .help("simplify the type, or move the nested code to another file"));
        }

        match syn::parse_file(&text) {
            Ok(file) => {
                let module =
                    Module { file: path.to_owned(), path: module_path(path), ..Module::default() };
                self.read_module(module, file.items);
            }
            Err(error) if text.contains("qwerq") => {
                return Err(Diagnostic::error(format!("this is not valid Rust: {error}"))
                    .at(path.display().to_string(), None)
                    .help("`cargo check` shows the line"));
            }
            // A file may be a fragment for `include!`.
            Err(_) => {}
        }
        Ok(())
    }

    fn read_module(&mut self, module: Module, items: Vec<syn::Item>) {
        let at = self.modules.len();
        self.modules.push(module);
        for item in items {
            match item {
                syn::Item::Struct(item) => {
                    self.add(
                        at,
                        &item.ident,
                        &item.attrs,
                        Body::Struct(Field::read_all(&item.fields)),
                    );
                }
                syn::Item::Enum(item) => {
                    let variants = item.variants.iter().map(Variant::read).collect();
                    self.add(at, &item.ident, &item.attrs, Body::Enum(variants));
                }
                syn::Item::Type(item) => {
                    self.add(at, &item.ident, &item.attrs, Body::Alias(RustType::read(&item.ty)));
                }
                syn::Item::Use(item) => self.modules[at].read_use("", &item.tree),
                syn::Item::Impl(item) => self.modules[at].read_impl(&item),
                syn::Item::Fn(item) if !Attributes::read(&item.attrs).is_test_only() => {
                    self.read_function(at, item);
                }
                syn::Item::Mod(item) if !Attributes::read(&item.attrs).is_test_only() => {
                    let Some((_, items)) = item.content else { continue };
                    let mut inner = self.modules[at].sibling();
                    inner.path += &format!("::{}", plain_name(&item.ident));
                    self.read_module(inner, items);
                }
                _ => {}
            }
        }
    }

    /// Reads the items in a function's body. Treats `to_wire` as an alias of its wire type.
    fn read_function(&mut self, module: usize, function: syn::ItemFn) {
        if function.sig.ident == "to_wire"
            && let ReturnType::Type(_, result) = &function.sig.output
            && let Some(wire) = RustType::read(result).arguments.first()
        {
            self.add(module, &function.sig.ident, &[], Body::Alias(wire.clone()));
        }

        let mut items = Vec::new();
        for statement in function.block.stmts {
            if let Stmt::Item(item) = statement {
                items.push(item);
            }
        }
        if !items.is_empty() {
            let globs = vec!["self".to_owned()];
            self.read_module(Module { globs, ..self.modules[module].sibling() }, items);
        }
    }

    fn add(
        &mut self,
        module: usize,
        ident: &syn::Ident,
        attributes: &[syn::Attribute],
        body: Body,
    ) {
        let attributes = Attributes::read(attributes);
        if !attributes.is_test_only() {
            self.items.push(Item { name: plain_name(ident), module, attributes, body });
        }
    }
}

impl Module {
    /// Returns the folder of the module's `Cargo.toml`.
    pub(super) fn crate_folder(&self) -> PathBuf {
        crate_folder(&real_path(&self.file)).to_owned()
    }

    fn sibling(&self) -> Module {
        Module { file: self.file.clone(), path: self.path.clone(), ..Module::default() }
    }

    /// Replaces an imported name at the start of `path` with its full path.
    fn expand(&self, path: &str) -> String {
        let first = path.split("::").next().unwrap_or(path);
        match self.uses.get(first) {
            Some(full) => format!("{full}{}", &path[first.len()..]),
            None => path.to_owned(),
        }
    }

    fn read_use(&mut self, prefix: &str, tree: &UseTree) {
        let (original, alias) = match tree {
            UseTree::Name(name) => (&name.ident, None),
            UseTree::Rename(name) => (&name.ident, Some(plain_name(&name.rename))),
            UseTree::Glob(_) => return self.globs.push(prefix.trim_end_matches(':').to_owned()),
            UseTree::Path(path) => {
                return self
                    .read_use(&format!("{prefix}{}::", plain_name(&path.ident)), &path.tree);
            }
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.read_use(prefix, tree);
                }
                return;
            }
        };
        let path = format!("{prefix}{}", plain_name(original));
        let path = path.trim_end_matches("::self");
        self.uses.insert(alias.unwrap_or_else(|| last_segment(path).to_owned()), path.to_owned());
    }

    fn read_impl(&mut self, item: &syn::ItemImpl) {
        let Some((path, _)) = &item.trait_ else { return };
        let implemented = RustType::read_path(path);
        if let ("Field", [wire]) = (last_segment(&implemented.path), &implemented.arguments[..]) {
            self.conversions.push((RustType::read(&item.self_ty), wire.clone()));
        }
    }
}

/// Returns the nearest folder with a `Cargo.toml` or a `src`, or else the file's own.
fn crate_folder(file: &Path) -> &Path {
    let is_crate =
        |dir: &&Path| dir.join("Cargo.toml").is_file() || file.starts_with(dir.join("src"));
    file.ancestors().find(is_crate).or(file.parent()).unwrap_or(file)
}

/// Returns the conventional module path of a file, such as `billing::jobs` for `src/jobs/mod.rs`.
fn module_path(file: &Path) -> String {
    let file = real_path(file);
    let folder = crate_folder(&file);
    let mut path = package_name(folder).unwrap_or_else(|| "crate".to_owned());
    for part in &file.strip_prefix(folder).unwrap_or(&file).with_extension("") {
        if !matches!(part.to_str(), Some("src" | "lib" | "main" | "mod")) {
            path += &format!("::{}", part.to_string_lossy());
        }
    }
    path
}

fn package_name(folder: &Path) -> Option<String> {
    let text = TextFile::read(&folder.join("Cargo.toml")).ok()?.text;
    let manifest = toml::de::DeTable::parse(&text).ok()?;
    let package = manifest.get_ref().get("package")?.get_ref().as_table()?;
    Some(package.get("name")?.get_ref().as_str()?.replace('-', "_"))
}
