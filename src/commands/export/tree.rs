//! The contracts of many queues as one folder. Queues may have different files of one name, or
//! different messages of one name.
//!
//! Contracts share one directory where possible; a conflicting contract gets its own. The result is
//! compiled and must reproduce the broker's fingerprints and predefined rules. If a contract's
//! source does not, it is regenerated from its descriptors or, as a last resort, written as a
//! descriptor set.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};

use qwerq::{Schema, SourceFile};
use qwerq_codegen::config::{CONFIG, Config};
use qwerq_contracts::{message_descriptor, proto_text};

use super::file::{contract_keys, table};
use crate::broker::predefined::{Predefined, Rules};
use crate::commands::r#gen::repository;
use crate::failure::Failure;

/// The folder of contracts.
#[derive(Debug, Default)]
pub(super) struct Tree {
    /// By their paths in the folder.
    pub(super) files: BTreeMap<String, Vec<u8>>,
    /// The key `proto` of the queues that need one.
    pub(super) chosen: BTreeMap<String, String>,
    pub(super) notes: Vec<String>,
}

/// How a contract is written, from the best way to the one that always works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// The text that was registered, with its comments.
    Registered,
    /// Text that is made from the descriptors.
    Printed,
    Descriptors,
}

/// One contract, with the queues that have it.
struct Entry<'a> {
    schemas: Vec<&'a Schema>,
    rules: Rules,
    form: Form,
    /// Its files as they lie in the folder.
    files: Vec<(String, Vec<u8>)>,
    /// The folder of its own with a slash, or nothing.
    prefix: String,
}

/// `present` has the names of the files that the folder has already.
pub(super) fn of(
    contracts: &BTreeMap<String, Schema>,
    present: &[String],
) -> Result<Tree, Failure> {
    let (predefined, mut by_content) = (Predefined::default(), BTreeMap::<_, Vec<&Schema>>::new());
    for schema in contracts.values() {
        by_content
            .entry((&schema.version.fingerprint, predefined.of_stored(schema)))
            .or_default()
            .push(schema);
    }
    let entry = |((_, rules), schemas)| Entry {
        schemas,
        rules,
        form: Form::Registered,
        files: Vec::new(),
        prefix: String::new(),
    };
    let mut entries: Vec<Entry<'_>> = by_content.into_iter().map(entry).collect();
    entries.sort_by_key(|entry| &entry.schemas[0].version.queue);
    loop {
        lay_out(&mut entries);
        // The key `proto` is needed only if files define one message in different ways. A file that
        // is not from this export may do that.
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
            texts.into_iter().for_each(|entry| entry.form = Form::Descriptors);
        }
    }
}

/// Gives each entry its files.
fn lay_out(entries: &mut [Entry<'_>]) {
    // Some file systems do not tell `A.proto` from `a.proto`.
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

impl Entry<'_> {
    /// The text of its form, or of the next form that it has. `None`: it is written as descriptors.
    fn texts(&mut self) -> Option<Vec<SourceFile>> {
        let schema = self.schemas[0];
        // The names come from whoever registered the contract. None may lead out of the folder, or
        // be another kind of file.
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

    /// The file that defines its message, unless that is a well-known one.
    fn main_file(&self) -> Option<String> {
        let schema = self.schemas[0];
        if self.form == Form::Descriptors
            && !schema.version.message_type.starts_with("google.protobuf.")
        {
            return self.files.first().map(|(path, _)| path.clone());
        }
        let message =
            message_descriptor(&schema.descriptor_set, &schema.version.message_type).ok()?;
        Some(format!("{}{}", self.prefix, message.parent_file().name()))
            .filter(|main| self.files.iter().any(|(path, _)| path == main))
    }
}

/// The files below `prefix`. Their imports of each other follow them.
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
    let schemas = || entries.iter().map(|entry| entry.schemas[0]);
    let queue = |schema: &Schema| {
        table(
            "queue",
            &schema.version.queue,
            contract_keys(schema, tree.chosen.get(&schema.version.queue)),
        )
    };
    let config = Config::of(Path::new(CONFIG), Ok(schemas().map(queue).collect()))
        .map_err(|found| found.to_string())?;
    let written = repository::identities(folder.path(), &config.unwrap_or_default())?;
    let mut pairs = entries.iter().zip(written);
    match pairs.find(|(entry, (fingerprint, rules))| {
        entry.schemas[0].version.fingerprint != fingerprint[..] || entry.rules != *rules
    }) {
        Some((entry, _)) => Err(format!(
            "the files of {} compile to a contract that differs from the broker's",
            entry.schemas[0].version.queue
        )),
        None => Ok(()),
    }
}
