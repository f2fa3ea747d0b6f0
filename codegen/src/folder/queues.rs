//! Resolves each `[[queue]]` in qwerq.toml to its contracts.
//!
//! A folder may define a type more than once. Definitions with the same fingerprint are equivalent,
//! regardless of file names and comments. Conflicting definitions are an error unless `proto`
//! selects one.

use std::{collections::BTreeMap, rc::Rc};

use qwerq_contracts::Contract;
use similar::get_close_matches;
use toml::Spanned;

use super::Texts;
use super::compiled::{Closure, Files, FolderFile, defines, services};
use super::routers::{self, NO_RESULT};
use crate::{
    config::{Carried, Config, QueueConfig},
    contract::{ContractSource, UNKNOWN_FINGERPRINT},
    descriptor::qualified,
    diagnostic::Diagnostic,
    service::{RpcQueue, ServiceQueues},
};

/// The minimum similarity, from 0 to 1, for suggesting a type. Packages are not compared.
const SIMILARITY_MIN: f32 = 0.7;

/// A queue's contract and the texts that it was made from.
pub(super) type Found = (ContractSource, Texts);

/// A candidate for a `[[queue]]`: its contracts and the file that defines them.
struct Definition {
    file: String,
    /// The file that the reply or result comes from, where that is another one.
    reply_file: Option<String>,
    closure: Rc<Closure>,
    rpcs: Vec<Rpc>,
}

impl Definition {
    fn shown(&self) -> String {
        self.reply_file
            .as_ref()
            .map_or_else(|| self.file.clone(), |reply| format!("{} with {reply}", self.file))
    }
}

/// One queue of a definition: its name, its message, and its reply or result.
type Rpc = (String, String, Option<String>);

/// The contracts of a `[[queue]]`, which are several for a service, or none. Warnings go to
/// `warnings`.
pub(super) fn contracts(
    files: &Files,
    config: &Config,
    queue: &QueueConfig,
    is_router: bool,
    warnings: &mut Vec<Diagnostic>,
) -> Result<Vec<Found>, Diagnostic> {
    if let Some(proto) = &queue.proto
        && !files.all.iter().any(|file| is_chosen(file, queue))
    {
        return Err(Diagnostic {
            place: Some(config.place(proto)),
            ..Diagnostic::error(format!("the folder has no {}", proto.get_ref()))
        }
        .help("use a path relative to the .proto folder: `proto = \"shop/v1/order.proto\"`"));
    }

    let (named, mut definitions) = match &queue.carried {
        None => return Ok(Vec::new()),
        Some(Carried::Message { message, reply, result }) => {
            (message, messages(files, config, queue, message, reply.as_ref().or(result.as_ref()))?)
        }
        Some(Carried::Service(service)) => {
            (service, rpcs(files, config, queue, service, is_router, warnings)?)
        }
    };

    // Among equivalent definitions, prefer the file whose path matches its package.
    let package = folder_of(named.get_ref());
    let rank =
        |of: &Definition| (of.file.ends_with(".binpb"), folder(&of.file) != package, of.file.len());
    let best = (0..definitions.len()).min_by_key(|at| rank(&definitions[*at]));
    let first = definitions.remove(best.expect("there is at least one"));
    let meant = if definitions.is_empty() { None } else { fingerprints(&first) };
    if let Some(other) =
        definitions.iter().find(|other| meant.is_none() || fingerprints(other) != meant)
    {
        let what = format!(
            "{} is not the same in {} and in {}",
            named.get_ref(),
            first.shown(),
            other.shown()
        );
        let help = format!(
            "choose one file, such as `proto = \"{}\"`, or skip the other with `exclude` in \
             qwerq.toml",
            first.file
        );
        return Err(
            Diagnostic { place: Some(config.place(named)), ..Diagnostic::error(what) }.help(help)
        );
    }

    let descriptor_set = first.closure.descriptor_set();
    let mut found = Vec::new();
    for (name, message_type, answer) in first.rpcs {
        let (reply_type, result_type) =
            if is_router || has_result(queue) { (None, answer) } else { (answer, None) };
        let contract = ContractSource {
            queue: name,
            version: 0,
            message_type,
            reply_type,
            result_type,
            fingerprint: UNKNOWN_FINGERPRINT,
            descriptor_set: descriptor_set.clone(),
        };
        found.push((contract, first.closure.texts.clone()));
    }
    Ok(found)
}

