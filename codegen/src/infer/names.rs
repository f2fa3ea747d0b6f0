//! Names of fields and messages for keys of JSON, which can be any text.

use std::collections::HashSet;

use heck::{ToSnakeCase, ToUpperCamelCase};

/// Most characters of a name, before a number is added.
const LENGTH_MAX: usize = 60;

/// Whether a message can have this full name, such as `shop.v1.Order`.
#[must_use]
pub fn is_message_name(full_name: &str) -> bool {
    full_name.split('.').all(is_identifier)
}

/// The name of a message for the name of a queue or a file: `OrdersCreated` for `orders.created`.
#[must_use]
pub fn message_name(words: &str) -> String {
    snake_case(words, "message").to_upper_camel_case()
}

pub(super) fn is_identifier(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// The ASCII words of a text. `noun` stands first if they do not begin with a letter.
fn snake_case(text: &str, noun: &str) -> String {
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
    let wishes: Vec<String> = keys.iter().map(|key| snake_case(key, "field")).collect();
    let mut order: Vec<usize> = (0..keys.len()).collect();
    // A key that is a good name keeps it.
    order.sort_by_key(|at| wishes[*at] != keys[*at]);
    let (mut names, mut taken) = (vec![String::new(); keys.len()], HashSet::new());
    for at in order {
        let mut tries = std::iter::once(wishes[at].clone())
            .chain((2..).map(|number| format!("{}_{number}", wishes[at])));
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
        let mut wish = field.to_upper_camel_case();
        // The compiler names the entries of a map so, and such a name would hide ours.
        if wish.ends_with("Entry") {
            wish.push_str("Data");
        }
        let with_parent = Some(format!("{parent}{wish}")).filter(|name| name.len() <= LENGTH_MAX);
        // The count is tried first, so that thousands of equal wishes take one try each.
        let numbered = (self.0.len()..).map(|number| format!("{wish}{number}"));
        let mut tries = std::iter::once(wish.clone()).chain(with_parent).chain(numbered);
        tries.find(|name| self.take(name)).expect("the counter is endless")
    }
}
