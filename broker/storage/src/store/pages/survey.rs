//! [`Survey`]: a walk over all pages of a commit. It does not read overflow pages.
//!
//! Startup only checks whether there is a defect. With a [`Classifier`] the survey also collects
//! the entries, and salvages damaged pages.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use super::Defect;
use super::file::PageFile;
use super::layout::u64_at;
use super::meta::{self, Commit, DEPTH_MAX, METAS, NOWHERE, TREE_BYTES, Tree};
use super::page::{HEAD, IS_BIG, IS_TREE, Node, Page};
use super::remains::{Classifier, Entry};
use crate::store::environment::TABLES;

/// The names of LMDB's own two trees.
pub(super) const LIST: &str = "the list of tables";
pub(super) const FREE: &str = "the list of free pages";
/// The name of a table of a newer version.
const UNKNOWN: &str = "an unknown table";

/// The number of pages that LMDB may have allocated without writing them or listing them as free.
const SLACK_PAGES: u64 = 1_024;

/// The key range of a subtree: an inclusive start and an optional exclusive end.
type Keys<'a> = (&'a [u8], Option<&'a [u8]>);
const ALL_KEYS: Keys<'static> = (&[], None);

/// The findings of a walk over the pages.
pub(super) struct Survey<'a> {
    pub(super) file: &'a PageFile,
    commit: Commit,
    classifier: Option<Classifier>,
    /// A bit for each page of the file that a tree uses or that is free.
    used: Vec<u64>,
    /// The tree of each page that has nodes. Only with a [`Classifier`].
    owners: BTreeMap<u64, &'static str>,
    /// Pages that a tree names, and that cannot be read.
    pub(super) unreadable: BTreeSet<u64>,
    free_pages: u64,
    /// The free pages that the commit before does not use either, in the order in which LMDB takes
    /// them.
    pub(super) reusable: Vec<Range<u64>>,
    /// The tables, as their list describes them.
    pub(super) tables: BTreeMap<&'static str, Tree>,
    /// The entries of each table. Only with a [`Classifier`].
    pub(super) entries: BTreeMap<&'static str, Vec<Entry>>,
    /// Tables with a page that counts as free, and may be an old one.
    pub(super) doubtful: BTreeSet<&'static str>,
    pub(super) defects: Vec<Defect>,
}

impl<'a> Survey<'a> {
    /// The survey of the commit that LMDB would use, or the first defect.
    pub(super) fn of_whole(file: &'a PageFile) -> io::Result<Result<Survey<'a>, Defect>> {
        let (commits, defects) = meta::meta_pages(file)?;
        if let Some(defect) = defects.into_iter().next() {
            return Ok(Err(defect));
        }
        let survey = Survey::of(file, commits[0], None)?;
        Ok(survey.defects.first().cloned().map_or(Ok(survey), Err))
    }

    pub(super) fn of(
        file: &'a PageFile,
        commit: Commit,
        classifier: Option<Classifier>,
    ) -> io::Result<Survey<'a>> {
        let mut survey = Survey {
            file,
            commit,
            classifier,
            used: vec![0; usize::try_from(file.pages() / 64 + 1).map_err(io::Error::other)?],
            owners: BTreeMap::new(),
            unreadable: BTreeSet::new(),
            free_pages: 0,
            reusable: Vec::new(),
            tables: BTreeMap::new(),
            entries: BTreeMap::new(),
            doubtful: BTreeSet::new(),
            defects: Vec::new(),
        };
        survey.tree(LIST, commit.main, 0, ALL_KEYS)?;
        for (table, root) in
            survey.tables.iter().map(|(table, tree)| (*table, tree.root)).collect::<Vec<_>>()
        {
            survey.tree(table, root, 0, ALL_KEYS)?;
        }

        // After the tables, so that a page which is in use and counts as free is a defect of this
        // list.
        survey.tree(FREE, commit.free.unwrap_or(NOWHERE), 0, ALL_KEYS)?;
        if survey.defects.is_empty() && commit.last > file.pages() + survey.free_pages + SLACK_PAGES
        {
            survey.defect(
                commit.number % METAS,
                None,
                "a meta page refers to a last page far beyond the end of the file",
            );
        }
        Ok(survey)
    }