/// Returns each rpc of a definition with its fingerprint, or `None` if a contract is invalid.
fn fingerprints(definition: &Definition) -> Option<Vec<(Rpc, [u8; 32])>> {
    let set = definition.closure.descriptor_set();
    let mut all = Vec::new();
    for rpc in &definition.rpcs {
        let contract = Contract::restore(&set, &rpc.1, rpc.2.as_deref()).ok()?;
        all.push((rpc.clone(), *contract.fingerprint()));
    }
    Some(all)
}

fn has_result(queue: &QueueConfig) -> bool {
    matches!(queue.carried, Some(Carried::Message { result: Some(_), .. }))
}

fn is_chosen(file: &FolderFile, queue: &QueueConfig) -> bool {
    queue.proto.as_ref().is_none_or(|proto| proto.get_ref().trim_start_matches("./") == file.name)
}

/// The folder that a type's package names: `shop/v1` of `shop.v1.Order`.
fn folder_of(full_name: &str) -> String {
    full_name.rsplit_once('.').map_or("", |(package, _)| package).replace('.', "/")
}

fn folder(file: &str) -> &str {
    file.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// Every definition of a message, with one of its reply or result.
fn messages(
    files: &Files,
    config: &Config,
    queue: &QueueConfig,
    message: &Spanned<String>,
    reply: Option<&Spanned<String>>,
) -> Result<Vec<Definition>, Diagnostic> {
    let mut found: Vec<(String, Rc<Closure>)> = files_defining(files, message.get_ref())
        .into_iter()
        .filter(|file| is_chosen(file, queue))
        .map(|file| (file.name.clone(), files.closure(file)))
        .collect();
    if found.is_empty() && queue.proto.is_none() {
        found.extend(
            Closure::well_known(message.get_ref())
                .map(|closure| (message.get_ref().clone(), Rc::new(closure))),
        );
    }

    if found.is_empty() {
        let of = queue.proto.as_ref().map_or("no file of the folder defines".to_owned(), |proto| {
            format!("{} does not define", proto.get_ref())
        });
        return Err(Diagnostic {
            place: Some(config.place(message)),
            ..Diagnostic::error(format!("{of} the message {}", message.get_ref()))
        }
        .help(name_help(message.get_ref(), &message_names(files))));
    }

    let name = queue.name.as_ref().expect("a queue that carries a message has a name").get_ref();
    let rpc =
        || (name.clone(), message.get_ref().clone(), reply.map(|reply| reply.get_ref().clone()));
    let whole = |(file, closure)| Definition { file, reply_file: None, closure, rpcs: vec![rpc()] };
    let Some(reply) = reply else { return Ok(found.into_iter().map(whole).collect()) };
    let mut definitions = Vec::new();
    for (file, closure) in found {
        if closure.defines(reply.get_ref()) {
            definitions.push(whole((file, closure)));
            continue;
        }
        // The service that has such an rpc imports both.
        let services = files.all.iter().filter(|file| {
            let mut services = files.roots(file).flat_map(|of| services(&of.proto));
            services.any(|service| {
                service
                    .methods
                    .iter()
                    .any(|rpc| rpc.input == *message.get_ref() && rpc.output == *reply.get_ref())
            })
        });
        let mut replies: Vec<(String, Rc<Closure>)> =
            services.map(|file| (file.name.clone(), files.closure(file))).collect();
        if replies.is_empty() {
            replies = files_defining(files, reply.get_ref())
                .into_iter()
                .map(|file| (file.name.clone(), files.closure(file)))
                .collect();
        }

        if replies.is_empty() {
            replies.extend(
                Closure::well_known(reply.get_ref())
                    .map(|closure| (reply.get_ref().clone(), Rc::new(closure))),
            );
        }

        for (other, of_reply) in replies {
            let both = Rc::new(of_reply.joined(&closure));
            definitions.push(Definition { reply_file: Some(other), ..whole((file.clone(), both)) });
        }
    }

    if definitions.is_empty() {
        let key = if has_result(queue) { "result" } else { "reply" };
        let what = format!("no file of the folder defines the {key} type {}", reply.get_ref());
        return Err(Diagnostic { place: Some(config.place(reply)), ..Diagnostic::error(what) }
            .help(name_help(reply.get_ref(), &message_names(files))));
    }
    Ok(definitions)
}

fn files_defining<'a>(files: &'a Files, name: &str) -> Vec<&'a FolderFile> {
    files.all.iter().filter(|file| files.roots(file).any(|of| defines(&of.proto, name))).collect()
}

