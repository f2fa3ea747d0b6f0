//! The rules of a message, laid out for the fast walk. Each field that it must inspect has a
//! `Watch`, and one bit in the plan's bitsets.

use std::sync::Arc;

use super::{
    model::{Checks, FieldRules, MessageRules},
    standard::{NumberTest, Test, ordinal},
};
use crate::validator::tables::{FieldKind, Tables};
use crate::values::{
    reader::{Reader, Stored, entry_fields},
    steps::Steps,
};

const WATCHES_MAX: usize = u64::BITS as usize;
const GROUPS_MAX: usize = 16;

/// Fields with lower numbers are found in a table.
const DENSE_MAX: u32 = 128;

/// The number of element counters per message. The last one absorbs all other occurrences, and is
/// never read.
pub(super) const COUNTERS: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The message in the tables.
    pub(super) message: u32,
    pub(super) watches: Vec<Watch>,
    /// For each low field number, the index of its watch.
    dense: Vec<Option<u8>>,
    /// The watches that must be set.
    pub(super) required: u64,
    /// The watches whose default must be checked if they do not occur.
    pub(super) defaults: u64,
    /// The members of each group, and whether one must be set.
    pub(super) groups: Vec<(u64, bool)>,
    pub(super) collections: Vec<Collection>,
    /// The message's own expressions, if it has some.
    pub(super) own: Option<Arc<Checks>>,
    /// The message has too many rules for the bitsets, so the exact walk checks it.
    pub(super) is_wide: bool,
    /// Whether it is wide, or has groups, collections or expressions of its own.
    pub(super) has_more: bool,
}

/// What the walk does with each occurrence of a field.
#[derive(Debug)]
pub(super) struct Watch {
    pub(super) bit: u64,
    /// The watches that this field would replace or merge with. If one has already occurred, the
    /// exact walk is needed.
    pub(super) conflicts: u64,
    number: u32,
    /// The field in the tables.
    pub(super) index: u32,
    pub(super) kind: FieldKind,
    /// Whether zero and the empty text mean that the field is not set.
    pub(super) zero_is_unset: bool,
    /// Whether zero and the empty text pass without a check.
    pub(super) zero_passes: bool,
    pub(super) is_closed_enum: bool,
    pub(super) counter: usize,
    pub(super) checks: Arc<Checks>,
    /// The plan for the messages in the field.
    pub(super) inner: Option<usize>,
}

/// A list or a map with rules for the whole.
#[derive(Debug)]
pub(super) struct Collection {
    pub(super) bit: u64,
    pub(super) index: u32,
    pub(super) only_if_set: bool,
    /// The counter for its elements. `None` if the walk cannot count them, or if the rules need
    /// more than the count.
    pub(super) counter: Option<usize>,
    pub(super) checks: Arc<Checks>,
}

/// The plans of all messages by their index, and after them those of map entries.
pub(super) fn plans(tables: &Tables, messages: &[Option<MessageRules>]) -> Vec<Option<Plan>> {
    let mut entries = Vec::new();
    let plan = |(message, rules): (u32, &Option<MessageRules>)| {
        let mut entry_plan = |field: &FieldRules| {
            entries.push(Some(Plan::of_entry(tables, field)));
            messages.len() + entries.len() - 1
        };
        Some(Plan::of_message(tables, message, rules.as_ref()?, &mut entry_plan))
    };
    let mut plans: Vec<_> = (0..).zip(messages).map(plan).collect();
    plans.append(&mut entries);
    plans
}

impl Plan {
    #[inline]
    pub(super) fn watch(&self, number: u32) -> Option<&Watch> {
        match self.dense.get(number as usize) {
            Some(at) => at.map(|at| &self.watches[usize::from(at)]),
            None if number < DENSE_MAX => None,
            None => self
                .watches
                .binary_search_by_key(&number, |watch| watch.number)
                .ok()
                .map(|at| &self.watches[at]),
        }
    }

    fn of_message(
        tables: &Tables,
        message: u32,
        rules: &MessageRules,
        entry_plan: &mut impl FnMut(&FieldRules) -> usize,
    ) -> Plan {
        let members = rules.groups.iter().flat_map(|group| group.members.iter().copied());
        let mut watched: Vec<u32> =
            rules.fields.iter().map(|field| field.index).chain(members).collect();
        let mut oneofs: Vec<u32> =
            watched.iter().filter_map(|index| tables.field(*index).oneof).collect();
        oneofs.sort_unstable();
        watched.extend(tables.field_range(message).filter(|index| {
            tables.field(*index).oneof.is_some_and(|of| oneofs.binary_search(&of).is_ok())
        }));
        watched.sort_unstable();
        watched.dedup();
        if watched.len() > WATCHES_MAX || rules.groups.len() > GROUPS_MAX {
            return Plan { message, is_wide: true, has_more: true, ..Plan::default() };
        }

        let mut plan = Plan::watching(tables, message, &watched);
        let position = |index: u32| watched.partition_point(|other| *other < index);
        plan.own = Some(Arc::clone(&rules.own)).filter(|own| !own.is_empty());
        for group in &rules.groups {
            plan.groups.push((
                group.members.iter().map(|member| 1u64 << position(*member)).sum(),
                group.required,
            ));
        }

        for field in &rules.fields {
            let at = position(field.index);
            plan.required |= u64::from(field.required) << at;
            plan.watches[at].inner = if tables.field(field.index).map {
                Some(entry_plan(field))
            } else {
                field.inner.map(|inner| inner as usize)
            };
            if tables.field(field.index).is_repeated() {
                plan.collection(tables, at, field);
            } else {
                plan.single(tables, at, &field.whole, field.only_if_set);
            }
        }

        plan.has_more =
            !plan.groups.is_empty() || !plan.collections.is_empty() || plan.own.is_some();
        plan
    }

