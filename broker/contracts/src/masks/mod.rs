//! Masks the fields that a contract marks with `[debug_redact = true]`.
//!
//! A payload is masked by the marks of several versions at once. [`Masks`] follows each field
//! through all of them, by its number, its name and the name of its message, so that a rename or a
//! new number uncovers nothing. `payload.rs` rewrites payloads, `text.rs` hides their secrets in
//! errors, `expression.rs` finds the filters that read a secret, `listed.rs` reads the masked form,
//! and `removed.rs` finds lost marks.
//!
//! This module knows neither queues nor permissions.

mod expression;
mod listed;
mod marks;
mod payload;
mod removed;
mod text;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

pub(crate) use listed::listed_numbers;
pub(crate) use marks::{Marks, has_marks};
pub use payload::Masked;

use crate::descriptors::schema::Label;
use crate::registry::{ContractVersion, Side};
use crate::validator::tables::{FieldKind, Tables};
use crate::{Contract, default_json_name};

/// A message type in one version: the index of the version, and that of the message in its tables.
type TypeInVersion = (usize, u32);

/// An index into [`Masks::places`].
type PlaceId = usize;

/// The secrets of the payloads that one version has written. It caches what it learns about each
/// field, so use one instance for many payloads.
#[derive(Debug)]
pub struct Masks {
    /// The version that wrote the payloads, and then the other versions whose marks apply.
    versions: Vec<Arc<ContractVersion>>,
    places: Vec<Place>,
    place_ids: HashMap<Vec<TypeInVersion>, PlaceId>,
    steps: HashMap<(PlaceId, u32), Step>,
}

/// A position in a payload that holds a message.
#[derive(Debug)]
struct Place {
    /// The types that the versions have for it, those of the writer first.
    types: Vec<TypeInVersion>,
    has_secrets: bool,
    is_any: bool,
    /// See [`Masks::always_masked`].
    always_masked: Option<Arc<[u32]>>,
}

/// One field number at a place.
#[derive(Debug, Clone, Copy, Default)]
struct Step {
    is_masked: bool,
    /// The field in the first version that declares it.
    declared: Option<Declared>,
    /// The place inside the field, if some version has a message there.
    inner: Option<PlaceId>,
}

#[derive(Debug, Clone, Copy)]
struct Declared {
    kind: FieldKind,
    label: Label,
    is_map: bool,
    has_presence: bool,
}

/// How much of a field path may be shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathSecrecy {
    /// The field is not masked, and contains no masked field.
    Public,
    /// The field is, or may contain, a secret. Only this many bytes of the path are field names.
    Secret(usize),
}

impl Contract {
    /// Returns whether a payload, reply or result can contain a field with `debug_redact`.
    #[must_use]
    pub fn has_masks(&self) -> bool {
        self.marks().is_some()
    }

    /// Returns whether this contract marks every field that `other` marks. Two contracts with the
    /// same fingerprint can differ in the types that only an `Any` or an option holds.
    #[must_use]
    pub fn has_marks_of(&self, other: &Contract) -> bool {
        let own: BTreeSet<_> = self.marks().into_iter().flat_map(Marks::fields).collect();
        other.marks().into_iter().flat_map(Marks::fields).all(|field| own.contains(&field))
    }
}

impl Masks {
    /// Creates the masks for payloads of `written`. Its own marks apply, and those of `others`.
    pub fn new(
        written: &Arc<ContractVersion>,
        others: impl IntoIterator<Item = Arc<ContractVersion>>,
    ) -> Masks {
        let mut versions = vec![Arc::clone(written)];
        versions.extend(others.into_iter().filter(|other| !Arc::ptr_eq(other, written)));
        Masks { versions, places: Vec::new(), place_ids: HashMap::new(), steps: HashMap::new() }
    }

    /// Judges a path such as `card.number`, which has no indexes or map keys. Its names may be
    /// those of JSON.
    pub fn path_secrecy(&mut self, side: Side, path: &str) -> PathSecrecy {
        let mut place = self.root(side);
        let mut known = 0;
        for name in path.split('.') {
            let Place { has_secrets, is_any, .. } = self.places[place];
            if !has_secrets {
                return PathSecrecy::Public;
            }
            // An extension leaves an empty name.
            if is_any || name.is_empty() {
                return PathSecrecy::Secret(known);
            }
            let Some(number) = self.number_named(place, name) else { return PathSecrecy::Public };

            known += usize::from(known > 0) + name.len();
            let step = self.step(place, number);
            if step.is_masked {
                return PathSecrecy::Secret(known);
            }
            let Some(element) = self.element(step) else { return PathSecrecy::Public };
            place = element;
        }
        if self.places[place].has_secrets {
            PathSecrecy::Secret(known)
        } else {
            PathSecrecy::Public
        }
    }

