//! Compares the fields that a candidate adds to the active version with a third version, which a
//! client or a stored message still has.
//!
//! Comparing two versions cannot tell a reused number from a rename. The active version can: a
//! renamed field is still in it, and a reused number is not.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ptr;

use qwerq_proto::excerpt;

use super::compare::VISITS_MAX;
use super::narrowing::Integer;
use super::pair::{Field, Pair, confuses_time_and_duration, fields, numbered};
use super::{Difference, Effect};
use crate::Contract;
use crate::compatibility::reads::Part;
use crate::descriptors::schema::Label;
use crate::registry::Side;
use crate::validator::tables::{FieldKind, Tables};

/// The maximum number of reused numbers to report.
const REUSED_MAX: usize = 20;

/// What the additions of a candidate mean to a third version.
#[derive(Debug, Default)]
pub struct Additions {
    /// The full names of the new fields and oneofs that the third version lacks, in messages that
    /// it has.
    pub missing: BTreeSet<String>,
    /// The new fields and enum values whose numbers have another meaning in the third version.
    /// `written` is its declaration, and `read` that of the candidate.
    pub reused: Vec<Difference>,
}

struct Walk<'a> {
    candidate: &'a Tables,
    active: &'a Tables,
    third: &'a Tables,
    /// The types left to compare. In a pair, the candidate is the writer and the third version is
    /// the reader. The number is the active version's type at that place.
    open: Vec<(Pair<'a>, Option<u32>)>,
    seen: HashSet<(u32, u32, *const Part, Option<u32>)>,
    visits: usize,
    additions: Additions,
}

impl Contract {
    /// Compares what this version adds to `active` with `third`. `reads` are the paths that a
    /// client of `third` declares, or `None` if it uses every field.
    #[must_use]
    pub fn additions(
        &self,
        side: Side,
        active: &Contract,
        third: &Contract,
        reads: Option<&[String]>,
    ) -> Additions {
        let part = Part::of(reads);
        let mut walk = Walk {
            candidate: self.tables(),
            active: active.tables(),
            third: third.tables(),
            open: Vec::new(),
            seen: HashSet::new(),
            visits: 0,
            additions: Additions::default(),
        };
        walk.open.extend(Pair::root(self, third, side, &part).map(|it| (it, active.root(side))));

        while let Some((pair, in_active)) = walk.open.pop()
            && walk.visits < VISITS_MAX
        {
            let pair = pair.resolved(walk.third);
            if walk.seen.insert((pair.written, pair.read, ptr::from_ref(pair.part), in_active)) {
                walk.compare_messages(pair, in_active);
            }
        }
        walk.additions
    }
}

impl<'a> Walk<'a> {
    fn compare_messages(&mut self, pair: Pair<'a>, in_active: Option<u32>) {
        let mut new_oneofs = BTreeSet::new();
        let mut known_oneofs = BTreeSet::new();
        for new in fields(self.candidate, pair.written) {
            self.visits += 1;
            let number = new.info.number;
            let current = in_active.and_then(|message| numbered(self.active, message, number));
            let old = numbered(self.third, pair.read, number);
            match (old.or(current), new.oneof_path()) {
                (None, None) => drop(self.additions.missing.insert(new.path())),
                (None, Some(oneof)) => drop(new_oneofs.insert(oneof)),
                (Some(_), oneof) => known_oneofs.extend(oneof),
            }

            if let Some(old) = old
                && let Some(part) = pair.part_below(old)
            {
                self.compare_fields(new, current, old, part);
            }
        }
        self.additions.missing.extend(&new_oneofs - &known_oneofs);
    }

    fn compare_fields(
        &mut self,
        new: Field<'a>,
        current: Option<Field<'a>>,
        old: Field<'a>,
        part: &'a Part,
    ) {
        if current.is_none() && (new.name() != old.name() || !has_same_encoding(old, new)) {
            self.report(new, old.declaration(), new.declaration());
            return;
        }

        // The other checks report a field whose kind differs from that in the active version.
        let kind = new.info.kind;
        if old.info.kind != kind || current.is_some_and(|current| current.info.kind != kind) {
            return;
        }
        let in_active = current.map(|current| current.info.target);
        match kind {
            FieldKind::Message | FieldKind::Group => {
                self.open.push((Pair::inside(new, old, part), in_active));
            }
            FieldKind::Enum => self.compare_enums(new, in_active, old),
            _ => {}
        }
    }

    fn compare_enums(&mut self, new: Field<'a>, in_active: Option<u32>, old: Field<'a>) {
        let values =
            |tables: &'a Tables, index: u32| tables.declarations.enums[index as usize].values();
        let current = in_active.into_iter().flat_map(|index| values(self.active, index));
        let taken: HashSet<i32> = current.map(|(_, number)| number).collect();
        let declared: HashSet<(&str, i32)> = values(self.candidate, new.info.target).collect();
        let new_names: HashMap<i32, &str> =
            values(self.candidate, new.info.target).map(|(name, number)| (number, name)).collect();
        self.visits += taken.len() + declared.len();

        for (name, number) in values(self.third, old.info.target) {
            self.visits += 1;
            if let Some(new_name) = new_names.get(&number)
                && !taken.contains(&number)
                && !declared.contains(&(name, number))
            {
                let [before, after] =
                    [name, new_name].map(|it| format!("{} = {number}", excerpt(it)));
                self.report(new, before, after);
            }
        }
    }

    fn report(&mut self, field: Field<'a>, written: String, read: String) {
        let reused = &mut self.additions.reused;
        let difference = Difference { effect: Effect::Misread, path: field.path(), written, read };
        if reused.len() < REUSED_MAX && !reused.contains(&difference) {
            reused.push(difference);
        }
    }
}

/// Whether each of two fields can decode the values of the other, at least the small ones.
fn has_same_encoding(one: Field<'_>, other: Field<'_>) -> bool {
    let [first, second] = [one, other].map(|field| field.info.kind);
    if [first, second] == [FieldKind::Message; 2] && confuses_time_and_duration(one, other) {
        return false;
    }

    let is_text = |kind| matches!(kind, FieldKind::String | FieldKind::Bytes);
    let integers = Integer::from_kind(first).zip(Integer::from_kind(second));
    let is_same_kind = first == second
        || is_text(first) && is_text(second)
        || integers.is_some_and(|(first, second)| first.encoding == second.encoding);
    is_same_kind && (one.info.label == Label::Repeated) == (other.info.label == Label::Repeated)
}
