//! Generates message types with prost-build and adapts its flat files to our module tree.
//!
//! A message's nested types may share a module with a package, in which case both go in the
//! package's file. Renamed enum values keep their original string names.

use std::{
    collections::{BTreeMap, HashMap},
    panic::{AssertUnwindSafe, catch_unwind},
};

use prost_reflect::DescriptorPool;
use prost_types::FileDescriptorProto;
use syn::{Item, visit_mut::VisitMut};

use super::{
    chunks::{self, Chunk},
    external::{self, ExternalTypes},
    ident,
    rename::{Names, RenamedValue},
};
use crate::{
    compile::BUILT_IN,
    diagnostic::{Diagnostic, Diagnostics},
    parallel,
};

/// Items by module path.
type Modules = BTreeMap<Vec<String>, Vec<Item>>;

/// Formatted source by module path.
type Texts = BTreeMap<Vec<String>, String>;

/// The text of every module that has types. `None` when an error went to `diagnostics`.
pub(super) fn emit(
    mut config: prost_build::Config,
    files: Vec<FileDescriptorProto>,
    names: &Names,
    diagnostics: &mut Diagnostics,
) -> Option<Texts> {
    let mut requests = Vec::new();
    let mut paths: HashMap<prost_build::Module, Vec<String>> = HashMap::new();
    // prost asks about the fields of well-known types too, though it emits none of them.
    let pool = DescriptorPool::global();
    let well_known = BUILT_IN
        .iter()
        .filter_map(|name| pool.get_file_by_name(name))
        .map(|file| file.file_descriptor_proto().clone());
    for file in files.into_iter().chain(well_known) {
        let path = ident::package(file.package());
        let module = prost_build::Module::from_parts(path.clone());
        paths.insert(module.clone(), path);
        requests.push((module, file));
    }

    // prost-build panics on name collisions. They should all be resolved by now, but guard anyway.
    let generated = catch_unwind(AssertUnwindSafe(|| config.generate(requests)));
    let generated = match generated {
        Ok(Ok(generated)) => generated,
        Ok(Err(error)) => {
            diagnostics
                .push(Diagnostic::error(format!("prost-build refuses these schemas: {error}")));
            return None;
        }
        Err(panic) => {
            let text = panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or(panic.downcast_ref::<&str>().copied());
            diagnostics.push(
                Diagnostic::error(format!(
                    "prost-build cannot emit these schemas: {}",
                    text.unwrap_or("no reason given")
                ))
                .help("this is a bug in qwer-q: please report it with the .proto files"),
            );
            return None;
        }
    };

    let packages: Vec<Chunk<'_>> =
        generated.iter().map(|(module, text)| (paths[module].as_slice(), text.as_str())).collect();
    let full_names = names.full_names();
    if let Some(texts) = format_in_chunks(&packages, names, &full_names) {
        return Some(texts);
    }
    format_together(&packages, names, &full_names).map_err(|error| diagnostics.push(error)).ok()
}

