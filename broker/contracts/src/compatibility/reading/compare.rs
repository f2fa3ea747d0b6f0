//! Pairs the types of a writer and a reader, from the root through the fields that are read, and
//! collects their differences.

use std::collections::{HashMap, HashSet};
use std::ptr;

use qwerq_proto::excerpt;

use super::narrowing::{Check, Integer, PayloadChecks};
use super::pair::{Field, Pair, confuses_time_and_duration, fields, numbered};
use super::{Difference, Effect, Reading};
use crate::compatibility::reads::Part;
use crate::descriptors::schema::Label;
use crate::validator::tables::{FieldKind, Tables};

/// The maximum number of fields and enum values to visit, which take some tens of milliseconds.
/// Two cycles of types can produce as many pairs as the product of their lengths.
pub(super) const VISITS_MAX: usize = 400_000;

/// The maximum number of differences to keep for each effect.
const DIFFERENCES_MAX: usize = 100;

struct Comparison<'a> {
    writer: &'a Tables,
    reader: &'a Tables,
    pairs: Vec<Pair<'a>>,
    pair_numbers: HashMap<(u32, u32, *const Part), usize>,
    /// The number of the pair that is being compared.
    current: usize,
    /// The enums that were compared, each with the index of its first misread.
    compared_enums: HashMap<(u32, u32), Option<usize>>,
    /// The numbers of the pairs with a misread field, each with the index of that difference.
    misread_pairs: Vec<(usize, usize)>,
    /// For each pair, the pairs that contain it in a field outside a oneof.
    containers: HashMap<usize, Vec<usize>>,
    /// The indexes of the reading's unknown members, by their full name.
    member_numbers: HashMap<String, usize>,
    /// For each pair of closed enums, the indexes of its unknown members by their number.
    unknown_values: HashMap<(u32, u32), HashMap<i128, usize>>,
    visits: usize,
    /// The number of differences for each effect.
    found: [usize; 5],
    reading: Reading,
}

pub(super) fn compare<'a>(writer: &'a Tables, reader: &'a Tables, root: Pair<'a>) -> Reading {
    let mut comparison = Comparison {
        writer,
        reader,
        pairs: Vec::new(),
        pair_numbers: HashMap::new(),
        current: 0,
        compared_enums: HashMap::new(),
        misread_pairs: Vec::new(),
        containers: HashMap::new(),
        member_numbers: HashMap::new(),
        unknown_values: HashMap::new(),
        visits: 0,
        found: [0; 5],
        reading: Reading::default(),
    };
    comparison.schedule(root);
    while let Some(&pair) = comparison.pairs.get(comparison.current) {
        if comparison.visits > VISITS_MAX {
            comparison.reading.is_partial = true;
            break;
        }
        comparison.compare_messages(pair);
        comparison.current += 1;
    }

    comparison.locate_misreads();
    let mut reading = comparison.reading;
    if reading.always_misread.is_some() || !reading.may_misread() {
        reading.checks = PayloadChecks::default();
    }
    if !reading.lacks_members() && reading.gained_presence.is_empty() {
        reading.member_checks = PayloadChecks::default();
    }
    reading
}

impl<'a> Comparison<'a> {
    /// Returns the number of a pair, and schedules its comparison if it is new.
    fn schedule(&mut self, pair: Pair<'a>) -> usize {
        let pair = pair.resolved(self.reader);
        let key = (pair.written, pair.read, ptr::from_ref(pair.part));
        *self.pair_numbers.entry(key).or_insert_with(|| {
            self.pairs.push(pair);
            self.pairs.len() - 1
        })
    }

