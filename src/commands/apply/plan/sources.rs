//! Refreshes the files of a contract whose fingerprint is unchanged. Their comments and their other
//! types also reach the code that is generated from the broker.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use qwerq::SourceFile;
use qwerq_contracts::Contract;
use qwerq_proto::ErrorCode;
use qwerq_proto::wire::{DefinitionPart, SchemaRegister};

use super::{Change, Compiled, Kind, Planner, Run};
use crate::commands::apply::registry::Stored;
use crate::commands::contract::file_diffs;

/// The comparisons of one run, by the two descriptor sets. All job types of a router have the same
/// files, which are compared once.
#[derive(Default)]
pub(super) struct Texts(RefCell<BTreeMap<[Bytes; 2], Rc<TextPair>>>);

/// The stored and the new source files of a contract.
#[derive(Default)]
struct TextPair {
    old: Vec<SourceFile>,
    new: Vec<SourceFile>,
    is_current: OnceCell<bool>,
    /// By the two version numbers in their headers.
    diffs: RefCell<BTreeMap<[u32; 2], Vec<String>>>,
}

impl Texts {
    /// Returns the diffs from a stored version to the files of the version `number`.
    pub(super) fn diffs(&self, old: &Stored, new: &SchemaRegister, number: u32) -> Vec<String> {
        let pair = self.pair(old, new);
        let version = old.version.version;
        let compare = || file_diffs((&old.sources, version), (&new.sources, number));
        pair.diffs.borrow_mut().entry([version, number]).or_insert_with(compare).clone()
    }

    fn pair(&self, old: &Stored, new: &SchemaRegister) -> Rc<TextPair> {
        let mut pairs = self.0.borrow_mut();
        let pair =
            pairs.entry([old.descriptor_set.clone(), new.descriptor_set.clone()]).or_default();
        if pair.old != old.sources || pair.new != new.sources {
            let [old, new] = [&old.sources, &new.sources].map(Vec::clone);
            *pair = Rc::new(TextPair { old, new, ..TextPair::default() });
        }
        Rc::clone(pair)
    }
}

impl Planner<'_> {
    pub(super) fn plan_refresh(&mut self, run: &Run<'_>, new: &SchemaRegister, stored: &Stored) {
        if is_current(stored, new, &run.compiled) {
            return;
        }
        // The contract itself is in place, so a refused refresh does not fail the run.
        if self.must_avoid(DefinitionPart::Contract, "", ErrorCode::Forbidden) {
            let text = format!(
                "cannot update the .proto files of {}: the token lacks the permission `contract`",
                new.queue
            );
            return self.warn(self.wanted.place_of_contract(), text);
        }

        let version = stored.version.version;
        let mut change =
            Change::new(false, Kind::Contract, "", self.wanted.place_of_contract(), Vec::new());
        change.notes.push(format!("only its files change, so it stays version {version}"));
        if !stored.sources.is_empty() && !new.sources.is_empty() {
            change.diffs = run.compiled.texts.diffs(stored, new, version);
        }

        self.plan.changes.push(change);
        self.plan.refreshes_files = true;
        self.register(run, new);
    }
}

/// Whether the broker has these files already. Texts are compared where possible, because the
/// descriptors of one text differ between compilers.
fn is_current(stored: &Stored, new: &SchemaRegister, compiled: &Compiled) -> bool {
    if stored.descriptor_set == new.descriptor_set && stored.sources == new.sources {
        return true;
    }
    if new.sources.is_empty() {
        let compile = |set: &[u8]| Contract::restore(set, &new.message_type, None).ok();
        return compile(&stored.descriptor_set)
            .zip(compile(&new.descriptor_set))
            .is_none_or(|(old, new)| new.files().iter().all(|file| old.files().contains(file)));
    }
    let has_all = |old: &[SourceFile]| {
        new.sources.iter().all(|new| old.iter().any(|old| is_same_text(old, new)))
    };
    // `export` prints the descriptors if it cannot use the registered text.
    let compare = || has_all(&stored.sources) || has_all(&compiled.printed(&stored.descriptor_set));
    *compiled.texts.pair(stored, new).is_current.get_or_init(compare)
}

/// Ignores formatting and a different import root, as after `export`. A new root alone is no reason
/// to change the import paths of other teams' generated code.
fn is_same_text(old: &SourceFile, new: &SourceFile) -> bool {
    let added = new
        .path
        .strip_suffix(&old.path)
        .or_else(|| old.path.strip_suffix(&new.path))
        .filter(|it| it.is_empty() || it.ends_with('/'));
    added.is_some_and(|added| {
        unformatted(&old.text.replace(added, "")) == unformatted(&new.text.replace(added, ""))
    })
}

/// Returns each line's code without whitespace, and its comment.
fn unformatted(text: &str) -> Vec<(String, &str)> {
    let lines = text.lines().map(|line| line.split_once("//").unwrap_or((line, "")));
    lines.map(|(code, comment)| (code.split_whitespace().collect(), comment)).collect()
}
