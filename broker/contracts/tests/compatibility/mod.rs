//! Compatibility between contract versions: the cases in tests/data, and one small pair of schemas
//! for every rule.

mod evolution;
mod reading;
mod rules;
mod stricter;