    fn tables(&self, version: usize) -> &Tables {
        let contract = &self.versions[version].contract;
        contract.marks().map_or(contract.tables(), |marks| &marks.tables)
    }

    fn marks(&self, version: usize) -> Option<&Marks> {
        self.versions[version].contract.marks()
    }

    fn is_marked(&self, version: usize, field: u32) -> bool {
        self.marks(version).is_some_and(|marks| marks.is_marked[field as usize])
    }

    fn root(&mut self, side: Side) -> PlaceId {
        let versions = self.versions.iter().enumerate();
        let types = versions.filter_map(|(at, it)| Some((at, it.contract.root(side)?))).collect();
        self.place(types)
    }

    /// Returns the types with this full name in the versions that have marks.
    fn types_named(&self, name: &str) -> Vec<TypeInVersion> {
        let versions = 0..self.versions.len();
        versions.filter_map(|at| Some((at, *self.marks(at)?.by_name.get(name)?))).collect()
    }

    /// Returns the place that has these types, and all others with the same names.
    fn place(&mut self, mut types: Vec<TypeInVersion>) -> PlaceId {
        let names: BTreeSet<&str> =
            types.iter().map(|&(at, message)| self.tables(at).message_name(message)).collect();
        types.extend(names.into_iter().flat_map(|name| self.types_named(name)));
        types.sort_unstable();
        types.dedup();
        if let Some(known) = self.place_ids.get(&types) {
            return *known;
        }

        let is_any = types.iter().any(|&(at, message)| marks::is_any(self.tables(at), message));
        let has_marks = types.iter().any(|&(at, message)| {
            self.marks(at).is_some_and(|marks| marks.has_secrets[message as usize])
        });
        let id = self.places.len();
        self.place_ids.insert(types.clone(), id);
        let has_secrets = has_marks || is_any;
        self.places.push(Place { types, has_secrets, is_any, always_masked: None });
        id
    }

    fn step(&mut self, place: PlaceId, number: u32) -> Step {
        if let Some(known) = self.steps.get(&(place, number)) {
            return *known;
        }
        let types = &self.places[place].types;
        let first = types.iter().find_map(|&(at, message)| {
            Some((self.tables(at), self.tables(at).find_field(message, number)?))
        });
        // Unknown numbers are not cached, because a payload can have any amount of them.
        let Some((tables, index)) = first else { return Step::default() };
        let field = tables.field(index);
        let name = tables.field_name(field);
        let declared = Declared {
            kind: field.kind,
            label: field.label,
            is_map: field.map,
            has_presence: tables.declarations.has_presence(index),
        };

        let mut is_masked = false;
        let mut inner = Vec::new();
        for &(at, message) in types {
            let tables = self.tables(at);
            let by_number = tables.find_field(message, number);
            let is_renamed = |index: u32| tables.field_name(tables.field(index)) != name;
            let by_name =
                by_number.is_none_or(is_renamed).then(|| tables.field_named(message, name));
            for index in by_number.into_iter().chain(by_name.flatten()) {
                is_masked |= self.is_marked(at, index);
                let field = tables.field(index);
                inner.extend(field.is_message().then_some((at, field.target)));
            }
        }

        let inner = (!inner.is_empty()).then(|| self.place(inner));
        let step = Step { is_masked, declared: Some(declared), inner };
        self.steps.insert((place, number), step);
        step
    }

    /// Returns the place of a field's messages: its elements, its map values, or itself.
    fn element(&mut self, step: Step) -> Option<PlaceId> {
        let inner = step.inner?;
        if step.declared.is_some_and(|field| field.is_map) {
            return self.step(inner, 2).inner;
        }
        Some(inner)
    }