    fn compare_messages(&mut self, pair: Pair<'a>) {
        let written_by_name: HashMap<&str, Field<'a>> =
            fields(self.writer, pair.written).map(|field| (field.name(), field)).collect();
        let read_names: HashSet<&str> = fields(self.reader, pair.read).map(Field::name).collect();
        self.visits += 1 + written_by_name.len() + read_names.len();
        let joined_oneofs = self.joined_oneofs(pair);

        for read in fields(self.reader, pair.read) {
            let Some(part) = pair.part_below(read) else { continue };
            let namesake = written_by_name.get(read.name()).copied();
            if namesake.is_some_and(|written| written.info.number != read.info.number) {
                self.report(Effect::Misread, namesake, Some(read));
                continue;
            }
            let Some(written) = numbered(self.writer, pair.written, read.info.number) else {
                if read.info.label == Label::Required {
                    self.report(Effect::Misread, None, Some(read));
                }
                continue;
            };

            let is_renamed = namesake.is_none();
            let gets_other_field = is_renamed && read_names.contains(written.name());
            let is_joined = read.info.oneof.is_some_and(|oneof| joined_oneofs.contains(&oneof));
            if gets_other_field || is_joined || !has_same_form(written, read) {
                self.report(Effect::Misread, Some(written), Some(read));
                // Filters and redrives accept a field that has only become repeated, so they must
                // also learn of any difference inside its message or enum type.
                if self.writer.type_name(written.info) == self.reader.type_name(read.info) {
                    self.compare_types(written, read, part);
                }
                continue;
            }
            if is_renamed {
                self.report(Effect::Renamed, Some(written), Some(read));
            }
            if pair.map.is_none() && gains_presence(written, read) {
                self.report(Effect::Unset, Some(written), Some(read));
            }
            self.compare_types(written, read, part);
        }

        if matches!(pair.part, Part::All) {
            for written in fields(self.writer, pair.written) {
                if self.reader.find_field(pair.read, written.info.number).is_none() {
                    self.report(Effect::Dropped, Some(written), None);
                }
            }
        }
        self.find_unknown_members(pair);
    }

    /// Records the members that the reader lacks in the oneofs that it reads. It reads a oneof if it
    /// reads one of its members, or a member of its own oneof with that name.
    fn find_unknown_members(&mut self, pair: Pair<'a>) {
        let mut read_oneofs = HashSet::new();
        for read in fields(self.reader, pair.read).filter(|it| pair.part_below(*it).is_some()) {
            let written = numbered(self.writer, pair.written, read.info.number);
            read_oneofs.extend(written.and_then(Field::oneof_name));
            read_oneofs.extend(read.oneof_name());
        }

        for written in fields(self.writer, pair.written) {
            let number = written.info.number;
            let is_read = written.oneof_name().is_some_and(|oneof| read_oneofs.contains(oneof));
            if !is_read || self.reader.find_field(pair.read, number).is_some() {
                continue;
            }

            let members = &mut self.reading.unknown_members;
            let difference = *self.member_numbers.entry(written.path()).or_insert_with(|| {
                members.push(Difference {
                    effect: Effect::Dropped,
                    path: written.path(),
                    written: written.declaration(),
                    read: String::new(),
                });
                members.len() - 1
            });
            let check = Check::Absent { difference };
            self.reading.member_checks.0.insert((self.current, number), check);
        }
    }

    /// Records the values that the reader lacks in a closed enum. It would read the field's default
    /// instead, which is another value.
    fn find_unknown_values(&mut self, written: Field<'a>, read: Field<'a>) {
        let written_enum = &self.writer.declarations.enums[written.info.target as usize];
        let read_enum = &self.reader.declarations.enums[read.info.target as usize];
        // A contract that is not registered does not state whether its enums are closed.
        if !read_enum.closed && !written_enum.closed {
            return;
        }

        let enums = (written.info.target, read.info.target);
        let unknown = self.unknown_values.entry(enums).or_insert_with(|| {
            let members = &mut self.reading.unknown_members;
            let mut indexes = HashMap::new();
            for (name, number) in written_enum.values() {
                if self.reader.enum_has(read.info.target, number) {
                    continue;
                }
                let name = excerpt(name);
                indexes.insert(number.into(), members.len());
                members.push(Difference {
                    effect: Effect::Dropped,
                    path: format!("{}.{name}", excerpt(&written_enum.full_name)),
                    written: format!("{name} = {number}"),
                    read: String::new(),
                });
            }
            indexes
        });

        self.visits += unknown.len();
        if !unknown.is_empty() && self.visits <= VISITS_MAX {
            let field = (self.current, read.info.number);
            self.reading.member_checks.0.insert(field, Check::Excluded(unknown.clone()));
        }
    }

