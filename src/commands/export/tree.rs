//! Lays out the contracts of many queues in one folder. Queues may have different files or messages
//! with the same name.
//!
//! Contracts share one directory where possible; a conflicting contract gets its own. The result is
//! compiled and must reproduce the broker's fingerprints and predefined rules. If a contract's
//! source does not, it is regenerated from its descriptors or, as a last resort, written as a
//! descriptor set.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};

use qwerq::{Schema, SourceFile};
use qwerq_codegen::config::{CONFIG, Config};
use qwerq_codegen::service;
use qwerq_contracts::{message_descriptor, proto_text};

use super::file::{contract_keys, table};
use super::router::Router;
use crate::broker::predefined::Predefined;
use crate::commands::r#gen::repository::{self, Identity};
use crate::failure::Failure;

/// The folder of contracts.
#[derive(Debug, Default)]
pub(super) struct Tree {
    /// File contents, by path within the folder.
    pub(super) files: BTreeMap<String, Vec<u8>>,
    /// The value of the `proto` key, for the queues that need one.
    pub(super) chosen: BTreeMap<String, String>,
    /// The routers whose services the files reproduce.
    pub(super) routers: Vec<Router>,
    pub(super) notes: Vec<String>,
}

/// The form in which a contract is written, from the most readable to the one that always works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// The text that was registered, with its comments.
    Registered,
    /// Text generated from the descriptors.
    Printed,
    Descriptors,
}

/// One contract with the queues that have it, or a router with its job types.
struct Entry<'a> {
    /// The first schema supplies the files.
    schemas: Vec<&'a Schema>,
    router: Option<Router>,
    /// The contracts that its table must compile to.
    expected: Vec<Identity>,
    form: Form,
    /// Its files, with their paths in the folder.
    files: Vec<(String, Vec<u8>)>,
    /// Its own subfolder with a trailing slash, or empty if it has none.
    prefix: String,
}

/// Lays out the contracts. `present` lists the files that are already in the folder.
pub(super) fn of(
    contracts: &BTreeMap<String, Schema>,
    routers: Vec<Router>,
    present: &[String],
) -> Result<Tree, Failure> {
    let predefined = Predefined::default();
    let mut ungrouped: BTreeMap<&String, &Schema> = contracts.iter().collect();
    let mut entries = Vec::new();
    let mut notes = Vec::new();
    for router in routers {
        if let Some(entry) = router_entry(&router, contracts, &predefined) {
            ungrouped.retain(|queue, _| !router.queues.contains(queue));
            entries.push(entry);
        } else {
            notes.push(format!(
                "the job types of {} are written as separate queues, because the exported queues \
                 do not match the rpcs of {}",
                router.name, router.service
            ));
        }
    }

    let mut by_content = BTreeMap::<_, Vec<&Schema>>::new();
    for schema in ungrouped.into_values() {
        let content = (&schema.version.fingerprint, predefined.of_stored(schema));
        by_content.entry(content).or_default().push(schema);
    }

    entries.extend(by_content.into_values().map(|schemas| Entry::new(schemas, None, &predefined)));
    // Routers come first, so that the outdated files of a removed job type are the ones to move.
    entries.sort_by_key(|entry| (entry.router.is_none(), &entry.schemas[0].version.queue));

    let mut tree = arrange(entries, present)?;
    tree.notes.extend(notes);
    Ok(tree)
}

/// Looks for a job type whose files compile to exactly the router's queues and contracts.
fn router_entry<'a>(
    router: &Router,
    contracts: &'a BTreeMap<String, Schema>,
    predefined: &Predefined,
) -> Option<Entry<'a>> {
    let schemas = router.queues.iter().map(|queue| &contracts[queue]).collect();
    let mut entry = Entry::new(schemas, Some(router.clone()), predefined);
    let mut tried = BTreeSet::new();
    for index in 0..entry.schemas.len() {
        entry.schemas.swap(0, index);
        if !tried.insert(&entry.schemas[0].descriptor_set[..]) {
            continue;
        }
        for form in [Form::Registered, Form::Printed, Form::Descriptors] {
            entry.form = form;
            let alone = std::slice::from_mut(&mut entry);
            lay_out(alone);
            if check(&tree(alone, true), alone).is_ok() {
                return Some(entry);
            }
        }
    }
    None
}

