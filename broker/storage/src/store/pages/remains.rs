//! [`Remains`]: the entries of a commit that can be recovered from a damaged file.
//!
//! The children of a lost page are neither in a tree nor free, so they can be found. A
//! [`Classifier`] tells from their entries which table they belong to.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::Defect;
use super::file::PageFile;
use super::layout::u64_at;
use super::meta::{self, Commit, METAS};
use super::page::{HEAD, IS_BIG, IS_TREE, Node, Page};
use super::survey::{FREE, LIST, Survey};
use crate::store::environment::{MESSAGES, META, TABLES};

/// Assigns entries to tables by their keys and checksums.
#[derive(Clone, Copy)]
pub(crate) struct Classifier {
    /// Returns the table of a key and its value. Values on overflow pages are not passed.
    pub(crate) table: fn(&[u8], Option<&[u8]>) -> Option<&'static str>,
}

impl Classifier {
    /// The table of a leaf.
    pub(super) fn table_of(self, page: &Page) -> Option<&'static str> {
        page.nodes.iter().filter(|_| !page.is_branch).find_map(|node| match node.flags {
            IS_TREE => Some(LIST),
            IS_BIG => (self.table)(node.key(&page.bytes), None),
            _ => (self.table)(
                node.key(&page.bytes),
                Some(&page.bytes[node.value..node.value + node.size]),
            ),
        })
    }
}

/// An entry of a table.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) key: Vec<u8>,
    /// Where the value is in the file, in bytes.
    pub(crate) offset: u64,
    bytes: usize,
    /// The first page of a value that has pages of its own.
    first_page: Option<u64>,
}

impl Entry {
    pub(super) fn of(file: &PageFile, number: u64, page: &Page, node: &Node) -> Entry {
        let key = node.key(&page.bytes).to_vec();
        let bytes = node.size;
        match node.flags {
            IS_BIG => Entry::on_pages(file, key, u64_at(&page.bytes, node.value), bytes),
            _ => Entry {
                key,
                offset: file.offset(number) + node.value as u64,
                bytes,
                first_page: None,
            },
        }
    }

    fn on_pages(file: &PageFile, key: Vec<u8>, first: u64, bytes: usize) -> Entry {
        Entry {
            key,
            offset: file.offset(first).saturating_add(HEAD as u64),
            bytes,
            first_page: Some(first),
        }
    }
}

impl PageFile {
    /// The value of an entry, as far as it is in the file.
    pub(crate) fn value(&self, entry: &Entry) -> io::Result<Vec<u8>> {
        // No real value is this long. The limit keeps a damaged length from exhausting the memory.
        const BYTES_MAX: usize = 256 << 20;
        self.read(entry.offset, entry.bytes.min(BYTES_MAX))
    }

    /// The commits that the meta pages name, the one that LMDB would use first.
    pub(crate) fn commits(&self) -> io::Result<Vec<Commit>> {
        Ok(meta::meta_pages(self)?.0)
    }

    /// Scans the file for commits that no meta page refers to. Passes each to `each`, with the
    /// entries on the root page of its table `meta`.
    pub(crate) fn search(
        &self,
        each: &mut dyn FnMut(Commit, Vec<Entry>) -> io::Result<()>,
    ) -> io::Result<()> {
        let named = self.commits()?;
        for main in
            (METAS..self.pages()).filter(|main| named.iter().all(|commit| commit.main != *main))
        {
            let Ok(list) = Page::parse(self.page(main)?, main) else { continue };
            let is_meta = |node: &&Node| {
                node.flags == IS_TREE
                    && node.size == meta::TREE_BYTES
                    && node.key(&list.bytes) == META.as_bytes()
            };
            let Some(node) = list.nodes.iter().filter(|_| !list.is_branch).find(is_meta) else {
                continue;
            };

            let root = meta::Tree::read(&list.bytes[node.value..], 0).root;
            if let Some(page) =
                Page::parse(self.page(root)?, root).ok().filter(|page| !page.is_branch)
            {
                let commit = Commit { number: 0, main, free: None, last: self.pages() - 1 };
                each(
                    commit,
                    page.nodes.iter().map(|node| Entry::of(self, root, &page, node)).collect(),
                )?;
            }
        }
        Ok(())
    }
}

/// What is left of a commit.
#[derive(Default)]
pub(crate) struct Remains {
    /// The entries of each table, in the order of their keys.
    entries: BTreeMap<&'static str, Vec<Entry>>,
    /// What is wrong with the file. A defect names a table only if that may lack entries.
    pub(crate) defects: Vec<Defect>,
}

