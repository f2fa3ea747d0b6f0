//! The options of a `<select>`, one of which is chosen.

/// One `<option>`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) value: String,
    pub(super) text: String,
    pub(super) is_chosen: bool,
}

/// Builds options from pairs of value and label. If none matches `chosen`, browsers select the
/// first.
pub(super) fn choices(all: &[(&str, &str)], chosen: &str) -> Vec<Choice> {
    all.iter()
        .map(|(value, text)| Choice {
            value: (*value).to_owned(),
            text: (*text).to_owned(),
            is_chosen: *value == chosen,
        })
        .collect()
}