/// Finds the best form of each entry in which all of them compile together.
fn arrange(mut entries: Vec<Entry<'_>>, present: &[String]) -> Result<Tree, Failure> {
    loop {
        lay_out(&mut entries);
        // The `proto` key is needed only if files define the same message differently. A file that
        // was already in the folder might.
        let plain = tree(&entries, false);
        if present.iter().all(|name| plain.files.contains_key(name))
            && check(&plain, &entries).is_ok()
        {
            return Ok(plain);
        }

        let choosing = tree(&entries, true);
        let Err(why) = check(&choosing, &entries) else { return Ok(choosing) };
        let mut texts: Vec<_> =
            entries.iter_mut().filter(|entry| entry.form != Form::Descriptors).collect();
        if texts.is_empty() {
            let failure =
                Failure::failed("the contracts cannot be written; nothing is written").excerpt(why);
            return Err(failure.next_step(
                "export the other queues with --queue, and this one with \
                    `qwer-q contract get --format descriptor`",
            ));
        }

        let mut has_culprit = false;
        for entry in &mut texts {
            let alone = std::slice::from_ref(&**entry);
            if check(&tree(alone, true), alone).is_err() {
                entry.form =
                    if entry.form == Form::Registered { Form::Printed } else { Form::Descriptors };
                has_culprit = true;
            }
        }

        if !has_culprit {
            for entry in texts {
                entry.form = Form::Descriptors;
            }
        }
    }
}