impl Remains {
    pub(crate) fn of(
        file: &PageFile,
        commit: Commit,
        classifier: Classifier,
    ) -> io::Result<Remains> {
        let mut survey = Survey::of(file, commit, Some(classifier))?;
        let harmed: BTreeSet<_> = survey.defects.iter().filter_map(|defect| defect.table).collect();
        let knows_free = commit.free.is_some() && !harmed.contains(FREE);
        // Without the list of tables, a missing table proves nothing. An older store lacks some
        // tables.
        let has_list =
            !harmed.contains(LIST) && (!survey.tables.is_empty() || commit == Commit::NONE);
        let is_short = |survey: &Survey<'_>, table: &str| {
            survey
                .tables
                .get(table)
                .map_or(!has_list, |tree| entry_count(survey, table) != tree.entries)
        };
        let mut incomplete: BTreeSet<_> =
            TABLES.into_iter().filter(|table| is_short(&survey, table)).collect();
        if !incomplete.is_empty() && knows_free {
            if adopt(&mut survey, classifier, |_| true)? && harmed.is_empty() {
                survey.defects.push(Defect {
                    offset: file.offset(commit.main),
                    what: "a B-tree has missing pages".to_owned(),
                    table: None,
                });
            }

            let is_all_found = survey.unmarked().all(|page| survey.unreadable.contains(&page));
            let is_one_page = survey.unreadable.len() <= 1;
            incomplete.retain(|table| match survey.tables.get(table) {
                // The count itself may be what is wrong.
                Some(tree) => {
                    entry_count(&survey, table) != tree.entries
                        && (harmed.contains(table) || !is_all_found)
                }
                None => !is_all_found || !is_one_page,
            });
        } else if incomplete.contains(MESSAGES) {
            // Old pages are among these. That does no harm here, because a message never changes.
            adopt(&mut survey, classifier, |table| table == MESSAGES)?;
        }

        incomplete.extend(
            TABLES
                .into_iter()
                .filter(|table| survey.doubtful.contains(table) || survey.doubtful.contains(LIST)),
        );

        let mut entries = std::mem::take(&mut survey.entries);
        for (table, entries) in &mut entries {
            let is_sound = |entry: &Entry| {
                Ok((classifier.table)(&entry.key, Some(&file.value(entry)?)) == Some(*table))
            };
            for entry in entries.iter_mut() {
                if let Some(mended) = mended(&survey, entry, &is_sound)? {
                    survey.defects.push(Defect {
                        offset: mended.offset,
                        what: "one bit of a value's location is wrong".to_owned(),
                        table: None,
                    });
                    *entry = mended;
                }
            }
        }

        let mut defects = meta::meta_pages(file)?.1;
        defects.append(&mut survey.defects);
        for defect in &mut defects {
            defect.table = defect.table.filter(|table| incomplete.contains(table));
        }

        for table in &incomplete {
            if defects.iter().all(|defect| defect.table != Some(table)) {
                let what = format!("some pages of the table `{table}` are missing");
                defects.push(Defect {
                    offset: file.offset(commit.main.min(file.pages())),
                    what,
                    table: Some(table),
                });
            }
        }
        Ok(Remains { entries, defects })
    }

    pub(crate) fn entries(&self, table: &str) -> &[Entry] {
        self.entries.get(table).map_or(&[], Vec::as_slice)
    }
}

/// Returns the number of entries that the survey found in a table.
fn entry_count(survey: &Survey<'_>, table: &str) -> u64 {
    survey.entries.get(table).map_or(0, Vec::len) as u64
}

/// Adds the entries of leaves that belong to no tree, and returns whether there were any.
fn adopt(
    survey: &mut Survey<'_>,
    classifier: Classifier,
    wants: impl Fn(&str) -> bool,
) -> io::Result<bool> {
    let defects = survey.defects.len();
    let mut adopted = BTreeSet::new();
    for number in survey.unmarked().collect::<Vec<_>>() {
        if survey.is_marked(number) {
            continue;
        }
        let Ok(page) = Page::parse(survey.file.page(number)?, number) else { continue };
        survey.mark(number);
        let Some(table) = classifier.table_of(&page).filter(|table| *table != LIST && wants(table))
        else {
            continue;
        };

        for node in &page.nodes {
            survey.entry(table, number, &page, node);
            // The pages of a value may have been used again since an old leaf named them.
            let entries = survey.entries.entry(table).or_default();
            if let Some(entry) = entries.last()
                && table == MESSAGES
                && (classifier.table)(&entry.key, Some(&survey.file.value(entry)?)).is_none()
            {
                entries.pop();
            }
        }
        adopted.insert(table);
    }

    survey.defects.truncate(defects);
    for table in &adopted {
        let entries = survey.entries.entry(table).or_default();
        entries.sort_by(|one, other| one.key.cmp(&other.key));
        entries.dedup_by(|later, former| later.key == former.key);
    }
    Ok(!adopted.is_empty())
}

/// Corrects an entry that has one flipped bit in the page number or the length of its value.
fn mended(
    survey: &Survey<'_>,
    entry: &Entry,
    is_sound: &dyn Fn(&Entry) -> io::Result<bool>,
) -> io::Result<Option<Entry>> {
    let file = survey.file;
    let Some(first) = entry.first_page else { return Ok(None) };
    if is_sound(entry)? {
        return Ok(None);
    }

    // A page that is free may have an older value of the same key.
    let places = (0..u64::BITS)
        .map(|bit| first ^ 1 << bit)
        .filter(|page| !survey.is_marked(*page))
        .map(|page| (page, entry.bytes));
    for (page, bytes) in places.chain((0..u32::BITS).map(|bit| (first, entry.bytes ^ 1 << bit))) {
        let other = Entry::on_pages(file, entry.key.clone(), page, bytes);
        if file.value_pages(page)? == Some(file.pages_of(bytes)) && is_sound(&other)? {
            return Ok(Some(other));
        }
    }
    Ok(None)
}
