//! Names of fields and messages for keys of JSON, which can be any text.

use std::collections::HashSet;

use heck::{ToSnakeCase, ToUpperCamelCase};

pub(super) use crate::descriptor::is_identifier;

/// The maximum length of a name, excluding any numeric suffix.
const LENGTH_MAX: usize = 60;

/// The name of a message for the name of a queue or a file: `OrdersCreated` for `orders.created`.
#[must_use]
pub fn message_name(words: &str) -> String {
    snake_case(words, "message").to_upper_camel_case()
}

/// Converts the ASCII words of `text` to snake case, prefixed with `noun` unless they start with a
/// letter.
pub(super) fn snake_case(text: &str, noun: &str) -> String {
    let ascii: String = text
        .chars()
        .take(LENGTH_MAX)
        .map(|c| if c.is_ascii_alphanumeric() { c } else { '_' })
        .collect();
    match ascii.to_snake_case() {
        name if name.is_empty() => noun.to_owned(),
        name if name.starts_with(|c: char| c.is_ascii_digit()) => format!("{noun}_{name}"),
        name => name,
    }
}

/// A field name for each key. They differ in more than their underscores, as proto3 demands. No
/// name is the key of another field, because a reader of JSON takes a field by its name too.
pub(super) fn fields(keys: &[&str]) -> Vec<String> {
    let all_keys: HashSet<&str> = keys.iter().copied().collect();
    let preferred_names: Vec<String> = keys.iter().map(|key| snake_case(key, "field")).collect();
    let mut order: Vec<usize> = (0..keys.len()).collect();
    // A key that is a good name keeps it.
    order.sort_by_key(|at| preferred_names[*at] != keys[*at]);
    let mut names = vec![String::new(); keys.len()];
    let mut taken = HashSet::new();
    for at in order {
        let mut tries = std::iter::once(preferred_names[at].clone())
            .chain((2..).map(|number| format!("{}_{number}", preferred_names[at])));
        let is_free = |name: &String| {
            (name == keys[at] || !all_keys.contains(name.as_str()))
                && taken.insert(name.replace('_', ""))
        };
        names[at] = tries.find(is_free).expect("the counter is endless");
    }
    names
}

/// The names of the messages of a file.
#[derive(Debug, Default)]
pub(super) struct Messages(HashSet<String>);

impl Messages {
    pub(super) fn take(&mut self, name: &str) -> bool {
        self.0.insert(name.to_ascii_lowercase())
    }

    /// A new name for the type of a field.
    pub(super) fn of_field(&mut self, parent: &str, field: &str) -> String {
        let mut preferred = field.to_upper_camel_case();
        // Map entry types end in `Entry` and could shadow this name.
        if preferred.ends_with("Entry") {
            preferred.push_str("Data");
        }
        let with_parent =
            Some(format!("{parent}{preferred}")).filter(|name| name.len() <= LENGTH_MAX);
        // Start at the current count, so that thousands of collisions take one attempt each.
        let numbered = (self.0.len()..).map(|number| format!("{preferred}{number}"));
        let mut tries = std::iter::once(preferred.clone()).chain(with_parent).chain(numbered);
        tries.find(|name| self.take(name)).expect("the counter is endless")
    }
}