    /// Decides which payloads the misread fields affect.
    ///
    /// A misread extends to the containing messages, because readers take default values even from
    /// an absent message. It ends at a oneof, so a break in one event type spares the other types.
    fn locate_misreads(&mut self) {
        if self.reading.is_partial || self.found[Effect::Misread as usize] > DIFFERENCES_MAX {
            // Some misreads were not recorded, so no member is known to be intact.
            self.reading.always_misread = self.misread_pairs.first().map(|&(_, index)| index);
            return;
        }

        let mut misreads: Vec<Option<usize>> = vec![None; self.pairs.len()];
        for &(origin, difference) in &self.misread_pairs {
            let mut open = vec![origin];
            while let Some(pair) = open.pop() {
                if misreads[pair].is_none() {
                    misreads[pair] = Some(difference);
                    open.extend(self.containers.remove(&pair).unwrap_or_default());
                }
            }
        }

        self.reading.always_misread = misreads[0];
        #[expect(clippy::iter_over_hash_type, reason = "each check is updated on its own")]
        for check in self.reading.checks.0.values_mut() {
            if let Check::Message(inner) = *check
                && let Some(difference) = misreads[inner]
            {
                *check = Check::Absent { difference };
            }
        }
    }

    /// Returns the reader's oneofs of which the writer can set several members. The reader keeps
    /// only the last one.
    fn joined_oneofs(&self, pair: Pair<'a>) -> HashSet<u32> {
        let mut origins = HashMap::new();
        let mut joined = HashSet::new();
        for read in fields(self.reader, pair.read) {
            if let Some(oneof) = read.info.oneof
                && let Some(written) = numbered(self.writer, pair.written, read.info.number)
                && let Some(earlier) = origins.insert(oneof, written.info.oneof)
                && (earlier.is_none() || earlier != written.info.oneof)
            {
                joined.insert(oneof);
            }
        }
        joined
    }

    fn compare_types(&mut self, written: Field<'a>, read: Field<'a>, part: &'a Part) {
        let kinds = (written.info.kind, read.info.kind);
        let check = match kinds {
            (FieldKind::Message, FieldKind::Message) | (FieldKind::Group, FieldKind::Group)
                if !confuses_time_and_duration(written, read) =>
            {
                let inner = self.schedule(Pair::inside(written, read, part));
                if written.info.oneof.is_none() || read.info.oneof.is_none() {
                    self.containers.entry(inner).or_default().push(self.current);
                }
                let field = (self.current, read.info.number);
                self.reading.member_checks.0.insert(field, Check::Message(inner));
                Some(Check::Message(inner))
            }
            (FieldKind::Enum, FieldKind::Enum) => {
                self.compare_enums(written, read);
                self.find_unknown_values(written, read);
                None
            }
            (FieldKind::Float, FieldKind::Float)
            | (FieldKind::Double, FieldKind::Double)
            | (FieldKind::String, FieldKind::String | FieldKind::Bytes)
            | (FieldKind::Bytes, FieldKind::Bytes) => None,
            (FieldKind::Bytes, FieldKind::String) => self
                .report(Effect::Narrowed, Some(written), Some(read))
                .map(|difference| Check::Text { difference }),
            _ => self.compare_as_integers(written, read),
        };
        if let Some(check) = check {
            self.reading.checks.0.insert((self.current, read.info.number), check);
        }
    }

