//! The fields of the option forms, grouped by purpose and labelled with their keys in qwerq.toml.

use qwerq_cli_support::input::queue_option::{flags, shown};
use qwerq_cli_support::input::setting::Setting;
use qwerq_proto::queue_option::QueueOption;
use qwerq_proto::wire;

/// The heading of each section, and the keys of its options.
const SECTIONS: [(&str, &[&str]); 8] = [
    (
        "Retries and dead letters",
        &[
            "visibility_timeout",
            "max_deliveries",
            "retry_backoff",
            "on_failure",
            "dead_letter_queue",
        ],
    ),
    (
        "Size and retention",
        &["max_messages", "max_bytes", "max_age", "on_full", "max_message_bytes"],
    ),
    (
        "Delay, expiry and duplicates",
        &["delay", "message_ttl", "on_expiry", "dedup_window", "dedup_max_keys", "unique_until"],
    ),
    ("Contract", &["schema_mode", "on_invalid", "rules", "compatibility", "on_incompatible"]),
    ("Consumer groups", &["groups", "group_expiry", "on_unmatched", "max_unsettled"]),
    ("Rate limits", &["max_in_flight", "rate", "burst"]),
    ("Lanes", &["lane_by", "lane_max_messages", "lane_max_in_flight", "lane_rate", "lane_burst"]),
    ("Records and search", &["keep_finished", "keep_finished_bytes", "find_by"]),
];

/// A section of `option_fields.html`.
pub(super) struct OptionSection {
    pub(super) heading: &'static str,
    pub(super) options: Vec<OptionView>,
}

/// The view model of one option.
pub(super) struct OptionView {
    /// Its name on the wire.
    pub(super) name: &'static str,
    /// Its flag on the command line.
    pub(super) flag: &'static str,
    /// Its key in qwerq.toml.
    pub(super) key: String,
    /// Its value in human-readable form, such as `30s`.
    pub(super) value: String,
    /// Whether it differs from the value that it would have otherwise.
    pub(super) is_changed: bool,
    /// How `form_value.rs` parses it: `option` or `group-option`.
    pub(super) kind: &'static str,
    /// The allowed values. Empty for a free-form input.
    pub(super) choices: Vec<&'static str>,
    pub(super) about: String,
}

/// Returns whether a form offers the option with this name on the wire.
pub(super) fn applies(option: &str, is_stream: bool, is_dlq: bool) -> bool {
    match option {
        // The mode is fixed when a queue is created.
        "mode" => false,
        "max_age_ms" => is_stream,
        "unique_until" => !is_stream && !is_dlq,
        // A dead letter queue retries without limit and keeps its messages.
        "on_failure" | "dead_letter_queue" | "message_ttl_ms" | "delay_ms" | "find_by" => !is_dlq,
        _ if option.starts_with("lane_") || option.starts_with("keep_finished") => {
            !is_stream && !is_dlq
        }
        _ => true,
    }
}

/// Groups options by purpose. Sections without options are left out.
pub(super) fn sections(mut options: Vec<OptionView>) -> Vec<OptionSection> {
    let mut sections = Vec::new();
    for (heading, keys) in SECTIONS {
        let mut section = OptionSection { heading, options: Vec::new() };
        for key in keys {
            section.options.extend(options.extract_if(.., |option| option.key == *key));
        }
        sections.push(section);
    }
    sections.push(OptionSection { heading: "Other", options });
    sections.retain(|section| !section.options.is_empty());
    sections
}

/// Returns every option that is set, with its description.
pub(super) fn views(options: &wire::QueueOptions) -> Vec<OptionView> {
    let view = |(key, value): (String, String)| {
        let option = flags().find(|option| option.key() == key)?;
        Some(OptionView {
            name: option.name,
            flag: Setting::flag(option),
            key,
            value,
            is_changed: false,
            kind: "option",
            choices: option.kind.words().collect(),
            about: option.sentence_naming(QueueOption::key),
        })
    };
    shown(options).into_iter().filter_map(view).collect()
}

#[cfg(test)]
mod tests {
    use qwerq_core::wire_options::options_on_wire;

    use super::*;

    #[test]
    fn every_protocol_option_is_shown() {
        let defaults = options_on_wire(
            &qwerq_core::QueueOptions::for_new_queues(),
            qwerq_core::options::SchemaMode::Permissive,
        );
        let options = sections(views(&defaults)).into_iter().flat_map(|section| section.options);
        let shown: Vec<_> = options.map(|option| option.name).collect();
        let debug = format!("{defaults:?}");
        for name in &shown {
            assert!(debug.contains(&format!("{name}: Some(")), "{name} in {debug}");
        }
        // Both ends of the backoff share one field.
        assert_eq!(debug.matches(": Some(").count(), shown.len() + 1);
    }
}
