//! Support code for enum fields that a struct stores as `i32`.

use std::collections::{BTreeMap, HashMap};
use std::fmt::{self, Debug, Formatter};

/// Returns the variant for `number`, or else the one for the contract's `default`. Only an unchecked
/// enum can have neither, and then it returns its own default, as prost does.
pub fn variant_or_default<E: TryFrom<i32> + Default>(number: i32, default: i32) -> E {
    E::try_from(number).or_else(|_| E::try_from(default)).unwrap_or_default()
}

/// Formats the numbers in a field as variants of `E`. Unknown numbers stay numbers.
pub fn debug_variants<E: TryFrom<i32> + Debug>(numbers: &dyn EnumNumbers) -> impl Debug {
    let variant: Format = |number, formatter| match E::try_from(number) {
        Ok(variant) => variant.fmt(formatter),
        Err(_) => number.fmt(formatter),
    };
    fmt::from_fn(move |formatter| numbers.format(variant, formatter))
}

/// Writes one enum number.
type Format = fn(i32, &mut Formatter<'_>) -> fmt::Result;

/// The type of a field that holds enum numbers.
pub trait EnumNumbers {
    /// Formats the field like `Debug`, but writes each number with `variant`.
    fn format(&self, variant: Format, formatter: &mut Formatter<'_>) -> fmt::Result;
}

fn formatted(number: i32, variant: Format) -> impl Debug {
    fmt::from_fn(move |formatter| variant(number, formatter))
}

impl EnumNumbers for i32 {
    fn format(&self, variant: Format, formatter: &mut Formatter<'_>) -> fmt::Result {
        variant(*self, formatter)
    }
}

impl EnumNumbers for Option<i32> {
    fn format(&self, variant: Format, formatter: &mut Formatter<'_>) -> fmt::Result {
        self.map(|number| formatted(number, variant)).fmt(formatter)
    }
}

impl EnumNumbers for Vec<i32> {
    fn format(&self, variant: Format, formatter: &mut Formatter<'_>) -> fmt::Result {
        let entries = self.iter().map(|number| formatted(*number, variant));
        formatter.debug_list().entries(entries).finish()
    }
}

impl<K: Debug, S> EnumNumbers for HashMap<K, i32, S> {
    fn format(&self, variant: Format, formatter: &mut Formatter<'_>) -> fmt::Result {
        let entries = self.iter().map(|(key, number)| (key, formatted(*number, variant)));
        formatter.debug_map().entries(entries).finish()
    }
}

impl<K: Debug> EnumNumbers for BTreeMap<K, i32> {
    fn format(&self, variant: Format, formatter: &mut Formatter<'_>) -> fmt::Result {
        let entries = self.iter().map(|(key, number)| (key, formatted(*number, variant)));
        formatter.debug_map().entries(entries).finish()
    }
}