/// Like [`format_together`], but on all cores. Returns `None` if the packages cannot be split.
fn format_in_chunks(
    packages: &[Chunk<'_>],
    names: &Names,
    full_names: &HashMap<&str, &str>,
) -> Option<Texts> {
    let chunks = chunks::split(packages)?;
    let mut texts = Texts::new();
    for formatted in parallel::map(&chunks, |chunk| format_together(&[*chunk], names, full_names)) {
        // A user's attribute can have a line that looks like the end of an item.
        for (path, items) in formatted.ok()? {
            let text = texts.entry(path).or_default();
            if !text.is_empty() {
                text.push('\n');
            }
            text.push_str(&items);
        }
    }
    Some(texts)
}

/// Parses prost-build's source, adapts it to our module tree, and prints it.
fn format_together(
    packages: &[Chunk<'_>],
    names: &Names,
    full_names: &HashMap<&str, &str>,
) -> Result<Texts, Diagnostic> {
    let mut modules = Modules::new();
    for &(path, text) in packages {
        let file = syn::parse_file(text).map_err(|error| {
            Diagnostic::error(format!(
                "the Rust code generated for module {} does not parse: {error}",
                path.join("::")
            ))
            .help("this is a bug in qwer-q: please report it with the .proto files")
        })?;
        modules.insert(path.to_vec(), file.items);
    }

    merge_modules(&mut modules);
    let mut texts = Texts::new();
    for (path, items) in modules {
        let items = with_full_names(items, &path, full_names);
        let mut file = syn::File { shebang: None, frontmatter: None, attrs: Vec::new(), items };
        TextNames { path: path.clone(), values: &names.values, current: None }
            .visit_file_mut(&mut file);
        texts.insert(path, print(file.items));
    }
    Ok(texts)
}

/// Prints each item separately, because prettyplease puts no blank line between items.
fn print(items: Vec<Item>) -> String {
    let print_item = |item| {
        let items = vec![item];
        let file = syn::File { shebang: None, frontmatter: None, attrs: Vec::new(), items };
        prettyplease::unparse(&file)
    };
    items.into_iter().map(print_item).collect::<Vec<_>>().join("\n")
}

/// Configures prost-build to refer to the `external` types instead of generating them.
pub(super) fn config(external: &ExternalTypes, names: &Names) -> prost_build::Config {
    let mut config = prost_build::Config::new();
    config.prost_path("::qwerq::prost").format(false);
    // Each well-known type by name instead of the whole package, so that other files of the package
    // google.protobuf are emitted.
    config.compile_well_known_types();
    for (name, rust) in external {
        config.extern_path(format!(".{}", names.renamed(name)), rust);
    }
    config
}

/// Returns the full name and default Rust path of each well-known type.
pub(super) fn well_known_types() -> Vec<(String, String)> {
    let pool = DescriptorPool::global();
    let files = BUILT_IN.iter().filter_map(|name| pool.get_file_by_name(name));
    let mut types = Vec::new();
    for file in files {
        let package = file.package_name().to_owned();
        let prefix = match package.strip_prefix("google.protobuf") {
            Some("") => "::qwerq::prost_types".to_owned(),
            _ => "::qwerq::prost_types::compiler".to_owned(),
        };
        let mut open: Vec<_> = file.messages().collect();
        let mut names: Vec<String> = file.enums().map(|e| e.full_name().to_owned()).collect();
        while let Some(message) = open.pop() {
            names.push(message.full_name().to_owned());
            names.extend(message.child_enums().map(|e| e.full_name().to_owned()));
            open.extend(message.child_messages());
        }

        for full_name in names {
            let path = well_known_path(&prefix, &full_name[package.len() + 1..]);
            types.push((full_name, path));
        }
    }
    types
}

fn well_known_path(prefix: &str, name: &str) -> String {
    match name {
        "BoolValue" => "bool".to_owned(),
        "BytesValue" => "::qwerq::prost::alloc::vec::Vec<u8>".to_owned(),
        "DoubleValue" => "f64".to_owned(),
        "Empty" => "()".to_owned(),
        "FloatValue" => "f32".to_owned(),
        "Int32Value" => "i32".to_owned(),
        "Int64Value" => "i64".to_owned(),
        "StringValue" => "::qwerq::prost::alloc::string::String".to_owned(),
        "UInt32Value" => "u32".to_owned(),
        "UInt64Value" => "u64".to_owned(),
        _ => external::rust_path(prefix, name),
    }
}

/// Moves what is nested in a module that is also a package into the package's file, and joins
/// modules of one name in one file.
fn merge_modules(modules: &mut Modules) {
    let mut packages: std::collections::BTreeSet<Vec<String>> = std::collections::BTreeSet::new();
    for path in modules.keys() {
        packages.extend((1..=path.len()).map(|depth| path[..depth].to_vec()));
    }
    // Outer modules come first in the order of paths; what moves inward is looked at again there.
    for path in
        packages.iter().cloned().chain([Vec::new()]).collect::<std::collections::BTreeSet<_>>()
    {
        let Some(items) = modules.remove(&path) else { continue };
        let mut stay: Vec<Item> = Vec::new();
        for item in items {
            let Item::Mod(mut inner) = item else {
                stay.push(item);
                continue;
            };
            let nested = [path.as_slice(), &[inner.ident.to_string()]].concat();
            if packages.contains(&nested) {
                let content = inner.content.take().map(|(_, items)| items).unwrap_or_default();
                modules.entry(nested).or_default().extend(content);
            } else {
                join(&mut stay, inner);
            }
        }

        if !stay.is_empty() {
            modules.insert(path, stay);
        }
    }
}

/// Adds a module, or its items to the module of that name.
fn join(items: &mut Vec<Item>, module: syn::ItemMod) {
    let same = items.iter_mut().find_map(|item| match item {
        Item::Mod(other) if other.ident == module.ident => other.content.as_mut(),
        _ => None,
    });
    match (same, module.content) {
        (Some((_, there)), Some((_, more))) => {
            for item in more {
                match item {
                    Item::Mod(inner) => join(there, inner),
                    item => there.push(item),
                }
            }
        }
        (_, content) => items.push(Item::Mod(syn::ItemMod { content, ..module })),
    }
}

/// Adds an impl with the full protobuf name and the outline after each message and enum. The macros
/// use it to compare types.
fn with_full_names(
    items: Vec<Item>,
    path: &[String],
    full_names: &HashMap<&str, &str>,
) -> Vec<Item> {
    let mut all = Vec::with_capacity(items.len() * 2);
    for mut item in items {
        if let Item::Mod(module) = &mut item
            && let Some((_, content)) = &mut module.content
        {
            let path = [path, &[module.ident.to_string()]].concat();
            *content = with_full_names(std::mem::take(content), &path, full_names);
        }

        let (ident, of) = match &item {
            Item::Struct(item) => (&item.ident, "MessageType"),
            Item::Enum(item) => (&item.ident, "EnumType"),
            _ => {
                all.push(item);
                continue;
            }
        };
        let rust = [path, &[ident.to_string()]].concat().join("::");

        // A oneof's enum is not a schema type.
        let named = full_names.get(rust.as_str()).map(|full_name| {
            let of = syn::Ident::new(of, ident.span());
            let supers = path.iter().map(|_| quote::quote!(super::));
            syn::parse_quote! {
                impl ::qwerq::#of for #ident {
                    const NAME: &'static str = #full_name;
                    const OUTLINE: ::qwerq::__private::Outline = #(#supers)* OUTLINE;
                }
            }
        });
        all.push(item);
        all.extend(named);
    }
    all
}

/// Puts the text names of renamed enum values back into `as_str_name` and `from_str_name`.
struct TextNames<'a> {
    path: Vec<String>,
    values: &'a HashMap<(Vec<String>, String), Vec<RenamedValue>>,
    current: Option<&'a [RenamedValue]>,
}

impl VisitMut for TextNames<'_> {
    fn visit_item_mod_mut(&mut self, module: &mut syn::ItemMod) {
        self.path.push(module.ident.to_string());
        syn::visit_mut::visit_item_mod_mut(self, module);
        self.path.pop();
    }

    fn visit_item_impl_mut(&mut self, item: &mut syn::ItemImpl) {
        let syn::Type::Path(of) = &*item.self_ty else { return };
        let Some(name) = of.path.get_ident() else { return };
        self.current = self.values.get(&(self.path.clone(), name.to_string())).map(Vec::as_slice);
        if self.current.is_some() {
            syn::visit_mut::visit_item_impl_mut(self, item);
        }
    }

    fn visit_lit_str_mut(&mut self, literal: &mut syn::LitStr) {
        let renamed =
            self.current.unwrap_or_default().iter().find(|value| value.emitted == literal.value());
        if let Some(value) = renamed {
            *literal = syn::LitStr::new(&value.original, literal.span());
        }
    }
}