    /// Visits the leaves' nodes below a page in order.
    fn tree(
        &mut self,
        tree: &'static str,
        number: u64,
        depth: u16,
        keys: Keys<'_>,
    ) -> io::Result<()> {
        if number == NOWHERE {
            return Ok(());
        }
        if depth == DEPTH_MAX {
            self.defect(number, Some(tree), "a B-tree exceeds the maximum depth");
            return Ok(());
        }

        let Some(page) = self.page(tree, number)? else { return Ok(()) };
        let key = |at: usize| page.nodes.get(at).map(|node| node.key(&page.bytes));
        let is_found = |node: &Node| {
            keys.0 <= node.key(&page.bytes) && keys.1.is_none_or(|end| node.key(&page.bytes) < end)
        };

        // The keys of the list of free pages are numbers, and have another order.
        if !page.is_branch && tree != FREE && !page.nodes.iter().all(is_found) {
            self.defect(number, None, "a page has keys outside the range that its parent expects");
        }
        for (at, node) in page.nodes.iter().enumerate() {
            // The first key of a branch counts as the least, whatever it is.
            let below = (key(at).filter(|_| at > 0).unwrap_or(keys.0), key(at + 1).or(keys.1));
            match (page.is_branch, tree) {
                (true, _) => self.tree(tree, node.child, depth + 1, below)?,
                (false, LIST) => self.table(number, &page, node),
                (false, FREE) => self.free(number, &page, node)?,
                (false, _) => self.entry(tree, number, &page, node),
            }
        }
        Ok(())
    }

    /// Reads a page and assigns it to `tree`. Returns `None` if it is unusable, or belongs
    /// elsewhere.
    fn page(&mut self, tree: &'static str, number: u64) -> io::Result<Option<Page>> {
        if !self.exists(Some(tree), number, 1) {
            return Ok(None);
        }
        if self.is_marked(number) {
            self.defect(number, Some(tree), "a page is in use twice");
            return Ok(None);
        }

        let page = match Page::parse(self.file.page(number)?, number) {
            Ok(page) => Some(page),
            Err((bytes, what)) => {
                self.defect(number, Some(tree), what);
                self.classifier.and_then(|_| Page::salvage(bytes, number))
            }
        };
        let Some(page) = page else {
            self.unreadable.insert(number);
            return Ok(None);
        };

        if let Some(classifier) = self.classifier {
            if classifier
                .table_of(&page)
                .map_or(tree == LIST && !page.is_branch, |table| table != tree && tree != UNKNOWN)
            {
                self.defect(number, Some(tree), "a B-tree refers to a page of another tree");
                return Ok(None);
            }
            self.owners.insert(number, tree);
        }
        self.mark(number);
        Ok(Some(page))
    }

    /// An entry of the list of tables.
    fn table(&mut self, number: u64, page: &Page, node: &Node) {
        if node.flags != IS_TREE || node.size != TREE_BYTES {
            return self.defect(number, Some(LIST), "the table list has an invalid entry");
        }
        let name = node.key(&page.bytes);
        let wrong_bits = |table: &str| {
            table.bytes().zip(name).map(|(one, other)| (one ^ other).count_ones()).sum::<u32>()
        };
        let table =
            TABLES.into_iter().find(|table| table.len() == name.len() && wrong_bits(table) <= 1);
        let tree = Tree::read(&page.bytes[node.value..], self.commit.last);
        // LMDB would not find the table under a wrong name, and would make an empty one.
        if table.is_some_and(|table| table.as_bytes() != name || !tree.is_whole) {
            self.defect(number, None, "the description of a table is damaged");
        }
        self.tables.insert(table.unwrap_or(UNKNOWN), tree);
    }

    /// Processes an entry of a table. A missing value does not count as a loss of the table,
    /// because its key is known.
    pub(super) fn entry(&mut self, table: &'static str, number: u64, page: &Page, node: &Node) {
        match node.flags {
            0 => {}
            IS_BIG => {
                self.take_value(None, page, node);
            }
            _ => self.defect(number, None, "a table entry has an unknown type"),
        }
        if self.classifier.is_some() {
            self.entries.entry(table).or_default().push(Entry::of(self.file, number, page, node));
        }
    }

