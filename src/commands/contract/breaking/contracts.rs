//! Loads the contracts of one revision: from its .proto files, or from qwerq.lock if they came from
//! a broker.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use prost::Message;
use prost::bytes::Bytes;
use qwerq_codegen::config::{CONFIG, Config};
use qwerq_codegen::contract::{ContractSource, TypeSource, UNKNOWN_FINGERPRINT};
use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics};
use qwerq_codegen::folder::{self, SharedFolder};
use qwerq_codegen::lock::{LOCK, Lock};
use qwerq_codegen::routers::Routers;
use qwerq_contracts::compatibility::Candidate;
use qwerq_contracts::{Contract, Fingerprint, SchemaError};
use qwerq_core::options::Compatibility;

use crate::commands::apply::offline::Declared;
use crate::commands::r#gen::repository;
use crate::failure::Failure;
use crate::input::text;

/// Where the contracts of one revision are defined.
#[derive(Debug, Clone)]
pub(super) enum Source {
    /// The .proto files in `dir`. `queues` maps queues to types, and may be empty. The generated
    /// lock is in `folder`.
    Files { folder: PathBuf, dir: PathBuf, includes: Vec<PathBuf>, queues: Box<Config> },
    /// The lock in this folder.
    Lock(PathBuf),
}

/// The contracts of one revision.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    queues: Vec<ContractSource>,
    /// Other projects' contracts, as downloaded into the lock beside the .proto files.
    foreign: Vec<ContractSource>,
    /// The index of each contract's `[[queue]]` table. Empty for a lock.
    tables: Vec<usize>,
    /// All types of the folder, if it declares no queue.
    types: Option<TypeSource>,
    /// The folders that the names of .proto files are relative to.
    includes: Vec<PathBuf>,
    /// The folder of the lock.
    folder: PathBuf,
    /// The option `compatibility` of the queues that have it in qwerq.toml.
    pub(super) rules: BTreeMap<String, Compatibility>,
    /// The job types that a lock lists. Empty for .proto files.
    pub(super) routers: Routers,
}

impl Source {
    /// Returns the source configured in a qwerq.toml, or else the lock in its directory. Returns
    /// `None` if neither exists.
    pub(super) fn of_config(path: &Path) -> Result<Option<Source>, Unreadable> {
        let folder = path
            .parent()
            .filter(|parent| *parent != Path::new(""))
            .unwrap_or(Path::new("."))
            .to_owned();
        let Some(config) = config(path)? else {
            return Ok(folder.join(LOCK).exists().then_some(Source::Lock(folder)));
        };
        let Some(dir) = config.from() else { return Ok(Some(Source::Lock(folder))) };
        let includes = config.includes();
        let queues =
            Box::new(if config.names_queues() { config } else { queues_of(&dir)?.inside(&config) });
        Ok(Some(Source::Files { folder, dir, includes, queues }))
    }

    /// Returns the .proto files of a folder, without the excluded ones. The folder's own qwerq.toml
    /// may declare queues.
    pub(super) fn of_folder(
        dir: &Path,
        includes: &[PathBuf],
        excluded: &[String],
    ) -> Result<Source, Unreadable> {
        let queues = Box::new(queues_of(dir)?.excluding(excluded));
        Ok(Source::Files {
            folder: dir.to_owned(),
            dir: dir.to_owned(),
            includes: includes.to_owned(),
            queues,
        })
    }

    /// Loads the contracts. Returns `None` if the source is a lock that does not exist.
    pub(super) fn read(&self) -> Result<Option<Snapshot>, Unreadable> {
        match self {
            Source::Lock(folder) => {
                let lock = Lock::read(folder).map_err(|error| Unreadable {
                    failure: Box::new(Failure::failed(error.to_string())),
                    errors: Diagnostics::default(),
                })?;
                let of = |lock: Lock| Snapshot {
                    queues: lock.contracts().to_vec(),
                    routers: lock.routers,
                    folder: folder.clone(),
                    ..Snapshot::default()
                };
                Ok(lock.map(of))
            }
            Source::Files { folder, dir, includes, queues } => {
                // As in `gen`, ignore errors in files that no queue needs.
                let read = if queues.names_queues() {
                    SharedFolder::read_queues
                } else {
                    SharedFolder::read_with
                };
                let read = read(dir, includes, queues).map_err(|found| wrong(dir, &found))?.folder;
                let mut rules = BTreeMap::new();
                for (contract, table) in read.contracts.iter().zip(&read.tables) {
                    rules.extend(
                        rule_of(queues, *table)
                            .map_err(|found| wrong(dir, &found))?
                            .map(|rule| (contract.queue.clone(), rule)),
                    );
                }

                let types = read.contracts.is_empty().then_some(read.types);
                let includes = folder::import_dirs(dir, includes, queues);
                let mut foreign = Lock::of_earlier_run(folder).contracts().to_vec();
                foreign.retain(|locked| {
                    locked.version > 0 && read.contracts.iter().all(|own| own.queue != locked.queue)
                });
                Ok(Some(Snapshot {
                    queues: read.contracts,
                    foreign,
                    tables: read.tables,
                    types,
                    includes,
                    folder: folder.clone(),
                    rules,
                    routers: Routers::new(),
                }))
            }
        }
    }
}

