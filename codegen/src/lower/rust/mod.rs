//! Rust: prost types in a tree of `mod.rs` files by package, and typed clients over the crate
//! `qwerq`.
//!
//! Names are settled first ([`rename`]), on descriptors, because prost-build panics or emits what
//! does not compile where two names become one in Rust. Then prost emits the messages
//! ([`messages`]) and the clients are laid out ([`clients`]).

mod attributes;
mod chunks;
mod clients;
mod declared;
mod docs;
mod external;
mod ident;
mod messages;
mod outline;
mod rename;
mod routers;

use std::{collections::BTreeMap, path::PathBuf};

use qwerq_sdk_templates::rust::{ChildModule, ModuleFile};

use crate::output::runtime_version;
use crate::{
    diagnostic::{Diagnostic, Diagnostics},
    ir::{ClientModel, Model, Reserved},
    output::OutputFile,
};

/// The module, beside the packages, that holds the clients. Not `clients` where a package has that
/// name.
const CLIENTS_MODULE: &str = "clients";

/// The contracts module, which the root re-exports, under an alias if a package has this name.
const CONTRACTS_MODULE: &str = "contracts";

/// The groups module, which the root re-exports in the same way.
const GROUPS_MODULE: &str = "groups";

/// The routers module, which the root re-exports in the same way.
const ROUTERS_MODULE: &str = "routers";

/// The services module, which the root re-exports in the same way. Under a glob import, `services`
/// would collide with a module that many programs have.
const SERVICES_MODULE: &str = "rpc_services";

/// Type names reserved in the root module.
const ROOT_TYPES: [&str; 1] = ["Queues"];

/// The built-in members of `Queues`.
pub(crate) const RESERVED: Reserved =
    Reserved { members: &["new", "client"], prefixes: &[], affixes: &[] };

/// Emits the whole tree. Errors and warnings go to `diagnostics`.
pub(crate) fn lower(
    schema: &Model,
    clients: &ClientModel<'_>,
    diagnostics: &mut Diagnostics,
) -> Vec<OutputFile> {
    let mut files: Vec<_> = schema.files.iter().map(|file| file.proto.clone()).collect();
    for file in &mut files {
        docs::tidy(file);
    }
    let names = rename::rename(&mut files, &ROOT_TYPES, diagnostics);
    let external = external::resolve(schema, diagnostics);
    let mut config = messages::config(&external, &names);
    attributes::configure(&mut config, &schema.settings, &files, diagnostics);
    if diagnostics.has_errors() {
        return Vec::new();
    }

    let Some(items) = messages::emit(config, files, &names, diagnostics) else { return Vec::new() };
    let mut tree = Tree::new(items);
    let mut root = Root::default();
    if schema.has_client {
        root.clients = tree.free_root_name(CLIENTS_MODULE);
        root.client_modules = tree.export(CONTRACTS_MODULE, diagnostics);
        if !clients.groups.is_empty() {
            root.client_modules =
                format!("{}, {}", root.client_modules, tree.export(GROUPS_MODULE, diagnostics));
        }

        let view = clients::view(clients, &names, &external, schema);
        if !view.outbox.is_empty() {
            // It is a function, so a package may have the same name.
            root.client_modules.push_str(", outbox");
        }

        if !view.routers.is_empty() {
            root.client_modules =
                format!("{}, {}", root.client_modules, tree.export(ROUTERS_MODULE, diagnostics));
        }
        if !view.groups.is_empty() {
            root.client_modules =
                format!("{}, {}", root.client_modules, tree.export(SERVICES_MODULE, diagnostics));
        }
        tree.files.push(OutputFile {
            path: PathBuf::from(format!("{}.rs", root.clients)),
            text: view.text(),
        });
    }
    tree.render(schema, &root)
}

/// The client-related parts of the root module. Empty without clients.
#[derive(Default)]
struct Root {
    clients: String,
    client_modules: String,
}

/// The module tree: which module has which children and items.
struct Tree {
    modules: BTreeMap<Vec<String>, Module>,
    files: Vec<OutputFile>,
}

#[derive(Default)]
struct Module {
    children: Vec<String>,
    items: String,
}

impl Tree {
    fn new(items: BTreeMap<Vec<String>, String>) -> Tree {
        let mut modules: BTreeMap<Vec<String>, Module> = BTreeMap::new();
        modules.entry(Vec::new()).or_default();
        for (path, items) in items {
            for depth in 0..path.len() {
                let children = &mut modules.entry(path[..depth].to_vec()).or_default().children;
                if !children.contains(&path[depth]) {
                    children.push(path[depth].clone());
                }
            }
            modules.entry(path).or_default().items = items;
        }

        for module in modules.values_mut() {
            // As rustfmt orders `mod` lines: by the name without its raw prefix.
            module.children.sort_by(|a, b| ident::bare(a).cmp(ident::bare(b)));
        }
        Tree { modules, files: Vec::new() }
    }

    fn free_root_name(&self, wish: &str) -> String {
        let root = &self.modules[&Vec::new()];
        let taken = |name: &String| {
            root.children.contains(name) || root.items.contains(&format!("pub mod {name} {{"))
        };
        let mut names =
            std::iter::once(wish.to_owned()).chain((2..).map(|n| format!("{wish}_{n}")));
        names.find(|name| !taken(name)).expect("the counter is endless")
    }

    /// Returns the root's re-export of a client module, aliased if a package has the same name.
    fn export(&self, module: &str, diagnostics: &mut Diagnostics) -> String {
        let name = self.free_root_name(module);
        if name == module {
            return name;
        }
        diagnostics.push(Diagnostic::warning(format!(
            "`{module}` is a package, so the {module} of the queues are in `{name}`"
        )));
        format!("{module} as {name}")
    }

    fn render(mut self, schema: &Model, root: &Root) -> Vec<OutputFile> {
        for (path, module) in self.modules {
            let folder: PathBuf = path.iter().map(|part| ident::folder(part)).collect();
            let view = ModuleFile {
                is_root: path.is_empty(),
                contracts: crate::ir::clients::summary(&schema.contracts),
                runtime: runtime_version::requirement(),
                clients: if path.is_empty() { root.clients.clone() } else { String::new() },
                client_modules: root.client_modules.clone(),
                children: module
                    .children
                    .iter()
                    .map(|child| ChildModule {
                        name: child.clone(),
                        file: match ident::folder(child) {
                            folder if folder == ident::bare(child) => String::new(),
                            folder => format!("{folder}/mod.rs"),
                        },
                    })
                    .collect(),
                items: module.items,
                outline: if path.is_empty() { outline::view(schema) } else { Vec::new() },
            };
            self.files.push(OutputFile { path: folder.join("mod.rs"), text: view.text() });
        }
        self.files.sort_by(|a, b| a.path.cmp(&b.path));
        self.files
    }
}