    /// An entry of the list of free pages. Its key is the commit that has freed them. Its value is
    /// their count and their numbers, the last one first.
    fn free(&mut self, holder: u64, page: &Page, node: &Node) -> io::Result<()> {
        let key = node.key(&page.bytes);
        let list = match node.flags {
            0 if key.len() == 8 => page.bytes[node.value..node.value + node.size].to_vec(),
            IS_BIG if key.len() == 8 => match self.take_value(Some(FREE), page, node) {
                Some(first) => self.file.read(self.file.offset(first) + HEAD as u64, node.size)?,
                None => return Ok(()),
            },
            _ => Vec::new(),
        };
        let mut numbers = list.as_chunks::<8>().0.iter().map(|number| u64_at(number, 0));
        let count = numbers
            .next()
            .and_then(|count| usize::try_from(count).ok())
            .filter(|count| *count <= numbers.len());
        let Some(count) = count else {
            self.defect(holder, Some(FREE), "the free page list has an invalid entry");
            return Ok(());
        };

        let is_reusable = u64_at(key, 0) < self.commit.number;
        let mut below = METAS - 1;
        for number in numbers.take(count).rev() {
            if number <= below || number > self.commit.last || self.mark(number) {
                self.doubtful.extend(self.owners.get(&number).filter(|_| number > below));
                self.defect(
                    holder,
                    Some(FREE),
                    "the free page list refers to a page that is in use or invalid",
                );
                return Ok(());
            }

            below = number;
            self.free_pages += 1;
            match self.reusable.last_mut() {
                _ if !is_reusable => {}
                Some(run) if run.end == number => run.end += 1,
                _ => self.reusable.push(number..number + 1),
            }
        }
        Ok(())
    }

    /// Marks the overflow pages of a value. Returns the first one, unless they are invalid or
    /// already in use.
    fn take_value(&mut self, tree: Option<&'static str>, page: &Page, node: &Node) -> Option<u64> {
        let first = u64_at(&page.bytes, node.value);
        let count = self.file.pages_of(node.size);
        if !self.exists(tree, first, count) {
            return None;
        }

        // A wrong location or length must not claim pages of the trees that have yet to be walked.
        let is_there = self.classifier.is_none()
            || self.file.value_pages(first).is_ok_and(|pages| pages == Some(count));
        if !is_there {
            self.defect(first, tree, "a value has an unexpected location or length");
            return None;
        }
        if let Some(twice) = (first..first + count).find(|number| self.mark(*number)) {
            self.defect(twice, tree, "a page is in use twice");
            return None;
        }
        Some(first)
    }

    /// Whether these pages are in the file.
    fn exists(&mut self, tree: Option<&'static str>, first: u64, count: u64) -> bool {
        let end = first.saturating_add(count);
        let was_given_out = first >= METAS && end - 1 <= self.commit.last;
        let is_inside = first >= METAS && end <= self.file.pages();
        if !was_given_out {
            self.defect(first.min(self.file.pages()), tree, "a page that is in use does not exist");
        } else if !is_inside {
            self.defect(
                first,
                tree,
                &format!(
                    "the file ends at byte {}, and a page that is in use lies beyond that",
                    self.file.bytes
                ),
            );
        }
        // The number of the last page may be what is wrong.
        is_inside
    }

    /// The pages that no tree uses and that are not free.
    pub(super) fn unmarked(&self) -> impl Iterator<Item = u64> {
        (METAS..self.file.pages().min(self.commit.last.saturating_add(1)))
            .filter(|number| !self.is_marked(*number))
    }

    pub(super) fn is_marked(&self, number: u64) -> bool {
        let word = usize::try_from(number / 64).ok().and_then(|word| self.used.get(word));
        word.is_some_and(|word| word & 1 << (number % 64) != 0)
    }

    /// Marks a page as used, and returns whether it already was.
    pub(super) fn mark(&mut self, number: u64) -> bool {
        let was_marked = self.is_marked(number);
        if let Some(word) =
            usize::try_from(number / 64).ok().and_then(|word| self.used.get_mut(word))
        {
            *word |= 1 << (number % 64);
        }
        was_marked
    }

    fn defect(&mut self, page: u64, table: Option<&'static str>, what: &str) {
        self.defects.push(Defect { offset: self.file.offset(page), what: what.to_owned(), table });
    }
}