/// Parses the `compatibility` key of a `[[queue]]` table.
fn rule_of(config: &Config, table: usize) -> Result<Option<Compatibility>, Diagnostics> {
    let Some((_, text)) =
        config.queues()[table].options.iter().find(|(option, _)| option.name == "compatibility")
    else {
        return Ok(None);
    };
    let rule = text.get_ref().parse::<Compatibility>();
    rule.map(Some).map_err(|error| {
        Diagnostic { place: Some(config.place(text)), ..Diagnostic::error(error.to_string()) }
            .into()
    })
}

pub(super) fn config(path: &Path) -> Result<Option<Config>, Unreadable> {
    Config::of(path, text::file(path)).map_err(|found| wrong(path, &found))
}

fn queues_of(dir: &Path) -> Result<Config, Unreadable> {
    Ok(config(&dir.join(CONFIG))?.unwrap_or_default())
}

fn wrong(path: &Path, found: &Diagnostics) -> Unreadable {
    let failure = Failure::failed(format!("the contracts of {} cannot be read", path.display()));
    Unreadable { failure: Box::new(failure.excerpt(found.to_string())), errors: found.clone() }
}

/// Why a revision's contracts cannot be read, with the errors that annotations can mark.
#[derive(Debug)]
pub(super) struct Unreadable {
    failure: Box<Failure>,
    pub(super) errors: Diagnostics,
}

impl From<Unreadable> for Failure {
    fn from(unreadable: Unreadable) -> Failure {
        *unreadable.failure
    }
}

impl Snapshot {
    /// The folder of qwerq.toml or qwerq.lock.
    pub(super) fn folder(&self) -> &Path {
        if self.folder == Path::new("") { Path::new(".") } else { &self.folder }
    }

    /// Reads the declarations that `apply` would use from the qwerq.toml at `path`, which must
    /// belong to these contracts.
    pub(super) fn declared(&self, path: &Path) -> Result<Declared, Failure> {
        let mut repository = repository::read(path).map_err(|found| wrong(path, &found))?;
        // The lock stands in for files that do not compile, and cannot be matched to the tables.
        if self.tables.is_empty() && repository.files.iter().any(Config::names_queues) {
            return Ok(Declared::default());
        }
        repository.adopt(&self.queues, &self.tables)?;
        Ok(Declared::of(&repository))
    }

    /// Resolves an import path to a file in one of the include folders.
    pub(super) fn file(&self, name: &str) -> Option<PathBuf> {
        self.includes
            .iter()
            .map(|include| include.join(name))
            .find(|path| !name.is_empty() && path.is_file())
    }

    /// Returns the lock's path, and the number of the line that names the queue.
    pub(super) fn line_in_lock(&self, queue: &str) -> Option<(PathBuf, usize)> {
        let path = self.folder().join(LOCK);
        let wanted = format!("queue = {}", toml::Value::from(queue));
        let line = text::file(&path).ok()?.lines().position(|line| line == wanted)?;
        Some((path, line + 1))
    }

    /// Pairs each contract with its earlier version, as `(name, before, after)`. If one revision
    /// declares no queues, each queue's contract is found in it by type name. If neither does,
    /// every type is its own contract.
    pub(super) fn paired_with(
        &self,
        base: &Snapshot,
    ) -> Vec<(String, Option<ContractSource>, Option<ContractSource>)> {
        let (mut before, after) = match (&base.types, &self.types) {
            (None, None) => (by_queue(&base.queues), by_queue(&self.queues)),
            (Some(types), None) => {
                (Types::new(types).carried(&self.queues), by_queue(&self.queues))
            }
            (None, Some(types)) => {
                (by_queue(&base.queues), Types::new(types).carried(&base.queues))
            }
            (Some(before), Some(after)) => (Types::new(before).all(), Types::new(after).all()),
        };

        // A project that takes a queue over must stay compatible with the broker's contract.
        let taken_over = base.foreign.iter().filter(|locked| after.contains_key(&locked.queue));
        before.extend(taken_over.map(|locked| (locked.queue.clone(), locked.clone())));
        // A baseline that is only a lock also lists the queues that are still another project's.
        if base.tables.is_empty() {
            before.retain(|queue, _| {
                after.contains_key(queue) || self.foreign.iter().all(|it| it.queue != *queue)
            });
        }

        let mut names: Vec<&String> = before.keys().chain(after.keys()).collect();
        names.sort_unstable();
        names.dedup();
        names
            .into_iter()
            .map(|name| (name.clone(), before.get(name).cloned(), after.get(name).cloned()))
            .collect()
    }
}

