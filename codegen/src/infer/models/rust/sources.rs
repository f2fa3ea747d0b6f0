//! Finds the items of Rust source files. Modules are named after their files and folders.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use quote::ToTokens;
use syn::{Expr, ImplItem, ReturnType, Stmt, UseTree};

use super::files::SourceFiles;
use super::hidden;
use super::item::{
    Attributes, Body, Field, Item, Method, NAME, RustType, Variant, last_segment, plain_name,
};
use super::nesting::{DEPTH_MAX, is_too_deep};
use super::services::trait_macro;
use crate::diagnostic::Diagnostic;
use crate::folder::real_path;
use crate::infer::models::package::toml_name;
use crate::infer::models::text_file::TextFile;

/// The expressions whose value is `None` or empty, without spaces.
const EMPTY: [&str; 6] =
    ["None", "Default::default()", "vec![]", "Vec::new()", "HashMap::new()", "BTreeMap::new()"];

#[derive(Default)]
pub(in crate::infer::models) struct Sources {
    pub(super) items: Vec<Item>,
    /// The items inside macros and inner blocks, of which only the attributes are known.
    pub(super) hidden: Vec<Item>,
    pub(super) modules: Vec<Module>,
    /// The indexes of the modules with each path. A crate's `lib.rs` and `main.rs` share one path,
    /// and so do a module and its functions. A module that only contains others has no index.
    pub(super) by_path: BTreeMap<String, Vec<usize>>,
    /// Whether a file has `#[macro_use] extern crate qwerq`.
    pub(super) has_macro_use: bool,
}

#[derive(Default)]
pub(super) struct Module {
    pub(super) file: PathBuf,
    /// The module's path, starting with its crate's name.
    pub(super) path: String,
    /// The path that each imported name stands for.
    pub(super) uses: BTreeMap<String, String>,
    /// The paths of the modules that are imported with `*`.
    pub(super) globs: Vec<String>,
    /// The `T` and `W` of each `impl Field<W> for T`.
    pub(super) conversions: Vec<(RustType, RustType)>,
    /// The struct and field names for which a handwritten `Default` has one of [`EMPTY`].
    empty_defaults: BTreeSet<(String, String)>,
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
        sources.resolve_attributes();
        // Any other trait could only hide a type of the same name from a glob import.
        let is_plain_trait =
            |item: &Item| matches!(item.body, Body::Trait(_)) && trait_macro(item).is_none();
        sources.items.retain(|item| !is_plain_trait(item));
        Ok(sources)
    }

    /// Returns the folder of the crate, if all sources belong to one.
    pub(in crate::infer::models) fn only_crate(&self) -> Option<PathBuf> {
        let mut folders: BTreeSet<_> = self.modules.iter().map(Module::crate_folder).collect();
        folders
            .pop_first()
            .filter(|folder| folders.is_empty() && folder.join("Cargo.toml").is_file())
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
        for (end, _) in module.path.match_indices("::") {
            self.by_path.entry(module.path[..end].to_owned()).or_default();
        }
        self.by_path.entry(module.path.clone()).or_default().push(at);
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
                syn::Item::Trait(item) => {
                    let methods = item.items.iter().filter_map(Method::read).collect();
                    self.add(at, &item.ident, &item.attrs, Body::Trait(methods));
                    if !Attributes::read(&item.attrs).is_test_only() {
                        for inner in item.items {
                            hidden::find(inner.into_token_stream(), at, &mut self.hidden);
                        }
                    }
                }
                syn::Item::Use(item) => self.modules[at].read_use("", &item.tree),
                syn::Item::ExternCrate(item) if item.ident == "qwerq" => {
                    self.has_macro_use |= Attributes::read(&item.attrs).has("macro_use", "");
                }
                syn::Item::Impl(item) => {
                    self.modules[at].read_impl(&item);
                    hidden::find(item.into_token_stream(), at, &mut self.hidden);
                }
                syn::Item::Fn(item) if !Attributes::read(&item.attrs).is_test_only() => {
                    self.read_function(at, item);
                }
                syn::Item::Mod(item) if !Attributes::read(&item.attrs).is_test_only() => {
                    let Some((_, items)) = item.content else {
                        self.modules[at].read_path_attribute(&item);
                        continue;
                    };
                    let mut inner = self.modules[at].sibling();
                    inner.path += &format!("::{}", plain_name(&item.ident));
                    self.read_module(inner, items);
                }
                syn::Item::Fn(_) | syn::Item::Mod(_) => {}
                other => hidden::find(other.into_token_stream(), at, &mut self.hidden),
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
            match statement {
                Stmt::Item(item) => items.push(item),
                other => hidden::find(other.into_token_stream(), module, &mut self.hidden),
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

    /// Whether the handwritten `Default` of a struct in this module leaves a field `None` or empty.
    pub(super) fn is_empty_by_default(&self, name: &str, field: &str) -> bool {
        self.empty_defaults.contains(&(name.to_owned(), field.to_owned()))
    }

    fn sibling(&self) -> Module {
        Module { file: self.file.clone(), path: self.path.clone(), ..Module::default() }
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

    /// Treats a module with `#[path = ".."]` as an import of the module that its file is named for.
    fn read_path_attribute(&mut self, item: &syn::ItemMod) {
        if let Some(file) = Attributes::read(&item.attrs).get("path", NAME) {
            let file = self.file.with_file_name(file);
            self.uses.insert(plain_name(&item.ident), module_path(&file));
        }
    }

    fn read_impl(&mut self, item: &syn::ItemImpl) {
        let Some((path, _)) = &item.trait_ else { return };
        let implemented = RustType::read_path(path);
        let own = RustType::read(&item.self_ty);
        match (last_segment(&implemented.path), &implemented.arguments[..]) {
            ("Field", [wire]) => self.conversions.push((own, wire.clone())),
            ("Default", []) => self.read_default(&own.path, item),
            _ => {}
        }
    }

    /// Reads an impl of `Default` whose function is only a struct literal.
    fn read_default(&mut self, name: &str, item: &syn::ItemImpl) {
        let [ImplItem::Fn(function)] = &item.items[..] else { return };
        let [Stmt::Expr(Expr::Struct(literal), None)] = &function.block.stmts[..] else { return };
        for field in &literal.fields {
            let value = field.expr.to_token_stream().to_string().replace(' ', "");
            if let syn::Member::Named(ident) = &field.member
                && EMPTY.contains(&value.as_str())
            {
                self.empty_defaults.insert((name.to_owned(), plain_name(ident)));
            }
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
    let name = toml_name(&folder.join("Cargo.toml"), "package");
    let mut path = name.map_or_else(|| "crate".to_owned(), |name| name.replace('-', "_"));
    for part in &file.strip_prefix(folder).unwrap_or(&file).with_extension("") {
        if !matches!(part.to_str(), Some("src" | "lib" | "main" | "mod")) {
            path += &format!("::{}", part.to_string_lossy());
        }
    }
    path
}
