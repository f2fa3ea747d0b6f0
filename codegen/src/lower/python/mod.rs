//! Python: messages as protoc's Python code makes them, their types for checkers and editors, typed
//! clients, and the runtime beside them.
//!
//! protobuf makes the classes when the program starts, from descriptors: whole files are emitted
//! (`ir::linked`), and all descriptors of an output stand in one module, which registers them
//! together ([`files`]). Names are settled in [`names`] and [`types`]; [`stub`] and [`clients`]
//! fill the views. The runtime is plain source that is copied, or a package.

mod clients;
mod descriptor;
mod docs;
mod fields;
mod files;
mod names;
mod stub;
mod subset;
mod types;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use qwerq_sdk_templates::python::{self, DescriptorView, DescriptorsFile, EmptyFile, MessagesFile};

use crate::{
    contract::{Request, Runtime},
    diagnostic::Diagnostics,
    ir::{ClientModel, Model, Reserved, linked::Linked},
    output::OutputFile,
};
use files::{Files, Origin};
use types::Types;

/// The built-in members of `Queues`.
pub(crate) const RESERVED: Reserved =
    Reserved { members: &["client", "close", "connect"], prefixes: &[], affixes: &[] };

/// Emits the whole tree. Errors and warnings go to `diagnostics`.
pub(crate) fn lower(
    request: &Request,
    runtime: Runtime,
    schema: &Model,
    clients: &ClientModel<'_>,
    diagnostics: &mut Diagnostics,
) -> Vec<OutputFile> {
    let Some(linked) = Linked::resolve(request, schema, diagnostics) else { return Vec::new() };
    let Some(files) = Files::new(&linked, &schema.settings.files, diagnostics) else {
        return Vec::new();
    };
    let types = Types::new(&files);
    let mut output = Output::default();
    for (at, file) in
        files.all.iter().enumerate().filter(|(_, file)| file.origin == Origin::Generated)
    {
        output.put(format!("{}.py", file.module.path()), messages(&files, &types, at).text());
        output.put(
            format!("{}.pyi", file.module.path()),
            stub::view(&files, &types, at, schema.settings.strict).text(),
        );
        output.folders.extend(file.module.folders());
    }

    if !output.files.is_empty() {
        output.put("_descriptors.py", descriptors(&files).text());
        output.put("_pool.py", python::pool());
        output.put("_values.py", python::values());
    }

    if schema.has_client {
        let (asynchronous, blocking) = clients::views(schema, clients, &files, &types, runtime);
        output.put("__init__.py", asynchronous.text());
        output.put("sync.py", blocking.text());
        if runtime == Runtime::Copy {
            python::runtime().for_each(|(name, text)| output.put(format!("qwerq/{name}"), text));
        }
    } else {
        output.put("__init__.py", EmptyFile.text());
    }
    output.put("py.typed", EmptyFile.text());
    output.finish()
}

/// The output by path, and the folders that are packages.
#[derive(Default)]
struct Output {
    files: BTreeMap<PathBuf, String>,
    folders: BTreeSet<String>,
}

impl Output {
    fn put(&mut self, path: impl Into<PathBuf>, text: String) {
        self.files.insert(path.into(), text);
    }

    fn finish(mut self) -> Vec<OutputFile> {
        for folder in std::mem::take(&mut self.folders) {
            self.put(format!("{folder}/__init__.py"), EmptyFile.text());
        }
        self.files.into_iter().map(|(path, text)| OutputFile { path, text }).collect()
    }
}

/// The module with the classes of one file's messages.
fn messages(files: &Files, types: &Types, at: usize) -> MessagesFile {
    let file = &files.all[at];
    let to_root = file.module.to_root();
    let mut imports = Vec::new();
    for import in visible(files, at) {
        let module = &files.all[import].module;
        imports.push(module.import_as(&to_root, &module.alias()));
    }

    imports.extend(file.public.iter().map(|public| files.all[*public].module.import_all(&to_root)));
    MessagesFile {
        source: file.proto.name().to_owned(),
        registered: file.registered.clone(),
        imports,
        root: to_root,
        aliases: types
            .renamed_types(at)
            .map(|(name, expression)| format!("{name} = {expression}"))
            .collect(),
    }
}

/// Returns a file's direct imports and their transitive public imports.
fn visible(files: &Files, at: usize) -> Vec<usize> {
    let mut seen = BTreeSet::new();
    let mut all = Vec::new();
    let mut open: Vec<usize> = files.all[at].imports.iter().rev().copied().collect();
    while let Some(import) = open.pop() {
        if seen.insert(import) {
            all.push(import);
            open.extend(files.all[import].public.iter().rev());
        }
    }
    all
}

/// The module with the descriptors of all files.
fn descriptors(files: &Files) -> DescriptorsFile {
    let order = files.imports_first();
    let mut imports = Vec::new();
    let mut needed = Vec::new();
    let mut own = Vec::new();
    for file in order.into_iter().map(|at| &files.all[at]) {
        if file.origin != Origin::Generated {
            let alias = file.module.alias();
            imports.push(file.module.import_as("", &alias));
            needed.push(format!("{alias}.DESCRIPTOR"));
        } else {
            own.push(DescriptorView {
                name: file.registered.clone(),
                bytes: descriptor::literal(&file.descriptor),
            });
        }
    }
    DescriptorsFile { imports, needed, files: own }
}