fn by_queue(contracts: &[ContractSource]) -> BTreeMap<String, ContractSource> {
    contracts.iter().map(|contract| (contract.queue.clone(), contract.clone())).collect()
}

/// A contract for comparison, and its fingerprint.
pub(super) fn candidate(
    contract: &ContractSource,
) -> Result<(Candidate, Fingerprint), SchemaError> {
    let answer = qwerq_contracts::Answer::either(
        contract.reply_type.as_deref(),
        contract.result_type.as_deref(),
    );
    let compiled = Contract::restore(&contract.descriptor_set, &contract.message_type, answer)?;
    Ok((Candidate::of(contract.version, &compiled), *compiled.fingerprint()))
}

/// A FileDescriptorSet whose files are not decoded.
#[derive(Clone, PartialEq, Message)]
struct RawFiles {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    file: Vec<Bytes>,
}

/// The fields of a FileDescriptorProto that are needed to find a type's files.
#[derive(Clone, PartialEq, Message)]
struct FileHead {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    package: String,
    #[prost(string, repeated, tag = "3")]
    dependency: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    message_type: Vec<MessageHead>,
}

/// The naming fields of a DescriptorProto.
#[derive(Clone, PartialEq, Message)]
struct MessageHead {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "3")]
    nested_type: Vec<MessageHead>,
}

/// An index of a folder's types, from which contracts can be built.
struct Types<'a> {
    source: &'a TypeSource,
    files: Vec<(FileHead, Bytes)>,
    by_name: HashMap<String, usize>,
    /// The index of the defining file, by the message's full name.
    messages: BTreeMap<String, usize>,
}

impl Types<'_> {
    fn new(source: &TypeSource) -> Types<'_> {
        let set = RawFiles::decode(source.descriptor_set.clone()).unwrap_or_default();
        let files: Vec<_> = set
            .file
            .into_iter()
            .map(|raw| (FileHead::decode(raw.clone()).unwrap_or_default(), raw))
            .collect();
        let by_name =
            files.iter().enumerate().map(|(at, (head, _))| (head.name.clone(), at)).collect();
        let mut messages = BTreeMap::new();
        for (at, (head, _)) in files.iter().enumerate() {
            note_messages(&head.package, &head.message_type, at, &mut messages);
        }
        Types { source, files, by_name, messages }
    }

    /// Builds the contracts of `queues` from these types, skipping queues whose type is not
    /// defined.
    fn carried(&self, queues: &[ContractSource]) -> BTreeMap<String, ContractSource> {
        let of = |queue: &ContractSource| {
            let contract = self.contract(
                &queue.queue,
                &queue.message_type,
                queue.reply_type.as_deref().or(queue.result_type.as_deref()),
            )?;
            if queue.result_type.is_none() {
                return Some(contract);
            }
            Some(ContractSource {
                reply_type: None,
                result_type: contract.reply_type.clone(),
                ..contract
            })
        };
        queues.iter().filter_map(of).map(|contract| (contract.queue.clone(), contract)).collect()
    }

    /// Returns a contract for each top-level type in the folder's own files.
    fn all(&self) -> BTreeMap<String, ContractSource> {
        let roots = self.files.iter().filter(|(head, _)| self.source.roots.contains(&head.name));
        let names = roots.flat_map(|(head, _)| {
            head.message_type.iter().map(|message| join(&head.package, &message.name))
        });
        names.filter_map(|name| Some((name.clone(), self.contract(&name, &name, None)?))).collect()
    }

    fn contract(
        &self,
        queue: &str,
        message_type: &str,
        reply_type: Option<&str>,
    ) -> Option<ContractSource> {
        let reply = reply_type.and_then(|reply| Some((reply, *self.messages.get(reply)?)));
        let mut needed = vec![*self.messages.get(message_type)?];
        needed.extend(reply.map(|(_, file)| file));
        let mut next = 0;
        while let Some(&at) = needed.get(next) {
            next += 1;
            for import in
                self.files[at].0.dependency.iter().filter_map(|name| self.by_name.get(name))
            {
                if !needed.contains(import) {
                    needed.push(*import);
                }
            }
        }

        // Keep the order of the set, in which imports precede the files that import them.
        needed.sort_unstable();
        needed.dedup();
        let set =
            RawFiles { file: needed.into_iter().map(|at| self.files[at].1.clone()).collect() };
        Some(ContractSource {
            queue: queue.to_owned(),
            version: 0,
            message_type: message_type.to_owned(),
            reply_type: reply.map(|(reply, _)| reply.to_owned()),
            result_type: None,
            fingerprint: UNKNOWN_FINGERPRINT,
            descriptor_set: set.encode_to_vec().into(),
        })
    }
}

fn note_messages(
    scope: &str,
    messages: &[MessageHead],
    file: usize,
    noted: &mut BTreeMap<String, usize>,
) {
    for message in messages {
        let name = join(scope, &message.name);
        note_messages(&name, &message.nested_type, file, noted);
        noted.insert(name, file);
    }
}

fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}
