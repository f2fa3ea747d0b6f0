//! TypeScript: messages in the form of protoc-gen-es, one typed member for each queue, and the
//! runtime that both need.
//!
//! A generated file carries its whole descriptor, so whole files are emitted (`ir::linked`), with
//! all that they import. Names are settled in [`names`] and [`imports`]; [`messages`] and
//! [`clients`] fill the views. The runtime is plain source that is copied.

mod clients;
mod descriptor;
mod docs;
mod embed;
mod imports;
mod index;
mod markers;
mod messages;
mod model;
mod names;
mod reach;
mod rename;
mod strict;

use std::collections::BTreeMap;
use std::path::PathBuf;

use qwerq_sdk_templates::typescript;

use crate::{
    contract::{ImportSuffix, Request, Runtime, TypeScriptOptions},
    diagnostic::{Diagnostic, Diagnostics},
    ir::{ClientModel, Model, Reserved, linked::Linked},
    output::OutputFile,
    parallel,
    settings::Settings,
};

/// The built-in members of `Queues`, plus `then`, which would make it a thenable.
pub(crate) const RESERVED: Reserved = Reserved {
    members: &[
        "client",
        "close",
        "constructor",
        "then",
        "to_string",
        "to_json",
        "value_of",
        "prototype",
    ],
    prefixes: &[],
    affixes: &[],
};

/// The inputs of the client files and the index.
struct Context<'a> {
    clients: &'a ClientModel<'a>,
    linked: &'a Linked,
    model: &'a model::Model,
    options: &'a TypeScriptOptions,
    settings: &'a Settings,
}

impl Context<'_> {
    /// The runtime's module.
    fn runtime(&self) -> &'static str {
        match self.options.runtime {
            Runtime::Copy => "./qwerq/index.js",
            Runtime::Package => "qwerq",
        }
    }
}

/// Emits the whole tree. Errors and warnings go to `diagnostics`.
pub(crate) fn lower(
    request: &Request,
    options: &TypeScriptOptions,
    schema: &Model,
    clients: &ClientModel<'_>,
    diagnostics: &mut Diagnostics,
) -> Vec<OutputFile> {
    let Some(linked) = Linked::resolve(request, schema, diagnostics) else { return Vec::new() };
    let Some(model) = model::Model::new(&linked, &options.files, diagnostics) else {
        return Vec::new();
    };
    let suffix = options.import_suffix;
    let own: Vec<usize> = (0..model.files.len()).filter(|at| model.files[*at].is_emitted).collect();
    let texts = parallel::map(&own, |&at| {
        messages::view(&model, at, options, &linked.files[at].raw).map(|view| view.text())
    });

    let mut files = Vec::new();
    for (at, text) in own.into_iter().zip(texts) {
        let file = &linked.files[at];
        let Some(text) = text else {
            diagnostics.push(Diagnostic::error("the descriptor is malformed").at(&file.name, None));
            continue;
        };
        files.push(OutputFile { path: PathBuf::from(format!("{}_pb.ts", file.path)), text });
    }

    if schema.has_client {
        let context = Context {
            clients,
            linked: &linked,
            model: &model,
            options,
            settings: &schema.settings,
        };
        let view = clients::all(&context);
        files.push(OutputFile { path: PathBuf::from("queues.ts"), text: view.text() });
        files.extend(clients.members.iter().map(|member| clients::only(&context, member)));
        let index = index::view(&context, &view);
        files.push(OutputFile { path: PathBuf::from("index.ts"), text: index.text() });
    }

    for file in &mut files {
        file.text = markers::add(&file.text, schema.settings.ts_nocheck);
    }
    if schema.has_client && options.runtime == Runtime::Copy {
        files.extend(typescript::runtime().map(|(path, text)| OutputFile {
            path: PathBuf::from("qwerq").join(path),
            text: markers::add_to_library(&with_suffixes(&text, suffix)),
        }));
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    files
}

/// Returns the options that a later run keeps unless it is told otherwise.
pub(crate) fn recorded(options: &TypeScriptOptions) -> BTreeMap<&'static str, &'static str> {
    let suffix = match options.import_suffix {
        ImportSuffix::Js => "js",
        ImportSuffix::Ts => "ts",
        ImportSuffix::None => "none",
    };
    let erasable = if options.erasable_syntax { "true" } else { "false" };
    BTreeMap::from([("erasable_syntax", erasable), ("import_suffix", suffix)])
}

/// The runtime imports its own files with `.js`; the project may want another suffix.
fn with_suffixes(text: &str, suffix: ImportSuffix) -> String {
    let line = |line: &str| {
        let quoted = ["from \"./", "import(\"./"].iter().find_map(|start| {
            let path_at = line.find(start)? + start.len();
            let rest = line.split_once(start)?.1;
            let path = rest.split_once('"')?.0;
            Some((&line[..path_at - "./".len()], path, &rest[path.len()..]))
        });
        match quoted {
            Some((head, path, tail)) => {
                format!("{head}{}{tail}\n", imports::with_suffix(&format!("./{path}"), suffix))
            }
            None => format!("{line}\n"),
        }
    };
    text.lines().map(line).collect()
}