    /// Reports two types unless they are integers with the same encoding. Returns a check if the
    /// reader's type is narrower.
    fn compare_as_integers(&mut self, written: Field<'a>, read: Field<'a>) -> Option<Check> {
        let types = Integer::from_kind(written.info.kind).zip(Integer::from_kind(read.info.kind));
        let Some((from, to)) = types.filter(|(from, to)| from.encoding == to.encoding) else {
            self.report(Effect::Misread, Some(written), Some(read));
            return None;
        };
        if to.includes(from) {
            return None;
        }
        let difference = self.report(Effect::Narrowed, Some(written), Some(read))?;
        Some(Check::Range { written: from, read: to, difference })
    }

    fn compare_enums(&mut self, written: Field<'a>, read: Field<'a>) {
        let enums = (written.info.target, read.info.target);
        if let Some(&misread) = self.compared_enums.get(&enums) {
            if let Some(difference) = misread {
                self.misread_pairs.push((self.current, difference));
            }
            return;
        }

        let read_enum = &self.reader.declarations.enums[read.info.target as usize];
        let numbers: HashMap<&str, i32> = read_enum.values().collect();
        let names: HashMap<i32, &str> =
            read_enum.values().map(|(name, number)| (number, name)).collect();
        self.visits += numbers.len();

        let mut misread = None;
        for (name, number) in self.writer.declarations.enums[written.info.target as usize].values()
        {
            self.visits += 1;
            let (effect, read_as) = match (numbers.get(name), names.get(&number)) {
                (Some(same), _) if *same == number => continue,
                (Some(other), _) => (Effect::Misread, format!("{} = {other}", excerpt(name))),
                (None, Some(other)) => (Effect::Renamed, format!("{} = {number}", excerpt(other))),
                (None, None) => (Effect::Dropped, String::new()),
            };
            let difference =
                self.add(effect, read, || (format!("{} = {number}", excerpt(name)), read_as));
            if effect == Effect::Misread {
                misread = misread.or(difference);
            }
        }
        self.compared_enums.insert(enums, misread);
    }

    /// Adds a difference between two fields, of which one may be missing.
    fn report(
        &mut self,
        effect: Effect,
        written: Option<Field<'a>>,
        read: Option<Field<'a>>,
    ) -> Option<usize> {
        let declarations =
            || [written, read].map(|it| it.map(Field::declaration).unwrap_or_default());
        self.add(effect, read.or(written)?, || declarations().into())
    }

    /// Adds a difference at a field, and returns its index. Returns `None` if it gets none.
    fn add(
        &mut self,
        effect: Effect,
        field: Field<'a>,
        declarations: impl FnOnce() -> (String, String),
    ) -> Option<usize> {
        self.found[effect as usize] += 1;
        if self.found[effect as usize] > DIFFERENCES_MAX {
            return None;
        }
        let path = self.pairs[self.current].map.unwrap_or(field).path();
        let (written, read) = declarations();
        let difference = Difference { effect, path, written, read };
        if effect == Effect::Unset {
            let check = (field.info.number, self.reading.gained_presence.len());
            self.reading.presence_checks.entry(self.current).or_default().push(check);
            self.reading.gained_presence.push(difference);
            return None;
        }

        let index = self.reading.differences.len();
        self.reading.differences.push(difference);
        if effect == Effect::Misread {
            self.misread_pairs.push((self.current, index));
        }
        Some(index)
    }
}

/// Whether two fields agree on the number of values, and on the meaning of an absent one.
fn has_same_form(written: Field<'_>, read: Field<'_>) -> bool {
    match (written.info.label, read.info.label) {
        (Label::Optional, Label::Optional) => written.default_text() == read.default_text(),
        (Label::Required, Label::Optional) => true,
        (written, read) => written == read,
    }
}

/// Whether the reader takes a zero for an unset field, because the writer does not encode it.
fn gains_presence(written: Field<'_>, read: Field<'_>) -> bool {
    !written.has_presence() && read.has_presence() && !read.info.is_message()
}