    /// The plan for a map's entries. It checks all of them, so it also covers those that survive
    /// when a key occurs twice.
    fn of_entry(tables: &Tables, field: &FieldRules) -> Plan {
        let (key, value) = entry_fields(tables, field.index);
        let mut plan = Plan::watching(tables, tables.field(field.index).target, &[key, value]);
        for watch in &mut plan.watches {
            watch.zero_is_unset = false;
        }
        plan.single(tables, 0, &field.keys, false);
        plan.single(tables, 1, &field.items, false);
        plan.watches[1].inner = field.inner.map(|inner| inner as usize);
        // An entry without a value has an empty message, whose rules only the exact walk sees.
        plan.required = u64::from(field.inner.is_some()) << 1;
        plan
    }

    /// Creates a plan without rules. `watched` must be sorted.
    fn watching(tables: &Tables, message: u32, watched: &[u32]) -> Plan {
        let mut plan = Plan { message, ..Plan::default() };
        let no_checks = Arc::<Checks>::default();
        for (at, &index) in (0u8..).zip(watched) {
            let field = tables.field(index);
            let is_rival = |other: u32| {
                other == index && !field.is_repeated()
                    || field.oneof.is_some() && tables.field(other).oneof == field.oneof
            };
            plan.watches.push(Watch {
                bit: 1 << at,
                conflicts: (0..)
                    .zip(watched)
                    .map(|(at, other): (u32, _)| u64::from(is_rival(*other)) << at)
                    .sum(),
                number: field.number,
                index,
                kind: field.kind,
                zero_is_unset: !field.is_repeated() && !tables.declarations.has_presence(index),
                zero_passes: false,
                is_closed_enum: field.kind == FieldKind::Enum
                    && tables.declarations.enums[field.target as usize].closed,
                counter: COUNTERS - 1,
                checks: Arc::clone(&no_checks),
                inner: None,
            });
            if field.number < DENSE_MAX {
                plan.dense.resize(field.number as usize, None);
                plan.dense.push(Some(at));
            }
        }
        plan
    }

    fn single(&mut self, tables: &Tables, at: usize, checks: &Arc<Checks>, only_if_set: bool) {
        let watch = &mut self.watches[at];
        watch.checks = Arc::clone(checks);
        watch.zero_passes = checks.ignores_zero || only_if_set && watch.zero_is_unset;
        self.defaults |= u64::from(!only_if_set && !default_passes(tables, watch)) << at;
    }

    fn collection(&mut self, tables: &Tables, at: usize, field: &FieldRules) {
        let is_map = tables.field(field.index).map;
        let watch = &mut self.watches[at];
        if !is_map {
            watch.checks = Arc::clone(&field.items);
            watch.zero_passes = field.items.ignores_zero;
        }

        if field.whole.is_empty() {
            return;
        }
        // A map may have fewer keys than entries. That matters only if it needs more than one.
        let needs_count_only = |test: &Test| matches!(test, Test::Number(NumberTest::Between(min, _)) if !is_map || *min <= 1);
        let counter = Some(self.collections.len()).filter(|counter| *counter < COUNTERS - 1);
        let counter = counter.filter(|_| {
            field.whole.expressions.is_empty() && field.whole.tests.iter().all(needs_count_only)
        });
        watch.counter = counter.unwrap_or(COUNTERS - 1);
        let checks = Arc::clone(&field.whole);
        self.collections.push(Collection {
            bit: watch.bit,
            index: field.index,
            only_if_set: field.only_if_set,
            counter,
            checks,
        });
    }
}

/// Whether the default of a field certainly passes, at any time.
fn default_passes(tables: &Tables, watch: &Watch) -> bool {
    let mut reader = Reader { tables, steps: Steps::new(100) };
    let default = reader.default(watch.index);
    let passes = |test: &Test| match (test, &default) {
        (Test::Number(test), Stored::Number(bits)) => {
            test.passes(ordinal(watch.kind, *bits), tables, 0)
        }
        (Test::Text(test), Stored::Bytes(text)) => test.passes(text, &mut reader.steps) == Ok(true),
        _ => false,
    };
    watch.checks.expressions.is_empty() && watch.checks.tests.iter().all(passes)
}
