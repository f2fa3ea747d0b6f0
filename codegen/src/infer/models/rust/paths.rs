//! Resolves the paths that refer to items, through imports and re-exports.
//!
//! A path that could mean several items resolves to none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::ATTRIBUTES;
use super::item::{Item, last_segment};
use super::sources::{Module, Sources};

/// The maximum number of imports and re-exports to follow for one path.
const HOPS_MAX: usize = 32;

/// What a path refers to.
pub(super) enum Resolved<'a> {
    Item(&'a Item),
    /// Something outside the sources, with its imports expanded.
    External(String),
}

/// The resolution of one path. Imports may form cycles, so nothing is looked up twice.
struct Search<'a> {
    sources: &'a Sources,
    /// The paths of items that have been looked up, each with its module.
    tried: BTreeSet<(usize, String)>,
    /// The module that each `parent::name` imports. It is `None` while it is being looked up.
    imported: BTreeMap<String, Option<String>>,
}

impl Sources {
    /// Resolves a path that is written in a module.
    pub(super) fn resolve(&self, module: usize, path: &str) -> Resolved<'_> {
        let mut search =
            Search { sources: self, tried: BTreeSet::new(), imported: BTreeMap::new() };
        let resolved = search.item(module, path, HOPS_MAX);
        resolved.unwrap_or_else(|| Resolved::External(path.to_owned()))
    }

    /// Gives the attributes of all items their full paths, however they were imported.
    pub(super) fn resolve_attributes(&mut self) {
        // Attributes are no items, so they resolve without these.
        let mut items = mem::take(&mut self.items);
        let mut hidden = mem::take(&mut self.hidden);
        for item in items.iter_mut().chain(&mut hidden) {
            for argument in &mut item.attributes.arguments {
                argument.attribute = self.attribute_path(item.module, &argument.attribute);
            }
        }
        self.items = items;
        self.hidden = hidden;
    }

    fn attribute_path(&self, module: usize, written: &str) -> String {
        let expanded = self.modules[module].expand(written);
        let Some(own) =
            ATTRIBUTES.into_iter().find(|own| last_segment(own) == last_segment(&expanded))
        else {
            return expanded;
        };

        let is_own = match self.resolve(module, written) {
            Resolved::External(path) if path == last_segment(own) => self.has_macro_use,
            Resolved::External(path) => path == own,
            Resolved::Item(_) => false,
        };
        if is_own { own.to_owned() } else { expanded }
    }
}

impl<'a> Search<'a> {
    fn item(&mut self, module: usize, path: &str, hops: usize) -> Option<Resolved<'a>> {
        let sources = self.sources;
        let hops = hops.checked_sub(1).filter(|_| self.tried.insert((module, path.to_owned())))?;
        let mut items =
            sources.items.iter().filter(|item| item.module == module && item.name == path);
        if let Some(item) = items.next() {
            return items.next().is_none().then_some(Resolved::Item(item));
        }

        let scope = &sources.modules[module];
        let expanded = scope.expand(path);
        if let Some((parent, name)) = expanded.rsplit_once("::") {
            if let Some(parent) = self.module(scope, parent, hops)
                && let Some(resolved) = self.item_in(&parent, name, hops)
            {
                return Some(resolved);
            }
        } else if expanded == path {
            for glob in &scope.globs {
                if let Some(parent) = self.module(scope, glob, hops)
                    && (sources.by_path.contains_key(&parent) || is_our_attribute(&parent, path))
                    && let Some(resolved) = self.item_in(&parent, path, hops)
                {
                    return Some(resolved);
                }
            }
        }
        (expanded != path).then_some(Resolved::External(expanded))
    }

    /// Looks up a name in the module with this full path.
    fn item_in(&mut self, parent: &str, name: &str, hops: usize) -> Option<Resolved<'a>> {
        match self.sources.by_path.get(parent) {
            Some(modules) => modules.iter().find_map(|module| self.item(*module, name, hops)),
            None => Some(Resolved::External(format!("{parent}::{name}"))),
        }
    }

    /// Returns the full path of the module that `path` names in `scope`. It may be in a crate that
    /// is not among the sources.
    fn module(&mut self, scope: &Module, path: &str, hops: usize) -> Option<String> {
        let mut current = scope.path.clone();
        for (index, segment) in path.split("::").enumerate() {
            match segment {
                "self" => {}
                "crate" => current.truncate(current.find("::").unwrap_or(current.len())),
                "super" => current.truncate(current.rfind("::")?),
                name if self.sources.by_path.contains_key(&current) => {
                    let other_crate = (index == 0).then(|| name.to_owned());
                    current = self.submodule(&current, name, hops).or(other_crate)?;
                }
                name => current = format!("{current}::{name}"),
            }
        }
        Some(current)
    }

    /// Returns the full path of a module that `parent` declares or imports.
    fn submodule(&mut self, parent: &str, name: &str, hops: usize) -> Option<String> {
        let path = format!("{parent}::{name}");
        if self.sources.by_path.contains_key(&path) {
            return Some(path);
        }
        if let Some(known) = self.imported.get(&path) {
            return known.clone();
        }

        self.imported.insert(path.clone(), None);
        let found = self.imported_module(parent, name, hops.checked_sub(1)?);
        self.imported.insert(path, found.clone());
        found
    }

    fn imported_module(&mut self, parent: &str, name: &str, hops: usize) -> Option<String> {
        let sources = self.sources;
        for module in sources.by_path.get(parent)? {
            let scope = &sources.modules[*module];
            if let Some(path) = scope.uses.get(name) {
                return self.module(scope, path, hops);
            }
            for glob in &scope.globs {
                if let Some(other) = self.module(scope, glob, hops)
                    && let Some(found) = self.submodule(&other, name, hops)
                {
                    return Some(found);
                }
            }
        }
        None
    }
}

impl Module {
    /// Replaces an imported name at the start of `path` with its full path.
    fn expand(&self, path: &str) -> String {
        let first = path.split("::").next().unwrap_or(path);
        match self.uses.get(first) {
            Some(full) => format!("{full}{}", &path[first.len()..]),
            None => path.to_owned(),
        }
    }
}

/// Whether `name` is an attribute that `use module::*` imports. Other crates' names are unknown.
fn is_our_attribute(module: &str, name: &str) -> bool {
    ATTRIBUTES.contains(&format!("{module}::{name}").as_str())
}
