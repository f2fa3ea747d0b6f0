//! The flags of `publish` that relate a message to others: maximum delay, unique key, and fan-in.

use std::time::Duration;

use clap::Args;
use qwerq::PublishOptions;
use qwerq_proto::parts::PARTS_MAX;
use qwerq_proto::{duration, wire};

use crate::input::message_option::{parse_part_of, parse_unique_key};

#[derive(Debug, Args)]
pub(super) struct RelationArgs {
    /// Maximum total delay, however often the message is replaced
    #[arg(long, value_name = "DURATION", requires = "delay_key", value_parser = duration::parse)]
    max_delay: Option<Duration>,
    /// Skip the publish while another message holds this key; see the queue's --unique-until
    #[arg(long, value_name = "KEY", value_parser = parse_unique_key)]
    pub(super) unique_key: Option<String>,
    /// Fan-in: deliver once this many parts are acknowledged. --delay sets the deadline
    #[arg(long, value_name = "N", requires = "delay_key", value_parser = clap::value_parser!(u32).range(..=i64::from(PARTS_MAX)))]
    parts: Option<u32>,
    /// Consumer group that must finish the parts [default: the oldest group of their queue]
    #[arg(long, value_name = "GROUP", requires = "parts")]
    parts_group: Option<String>,
    /// Deliver even if parts have failed, or are missing at the deadline
    #[arg(long, requires = "parts")]
    accept_failures: bool,
    /// Make the message a dead letter unless all parts are acknowledged. This is the default
    #[arg(long, requires = "parts", conflicts_with = "accept_failures")]
    require_success: bool,
    /// Publish as parts of the fan-in message with this queue and delay key
    #[arg(long, value_name = "QUEUE/KEY", value_parser = parse_part_of)]
    part_of: Option<(String, String)>,
    /// Zero-based index of the part, incremented for each further message on stdin [default for
    /// stdin: 0]
    #[arg(long, value_name = "N", requires = "part_of")]
    part: Option<u32>,
}

impl RelationArgs {
    /// Returns whether `--part-of` is set without `--part`.
    pub(super) fn lacks_index(&self) -> bool {
        self.part_of.is_some() && self.part.is_none()
    }

    /// Names the keys that can mark a publish as a duplicate.
    pub(super) fn known_by(&self, has_idempotency_key: bool) -> &'static str {
        match (self.unique_key.is_some(), self.parts.is_some(), has_idempotency_key) {
            (true, _, false) => "the unique key",
            (true, _, true) => "the unique key or the idempotency key",
            (_, true, false) => "the set of parts",
            (_, true, true) => "the set of parts or the idempotency key",
            (false, false, false) if self.part_of.is_some() => "the part",
            (false, false, true) if self.part_of.is_some() => "the part or the idempotency key",
            (false, false, _) => "the idempotency key",
        }
    }

    /// Applies the flags to the options of the message at `index` in the input.
    pub(super) fn add_to(&self, mut options: PublishOptions, index: u64) -> PublishOptions {
        if let Some(delay) = self.max_delay {
            options = options.max_delay(delay);
        }
        if let Some(key) = &self.unique_key {
            options = options.unique_key(key);
        }

        if let Some(count) = self.parts {
            let group = self.parts_group.clone().unwrap_or_default();
            options = options.raw_parts(wire::Parts {
                count,
                group,
                require_success: self.require_success || !self.accept_failures,
                ..wire::Parts::default()
            });
        }

        match &self.part_of {
            Some((queue, key)) => {
                let index = u32::try_from(index).unwrap_or(u32::MAX);
                options.part_of(queue, key, self.part.unwrap_or(0).saturating_add(index), None)
            }
            None => options,
        }
    }
}
