//! Converts the values that have `#[qwerq(string)]`.

use std::fmt::Display;
use std::panic::catch_unwind;
use std::str::FromStr;
use std::sync::Once;

use crate::field::FieldError;
use crate::log::Log;

/// Converts a value with `#[qwerq(string)]` for sending.
///
/// # Errors
/// Fails if its `Display` does.
pub fn to_text<T: Display>(value: &T) -> Result<String, FieldError> {
    let mut text = String::new();
    std::fmt::write(&mut text, format_args!("{value}")).map_err(FieldError::new)?;
    Ok(text)
}

/// Parses a value with `#[qwerq(string)]`.
///
/// # Errors
/// Fails if its `FromStr` does.
pub fn from_text<T: FromStr<Err: Display>>(text: &str) -> Result<T, FieldError> {
    text.parse().map_err(FieldError::new)
}

/// Warns once if the text of `subject` does not parse. It is still sent, because its consumers may
/// be written in another language.
///
/// A program that only publishes may have left `from_str` unimplemented, and its panic hook may end
/// the process. So outside of unit tests, only chrono's types are checked.
pub fn verify_text<T: FromStr>(text: &str, subject: &str, is_test: bool, warning: &Once) {
    let name = std::any::type_name::<T>();
    let may_parse = name.starts_with("chrono::") || (is_test && cfg!(panic = "unwind"));
    if !may_parse || warning.is_completed() {
        return;
    }
    if catch_unwind(|| text.parse::<T>().is_ok()).unwrap_or(false) {
        return;
    }

    warning.call_once(|| {
        Log::new(true).warn(format_args!(
            "{subject}: `{name}` cannot parse its own text, so Rust consumers cannot decode this \
             message; replace `#[qwerq(string)]` with `#[qwerq(with = module)]`, or for a chrono \
             type, remove it and use the `chrono` feature of `qwerq`"
        ));
    });
}
