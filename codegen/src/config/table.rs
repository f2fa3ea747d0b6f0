//! Extracts values from one `qwerq.toml` table, recording type errors and unknown keys.
//!
//! `queue.rs` chooses the keys and interprets their values.

use std::ops::Range;

use qwerq_proto::excerpt;
use qwerq_proto::queue_option::QueueOption;
use similar::get_close_matches;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::keys::Section;

/// The minimum similarity, from 0 to 1, for suggesting a key.
const SIMILARITY_MIN: f32 = 0.7;

/// An error at a byte offset in the file.
#[derive(Debug)]
pub(super) struct ConfigError {
    pub(super) at: usize,
    pub(super) what: String,
    pub(super) help: String,
}

pub(super) type Value<'i> = Spanned<DeValue<'i>>;

/// A table, without the keys that were taken.
pub(super) struct Table<'i, 'm> {
    section: Section,
    /// Where its header is.
    pub(super) span: Range<usize>,
    left: DeTable<'i>,
    pub(super) mistakes: &'m mut Vec<ConfigError>,
}

/// Reads each table of a list such as `[[queue]]`. `read` returns `None` if it has noted a mistake.
pub(super) fn each<'i, T>(
    list: Option<Value<'i>>,
    section: Section,
    mistakes: &mut Vec<ConfigError>,
    mut read: impl FnMut(&mut Table<'i, '_>) -> Option<T>,
) -> Vec<T> {
    let Some(list) = list else { return Vec::new() };
    let no_table = |at: usize| ConfigError {
        at,
        what: format!("this must be a list of {} tables", section.header()),
        help: format!(
            "start each table with the line `{}`, including the double brackets",
            section.header()
        ),
    };
    let at = list.span().start;
    let DeValue::Array(list) = list.into_inner() else {
        mistakes.push(no_table(at));
        return Vec::new();
    };

    let mut found = Vec::new();
    for item in list {
        let span = item.span();
        let DeValue::Table(left) = item.into_inner() else {
            mistakes.push(no_table(span.start));
            continue;
        };
        let mut table = Table { section, span, left, mistakes };
        found.extend(read(&mut table));
        table.reject_unknown_keys();
    }
    found
}

impl<'i> Table<'i, '_> {
    pub(super) fn note(&mut self, at: usize, what: impl Into<String>, help: impl Into<String>) {
        self.mistakes.push(ConfigError { at, what: what.into(), help: help.into() });
    }

    /// Reports a missing key. Call this after taking all keys: a leftover key is probably a typo
    /// and is reported instead.
    pub(super) fn missing(&mut self, what: &str, help: &str) {
        if self.left.is_empty() {
            self.note(self.span.start, format!("missing field {what}"), help);
        }
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.left.contains_key(key)
    }

    pub(super) fn take(&mut self, key: &str) -> Option<Value<'i>> {
        self.left.remove(key)
    }

    /// A value that must be text.
    pub(super) fn text(&mut self, key: &str) -> Option<Spanned<String>> {
        let value = self.take(key)?;
        self.text_of(key, &value)
    }

    pub(super) fn text_of(&mut self, key: &str, value: &Value<'_>) -> Option<Spanned<String>> {
        let text = value.get_ref().as_str().map(|text| Spanned::new(value.span(), text.to_owned()));
        if text.is_none() {
            self.wrong_type(key, value, "text", "put the value in double quotes");
        }
        text
    }

    /// Text or a whole number, as the flag of the same name would get it.
    pub(super) fn flag_value(&mut self, key: &str) -> Option<Spanned<String>> {
        let value = self.take(key)?;
        let text = match value.get_ref() {
            DeValue::String(text) => Some(text.to_string()),
            DeValue::Integer(number) => i128::from_str_radix(number.as_str(), number.radix())
                .ok()
                .map(|number| number.to_string()),
            DeValue::Array(_) if key == "groups" => {
                self.note(
                    value.span().start,
                    "`groups` is an option, not a list",
                    "begin each group with the line `[[queue.group]]`",
                );
                return None;
            }
            _ => None,
        };
        if text.is_none() {
            self.wrong_type(
                key,
                &value,
                "text or a whole number",
                "use the same format as the command-line flag, such as 10 or \"30s\"",
            );
        }
        text.map(|text| Spanned::new(value.span(), text))
    }

    /// Takes the queue options, in the order of the option table.
    pub(super) fn options(&mut self) -> Vec<(&'static QueueOption, Spanned<String>)> {
        self.section
            .options()
            .filter_map(|(key, option)| Some((option, self.flag_value(&key)?)))
            .collect()
    }

    pub(super) fn wrong_type(&mut self, key: &str, value: &Value<'_>, expected: &str, help: &str) {
        self.note(
            value.span().start,
            format!("`{}` takes {expected}, not this {}", excerpt(key), value.get_ref().type_str()),
            help,
        );
    }

    fn reject_unknown_keys(mut self) {
        for (key, _) in std::mem::take(&mut self.left) {
            let what =
                format!("unknown field `{}` in {}", excerpt(key.get_ref()), self.section.header());
            self.note(key.span().start, what, advice(self.section, key.get_ref()));
        }
    }
}

/// Returns a hint for an unknown key.
fn advice(section: Section, key: &str) -> String {
    if let Some(meant) = section.key_for(key) {
        let note = match meant.as_str() {
            "max_deliveries" => " It includes the first attempt",
            "max_in_flight" => " It limits all consumers of a group together",
            "max_age" => " It applies to streams; a queue has `message_ttl`",
            _ => "",
        };
        return format!("did you mean `{meant}`?{note}");
    }
    match Section::ALL.into_iter().find(|other| other.names().iter().any(|name| name == key)) {
        Some(Section::Group) if key == "from" => {
            return "put it at the top of the file to set the .proto folder, or below a \
                [[queue.group]] to set the start position of a group"
                .to_owned();
        }
        Some(Section::Queue) => {
            return format!(
                "it is a key of [[queue]]; move it above the first {}",
                section.header()
            );
        }
        Some(other) => {
            return format!("it is a key of {}; move it below that header", other.header());
        }
        None if ["include", "exclude", "owner"].contains(&key) => {
            return "move it to the top of the file, above the first table".to_owned();
        }
        None => {}
    }

    if let Some(help) = queue_key_advice(key) {
        return help;
    }

    let names = section.names();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    match get_close_matches(
        excerpt(key).to_string().to_lowercase().as_str(),
        &names,
        1,
        SIMILARITY_MIN,
    )
    .first()
    {
        Some(meant) => format!("did you mean `{meant}`?"),
        None => format!("use one of {}", names.join(", ")),
    }
}

/// Returns a hint if a key in another table seems to be meant for a `[[queue]]`.
pub(super) fn queue_key_advice(key: &str) -> Option<String> {
    let meant = Section::Queue.key_for(key)?;
    let is_option = Section::Queue.options().any(|(name, _)| name == meant);
    is_option.then(|| format!("set `{meant}` directly below a [[queue]] header"))
}