/// Every definition of a service, as the queues of its rpcs.
fn rpcs(
    files: &Files,
    config: &Config,
    queue: &QueueConfig,
    name: &Spanned<String>,
    is_router: bool,
    warnings: &mut Vec<Diagnostic>,
) -> Result<Vec<Definition>, Diagnostic> {
    let placed =
        |diagnostic: Diagnostic| Diagnostic { place: Some(config.place(name)), ..diagnostic };
    let prefix = queue.name.as_ref().map(|name| name.get_ref().as_str());
    let mut definitions = Vec::new();
    let mut streaming = BTreeMap::new();
    for file in files.all.iter().filter(|file| is_chosen(file, queue)) {
        let Some(service) = files
            .roots(file)
            .flat_map(|of| services(&of.proto))
            .find(|service| service.name == *name.get_ref())
        else {
            continue;
        };

        let queues = ServiceQueues::of(&service, prefix).map_err(placed)?;
        streaming.extend(
            queues.warning(&service.name).map(|warning| (warning.message.clone(), placed(warning))),
        );
        if is_router {
            routers::check_job_names(&queues).map_err(placed)?;
        }

        let rpc = |RpcQueue { queue, message_type, reply_type }| {
            (queue, message_type, Some(reply_type).filter(|name| !is_router || name != NO_RESULT))
        };
        definitions.push(Definition {
            file: file.name.clone(),
            reply_file: None,
            closure: files.closure(file),
            rpcs: queues.rpcs.into_iter().map(rpc).collect(),
        });
    }

    warnings.extend(streaming.into_values());
    if definitions.is_empty() {
        let known: Vec<String> =
            files.own().flat_map(services).map(|service| service.name).collect();
        return Err(placed(Diagnostic::error(format!(
            "no file of the folder defines the service {}",
            name.get_ref()
        )))
        .help(name_help(name.get_ref(), &known)));
    }
    Ok(definitions)
}

/// Returns the full names of the folder's top-level messages.
fn message_names(files: &Files) -> Vec<String> {
    let mut names = Vec::new();
    for file in files.own() {
        names.extend(file.message_type.iter().map(|it| qualified(file.package(), it.name())));
    }
    names
}

/// Returns the hint for a type that was not found. `known` has the full names to suggest.
fn name_help(name: &str, known: &[String]) -> String {
    if known.iter().any(|other| other == name) {
        return "another file defines it: correct or remove `proto`".to_owned();
    }

    let short_names: Vec<&str> = known.iter().map(|other| short_name(other)).collect();
    let similar = get_close_matches(short_name(name), &short_names, 1, SIMILARITY_MIN);
    match known.iter().find(|other| similar.contains(&short_name(other))) {
        Some(meant) if name.contains('.') && short_name(meant) == short_name(name) => {
            format!("did you mean `{meant}`? Otherwise, correct the `package` in its .proto file")
        }
        Some(meant) => format!("did you mean `{meant}`?"),
        None => "define it in a .proto file, or correct the name, package included".to_owned(),
    }
}

fn short_name(full_name: &str) -> &str {
    full_name.rsplit('.').next().unwrap_or_default()
}