/// Assigns each entry its files and, if they conflict with others, a subfolder.
fn lay_out(entries: &mut [Entry<'_>]) {
    // Compare paths in lower case, because some file systems are case-insensitive.
    let mut taken: BTreeMap<String, (String, Vec<u8>)> = BTreeMap::new();
    for entry in entries {
        let schema = entry.schemas[0];
        let texts = entry.texts();
        let fits = |(path, bytes): &(String, Vec<u8>)| {
            taken
                .get(&path.to_lowercase())
                .is_none_or(|there| there.0 == *path && there.1 == *bytes)
        };
        for attempt in 0.. {
            let own = if attempt < 2 {
                schema.version.queue.clone()
            } else {
                format!("{}-{attempt}", schema.version.queue)
            };
            entry.prefix = if attempt == 0 { String::new() } else { format!("{own}/") };
            entry.files = match &texts {
                Some(texts) => moved(texts, &entry.prefix),
                None => {
                    vec![(format!("{}{own}.binpb", entry.prefix), schema.descriptor_set.to_vec())]
                }
            };
            if entry.files.iter().all(fits) {
                break;
            }
        }
        taken.extend(entry.files.iter().map(|file| (file.0.to_lowercase(), file.clone())));
    }
}

impl<'a> Entry<'a> {
    fn new(schemas: Vec<&'a Schema>, router: Option<Router>, predefined: &Predefined) -> Entry<'a> {
        let identity = |schema: &&Schema| {
            let version = &schema.version;
            (version.queue.clone(), version.fingerprint.to_vec(), predefined.of_stored(schema))
        };
        let distinct = if router.is_some() { schemas.len() } else { 1 };
        Entry {
            expected: schemas.iter().take(distinct).map(identity).collect(),
            schemas,
            router,
            form: Form::Registered,
            files: Vec::new(),
            prefix: String::new(),
        }
    }

    /// Renders a `[[queue]]` table that declares only its contracts.
    fn table(&self, chosen: &BTreeMap<String, String>) -> String {
        let queue = &self.schemas[0].version.queue;
        match &self.router {
            Some(router) => router.table(chosen, Vec::new()),
            None => table("queue", queue, contract_keys(self.schemas[0], chosen.get(queue))),
        }
    }

    /// Returns the source files in the entry's form, falling back to the next form if needed.
    /// Returns `None` if it must be written as descriptors.
    fn texts(&mut self) -> Option<Vec<SourceFile>> {
        let schema = self.schemas[0];
        // The paths come from whoever registered the contract, so they must stay inside the folder
        // and end in `.proto`.
        let is_safe = |file: &SourceFile| {
            file.path.ends_with(".proto")
                && Path::new(&file.path)
                    .components()
                    .all(|part| matches!(part, Component::Normal(_)))
        };
        if self.form == Form::Registered {
            if !schema.sources.is_empty() && schema.sources.iter().all(is_safe) {
                return Some(schema.sources.clone());
            }
            self.form = Form::Printed;
        }

        let printed = (self.form == Form::Printed)
            .then(|| proto_text::print(&schema.descriptor_set).ok())
            .flatten();
        let printed = printed.filter(|files| files.iter().all(is_safe));
        if printed.is_none() {
            self.form = Form::Descriptors;
        }
        printed
    }

    /// The file that defines its service or message, unless that is a well-known one.
    fn main_file(&self) -> Option<String> {
        let schema = self.schemas[0];
        if self.form == Form::Descriptors
            && (self.router.is_some()
                || !schema.version.message_type.starts_with("google.protobuf."))
        {
            return self.files.first().map(|(path, _)| path.clone());
        }

        let file = match &self.router {
            Some(router) => service::defining_file(&schema.descriptor_set, &router.service)?,
            None => {
                let message =
                    message_descriptor(&schema.descriptor_set, &schema.version.message_type)
                        .ok()?;
                message.parent_file().name().to_owned()
            }
        };
        Some(format!("{}{file}", self.prefix))
            .filter(|main| self.files.iter().any(|(path, _)| path == main))
    }
}

/// Moves the files under `prefix`, and rewrites their imports of each other.
fn moved(files: &[SourceFile], prefix: &str) -> Vec<(String, Vec<u8>)> {
    let paths: BTreeSet<&str> = files.iter().map(|file| file.path.as_str()).collect();
    let text = |text: &str| {
        let mut moved = String::new();
        for part in text.split_inclusive(['"', '\'']) {
            let before = moved.trim_end_matches(['"', '\'']).trim_end();
            let is_import =
                ["import", "public", "weak", "option"].iter().any(|word| before.ends_with(word));
            if is_import && paths.contains(part.trim_end_matches(['"', '\''])) {
                moved.push_str(prefix);
            }
            moved.push_str(part);
        }
        moved.into_bytes()
    };
    files.iter().map(|file| (format!("{prefix}{}", file.path), text(&file.text))).collect()
}

fn tree(entries: &[Entry<'_>], chooses: bool) -> Tree {
    let mut tree = Tree::default();
    for entry in entries {
        tree.routers.extend(entry.router.clone());
        tree.files.extend(entry.files.iter().cloned());
        if let Some(main) = chooses.then(|| entry.main_file()).flatten() {
            tree.chosen.extend(
                entry.schemas.iter().map(|schema| (schema.version.queue.clone(), main.clone())),
            );
        }

        let queue = &entry.schemas[0].version.queue;
        if entry.form == Form::Descriptors {
            tree.notes.push(format!(
                "the contract of {queue} is written as descriptors, because it cannot be \
                 reproduced from .proto text in this directory"
            ));
        } else if !entry.prefix.is_empty() {
            tree.notes.push(format!(
                "the contract of {queue} has a directory of its own, because another queue has \
                 different files with the same names"
            ));
        }
    }
    tree
}

/// Compiles a tree as `apply` would. The error explains why it does not reproduce the contracts of
/// `entries`.
fn check(tree: &Tree, entries: &[Entry<'_>]) -> Result<(), String> {
    if entries.is_empty() {
        return Ok(());
    }
    let folder = tempfile::tempdir()
        .map_err(|error| format!("cannot create a temporary directory: {error}"))?;
    for (path, bytes) in &tree.files {
        super::write(&folder.path().join(path), bytes)
            .map_err(|error| format!("cannot write {path}: {error}"))?;
    }

    let text = entries.iter().map(|entry| entry.table(&tree.chosen)).collect();
    let config = Config::of(Path::new(CONFIG), Ok(text)).map_err(|found| found.to_string())?;
    let written = repository::identities(folder.path(), &config.unwrap_or_default())?;
    let written: BTreeSet<&Identity> = written.iter().collect();
    let expected = entries.iter().flat_map(|entry| &entry.expected).collect();
    match written.symmetric_difference(&expected).next() {
        Some((queue, ..)) => Err(format!(
            "the files of {queue} compile to a contract that differs from the broker's"
        )),
        None => Ok(()),
    }
}