    fn number_named(&self, place: PlaceId, name: &str) -> Option<u32> {
        self.places[place].types.iter().find_map(|&(at, message)| {
            let tables = self.tables(at);
            let index = tables.field_range(message).find(|index| {
                let own = tables.field_name(tables.field(*index));
                own == name
                    || tables.declarations.chosen_json_name(*index) == Some(name)
                    || default_json_name(own) == name
            })?;
            Some(tables.field(index).number)
        })
    }

    /// Returns the numbers of the fields that may be masked: those that share their number or name
    /// with a field that some version marks with `debug_redact`.
    fn numbers_like_marks(&self, place: PlaceId) -> BTreeSet<u32> {
        let types = &self.places[place].types;
        let mut marked = BTreeSet::new();
        for &(at, message) in types {
            let Some(Marks { tables, is_marked, .. }) = self.marks(at) else { continue };
            for index in tables.field_range(message).filter(|index| is_marked[*index as usize]) {
                let field = tables.field(index);
                marked.insert((field.number, tables.field_name(field)));
            }
        }

        let mut numbers = BTreeSet::new();
        for (number, name) in marked {
            numbers.insert(number);
            for &(at, message) in types {
                let tables = self.tables(at);
                let has_name = |index: &u32| tables.field_name(tables.field(*index)) == name;
                // A search by name compares every field, so it is the last resort.
                if tables.find_field(message, number).filter(has_name).is_none()
                    && let Some(index) = tables.field_named(message, name)
                {
                    numbers.insert(tables.field(index).number);
                }
            }
        }
        numbers
    }

    /// Returns the numbers of the masked fields without presence. They get a mask even if they are
    /// absent, because absence would tell that a value is zero, false or empty.
    fn always_masked(&mut self, place: PlaceId) -> Arc<[u32]> {
        if let Some(known) = &self.places[place].always_masked {
            return Arc::clone(known);
        }
        let mut numbers = self.numbers_like_marks(place);
        numbers.retain(|number| {
            let step = self.step(place, *number);
            step.is_masked && step.declared.is_some_and(|field| !field.has_presence)
        });

        let numbers: Arc<[u32]> = numbers.into_iter().collect();
        self.places[place].always_masked = Some(Arc::clone(&numbers));
        numbers
    }
}

#[cfg(test)]
mod tests {
    use qwerq_test_support::rng::Rng;

    use super::*;

    /// Compiles a version whose fields are each a name, a number, and whether it is marked.
    fn version(fields: impl Iterator<Item = (usize, usize, bool)>) -> Arc<ContractVersion> {
        let mut text = "syntax = \"proto3\"; message M {".to_owned();
        for (name, number, is_marked) in fields {
            text += &format!("string f{name} = {number} [debug_redact = {is_marked}];");
        }
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("m.proto"), text + "}").unwrap();
        let mut compiler = protox::Compiler::new([folder.path()]).unwrap();
        let set = compiler.open_file("m.proto").unwrap().encode_file_descriptor_set();
        let contract = Contract::restore(&set, "M", None).unwrap();
        Arc::new(ContractVersion { version: 1, registered_at: 0, contract })
    }

    #[test]
    fn fields_that_later_versions_add_are_not_followed_through_all_versions() {
        let with = |count| version((1..=count).map(|number| (number, number, number == 1)));
        let mut masks = Masks::new(&with(1), (2..=10).map(with));
        let root = masks.root(Side::Message);
        assert_eq!(*masks.always_masked(root), [1]);
        assert_eq!(masks.steps.len(), 1);
    }

    #[test]
    fn every_masked_field_is_found_through_new_names_and_numbers() {
        let mut rng = Rng::new(20_270_109);
        let mut versions = Vec::new();
        for _ in 0..12 {
            let mut names = [1, 2, 3, 4, 5, 6];
            let mut numbers = names;
            rng.shuffle(&mut names);
            rng.shuffle(&mut numbers);
            let marked = rng.below(4);
            versions.push(version((0..3).map(|at| (names[at], numbers[at], at == marked))));
        }

        for _ in 0..200 {
            rng.shuffle(&mut versions);
            let mut masks = Masks::new(&versions[0], versions[1..3].iter().cloned());
            let root = masks.root(Side::Message);
            let found = masks.always_masked(root);
            let masked = (1..=6).filter(|number| masks.step(root, *number).is_masked);
            assert_eq!(*found, Vec::from_iter(masked));
        }
    }
}
