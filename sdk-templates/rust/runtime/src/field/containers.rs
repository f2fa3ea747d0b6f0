//! Applies the conversion of a value to a whole field, and adds indexes and keys to an error's
//! path.
//!
//! Every function returns the first error of `convert`.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::hash::{BuildHasher, Hash};

use super::unknown::unknown_member;
use crate::field::FieldError;

/// The most bytes of a map key that an error quotes.
const KEY_BYTES_MAX: usize = 64;

type Converted<T> = Result<T, FieldError>;

/// Converts a field with exactly one value. The call gives `convert` its parameter type.
pub fn single<A, B>(value: A, convert: impl FnOnce(A) -> Converted<B>) -> Converted<B> {
    convert(value)
}

/// Converts an optional field.
pub fn optional<A, B>(
    value: Option<A>,
    convert: impl FnOnce(A) -> Converted<B>,
) -> Converted<Option<B>> {
    value.map(convert).transpose()
}

/// Converts a field that the struct requires, and fails if it is missing.
pub fn required<A, B>(value: Option<A>, convert: impl FnOnce(A) -> Converted<B>) -> Converted<B> {
    convert(value.ok_or_else(|| FieldError::new("the field is missing"))?)
}

/// Converts a oneof that the struct requires, and fails if it has no known member.
pub fn required_oneof<A, B>(
    value: Option<A>,
    name: &str,
    convert: impl FnOnce(A) -> Converted<B>,
) -> Converted<B> {
    convert(value.ok_or_else(|| unknown_member().within(name))?)
}

/// Converts a repeated field.
pub fn list<I: IntoIterator, B>(
    values: I,
    convert: impl Fn(I::Item) -> Converted<B>,
) -> Converted<Vec<B>> {
    let element =
        |(index, value)| convert(value).map_err(|error| error.within(format_args!("[{index}]")));
    values.into_iter().enumerate().map(element).collect()
}

/// Sorts the converted elements of a `HashSet`, so that equal sets have equal encodings.
#[must_use]
pub fn sorted<W: prost::Message>(mut elements: Vec<W>) -> Vec<W> {
    elements.sort_by_cached_key(W::encode_to_vec);
    elements
}

/// Converts a map for sending. The result is sorted, so equal maps have equal encodings.
pub fn map_to_wire<K, V, WireKey: Ord + Debug, WireValue>(
    entries: impl IntoIterator<Item = (K, V)>,
    convert_key: impl Fn(K) -> Converted<WireKey>,
    convert: impl Fn(V) -> Converted<WireValue>,
) -> Converted<BTreeMap<WireKey, WireValue>> {
    let mut map = BTreeMap::new();
    for (key, value) in entries {
        let key = convert_key(key)?;
        let value = in_entry(&key, convert(value))?;
        map.insert_new(key, value)?;
    }
    Ok(map)
}

/// Converts a received map.
pub fn map_from_wire<WireKey: Clone + Debug, WireValue, K, V, M: Map<K, V>>(
    entries: BTreeMap<WireKey, WireValue>,
    convert_key: impl Fn(WireKey) -> Converted<K>,
    convert: impl Fn(WireValue) -> Converted<V>,
) -> Converted<M> {
    let mut map = M::default();
    for (key, value) in entries {
        let inserted =
            convert_key(key.clone()).and_then(|own| map.insert_new(own, convert(value)?));
        in_entry(&key, inserted)?;
    }
    Ok(map)
}

/// Adds a map key to the path of an error.
pub(crate) fn in_entry<T>(key: &impl Debug, result: Converted<T>) -> Converted<T> {
    result.map_err(|error| {
        let key = format!("{key:?}");
        let shown = &key[..key.floor_char_boundary(KEY_BYTES_MAX)];
        let ellipsis = if shown.len() < key.len() { "..." } else { "" };
        error.within(format_args!("[{shown}{ellipsis}]"))
    })
}

/// The type of a map field.
pub trait Map<K, V>: Default {
    /// Inserts an entry. Fails if two keys converted to the same one, which would lose a value.
    fn insert_new(&mut self, key: K, value: V) -> Converted<()>;
}

impl<K: Ord, V> Map<K, V> for BTreeMap<K, V> {
    fn insert_new(&mut self, key: K, value: V) -> Converted<()> {
        self.insert(key, value).map_or(Ok(()), |_| Err(duplicate_key()))
    }
}

impl<K: Eq + Hash, V, S: BuildHasher + Default> Map<K, V> for HashMap<K, V, S> {
    fn insert_new(&mut self, key: K, value: V) -> Converted<()> {
        self.insert(key, value).map_or(Ok(()), |_| Err(duplicate_key()))
    }
}

fn duplicate_key() -> FieldError {
    FieldError::new("two keys convert to the same key")
}
