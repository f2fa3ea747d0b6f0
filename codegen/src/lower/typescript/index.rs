//! Builds `index.ts`, which exports the clients, the runtime and the contracts' types.

use std::collections::{BTreeMap, BTreeSet};

use heck::ToUpperCamelCase;
use qwerq_sdk_templates::typescript::{self, IndexFile, QueuesFile};

use super::{
    Context,
    imports::{Imports, with_suffix},
    reach::{self, TypeRef},
};

/// The view of `index.ts`.
pub(super) fn view(context: &Context<'_>, queues: &QueuesFile) -> IndexFile {
    let suffix = context.options.import_suffix;
    IndexFile {
        queues: with_suffix("./queues.js", suffix),
        runtime: with_suffix(context.runtime(), suffix),
        types: type_exports(context, queues),
    }
}

/// Returns a statement for each type and its descriptor. If a name is not unique, its package is
/// put in front. If that does not help either, the type is left out.
fn type_exports(context: &Context<'_>, queues: &QueuesFile) -> Vec<String> {
    let Context { model, linked, clients, options, .. } = *context;
    let types: BTreeSet<TypeRef<'_>> = clients
        .members
        .iter()
        .flat_map(|member| reach::types(member.contract, linked, model))
        .collect();
    let symbols =
        |of: &TypeRef<'_>| [model.shape(of.file, of.name), model.schema(of.file, of.name)];
    let prefix = |of: &TypeRef<'_>| model.files[of.file].descriptor.package.to_upper_camel_case();

    // A named export would hide an `export *` of the same name.
    let mut uses: BTreeMap<String, usize> =
        other_exports(queues).map(|name| (name.to_owned(), 1)).collect();
    for of in &types {
        for symbol in symbols(of) {
            for name in BTreeSet::from([format!("{}{}", prefix(of), symbol.name), symbol.name]) {
                *uses.entry(name).or_default() += 1;
            }
        }
    }

    let imports = Imports::new("./index.js", options.import_suffix);
    let mut statements = Vec::new();
    for of in &types {
        let symbols = symbols(of);
        let prefix = [String::new(), prefix(of)].into_iter().find(|prefix| {
            !prefix.starts_with(|c: char| c.is_ascii_digit())
                && symbols.iter().all(|symbol| uses[&format!("{prefix}{}", symbol.name)] == 1)
        });
        let Some(prefix) = prefix else { continue };
        let module = imports.specifier(&symbols[0].from);
        let [shape, schema] = symbols.map(|symbol| {
            if prefix.is_empty() { symbol.name } else { format!("{0} as {prefix}{0}", symbol.name) }
        });
        let keyword = if of.message(model).is_some() { "type " } else { "" };
        statements.push(format!("export {{ {keyword}{shape}, {schema} }} from \"{module}\";"));
    }
    statements
}

fn other_exports(queues: &QueuesFile) -> impl Iterator<Item = &str> {
    let mut names: Vec<&str> = typescript::runtime_exports().collect();
    names.extend(["Queues", "connect", "groups", "outbox"]);
    names.extend(queues.groups.iter().map(|group| group.class.as_str()));
    for router in &queues.routers {
        names.extend([router.jobs_type.as_str(), router.handlers_type.as_str()]);
    }
    names.extend(
        queues.queues.iter().filter_map(|queue| Some(queue.strict.as_ref()?.name.as_str())),
    );
    names.into_iter()
}
