//! A queue's options: one field each, with the names, defaults and limits that
//! docs/reference/queue-options.md lists.

use std::collections::BTreeMap;

pub use qwerq_proto::option_value::{
    Against, Compatibility, Direction, Groups, Level, Mode, OnExpiry, OnFailure, OnFull,
    OnIncompatible, OnInvalid, OnUnmatched, RedriveScope, Rules, SchemaMode, UnknownWord,
};

use crate::encoding::codec::{DecodeError, Decoder, put_bytes};
use crate::encoding::format::{self, Field, Format};
use crate::queue::rate::Rate;

/// An option value that is stored as a number.
trait StoredValue: Sized {
    fn number(self) -> u64;
    fn from_number(value: u64) -> Result<Self, DecodeError>;
}

macro_rules! stored_values {
    ($($name:ident, $option:literal { $($variant:ident = $number:literal),* })*) => {$(
        impl StoredValue for $name {
            fn number(self) -> u64 {
                match self { $($name::$variant => $number,)* }
            }

            fn from_number(value: u64) -> Result<$name, DecodeError> {
                match value {
                    $($number => Ok($name::$variant),)*
                    _ => Err(DecodeError::Invalid { field: $option, value }),
                }
            }
        }
    )*};
}

// These numbers are part of the data format, and must never change.
stored_values! {
    Mode, "mode" { Queue = 0, Stream = 1 }
    OnFailure, "on_failure" { Dlq = 0, Drop = 1, RetryForever = 2 }
    SchemaMode, "schema_mode" { Permissive = 0, Strict = 1 }
    OnInvalid, "on_invalid" { Reject = 0, Dlq = 1 }
    Rules, "mode of the value rules" { Off = 0, Warn = 1, Enforce = 2 }
    Groups, "way to create groups" { Auto = 0, Declared = 1 }
    OnFull, "on_full" { Reject = 0, DropOldest = 1 }
    OnExpiry, "on_expiry" { Drop = 0, Dlq = 1 }
    OnUnmatched, "on_unmatched" { Drop = 0, Dlq = 1 }
    OnIncompatible, "on_incompatible" { Deliver = 0, Dlq = 1 }
    RedriveScope, "redrive_scope" { Stream = 0, Group = 1 }
    Level, "compatibility level" { None = 0, Wire = 1, WireJson = 2, Source = 3 }
    Direction, "compatibility direction" { Backward = 0, Forward = 1, Full = 2 }
    Against, "compatibility base" { Last = 0, All = 1 }
}

/// Key-value pairs that a front end stores with a queue. The core does not interpret them.
pub type Labels = BTreeMap<String, String>;

/// All options of a queue. Durations are in milliseconds, and sizes in bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueOptions {
    /// Queue or stream.
    pub mode: Mode,
    /// How long a lease lasts.
    pub visibility_timeout_ms: u64,
    /// The number of deliveries after which `on_failure` applies.
    pub max_deliveries: u32,
    /// What happens to a message that has used up its deliveries or was rejected.
    pub on_failure: OnFailure,
    /// The retry delay after the first nack, which doubles with each further one. 0 retries
    /// immediately.
    pub retry_backoff_first_ms: u64,
    /// The maximum retry delay.
    pub retry_backoff_max_ms: u64,
    /// Overrides the broker's schema mode.
    pub schema_mode: Option<SchemaMode>,
    /// What happens to a payload that violates the contract.
    pub on_invalid: OnInvalid,
    /// The compatibility rule for new contract versions.
    pub compatibility: Compatibility,
    /// The maximum number of stored messages, including delayed ones, or 0 for no limit.
    pub max_messages: u64,
    /// The maximum stored bytes of payloads and headers.
    pub max_bytes: u64,
    /// For a stream, the age at which messages are deleted, or 0 for no limit.
    pub max_age_ms: u64,
    /// What happens to a publish into a full queue.
    pub on_full: OnFull,
    /// How long an idempotency key is remembered.
    pub dedup_window_ms: u64,
    /// The maximum number of remembered idempotency keys.
    pub dedup_max_keys: u64,
    /// The default time to live of messages, or 0 for none.
    pub message_ttl_ms: u64,
    /// What happens to an expired message.
    pub on_expiry: OnExpiry,
    /// The default delay of messages, or 0 for none.
    pub delay_ms: u64,
    /// The maximum size of a message's payload and headers.
    pub max_message_bytes: u32,
    /// Groups without consumers for this long are deleted. 0 disables the expiry.
    pub group_expiry_ms: u64,
    /// The number of settled intervals above a group's floor at which its deliveries pause.
    pub max_unsettled: u64,
    /// The path of the contract field that determines a message's lane. If it is empty, the
    /// publisher chooses the lane.
    pub lane_by: String,
    /// The maximum number of stored messages per lane, including delayed ones, or 0 for no limit.
    pub lane_max_messages: u64,
    /// The maximum number of leases per group, or 0 for no limit.
    pub max_in_flight: u64,
    /// The delivery rate limit per group.
    pub rate: Option<Rate>,
    /// The maximum number of leases per lane and group, or 0 for no limit.
    pub lane_max_in_flight: u64,
    /// The delivery rate limit per lane and group.
    pub lane_rate: Option<Rate>,
    /// The number of deliveries allowed beyond a group's rate limit.
    pub burst: u32,
    /// The number of deliveries allowed beyond a lane's rate limit.
    pub lane_burst: u32,
    /// How the contract's value rules are applied. Options that an older version stored load as
    /// `Off`.
    pub rules: Rules,
    /// Whether a consumer may create its group.
    pub groups: Groups,
    /// The name of the dead letter queue. If it is empty, `<queue>.dlq` is used.
    pub dead_letter_queue: String,
    /// What happens to a new message that matches no group's filter.
    pub on_unmatched: OnUnmatched,
    /// What happens to a message that its consumer's contract version would misread.
    pub on_incompatible: OnIncompatible,
    /// Who reads the copy that a redrive for one group appends to a stream.
    pub redrive_scope: RedriveScope,
    /// How long the [record](crate::record) of a finished message is kept. 0 disables records.
    pub keep_finished_ms: u64,
    /// The maximum stored bytes of all records, or 0 for no limit.
    pub keep_finished_bytes: u64,
    /// The path of the contract field by which messages are found. If it is empty, they are found
    /// by their ordering key.
    pub find_by: String,
    /// The queue's labels.
    pub labels: Labels,
    /// The random key with which the shard signs [receipts](crate::dispatch::Receipt), or `None` if
    /// it has issued none yet. It is never sent to clients.
    pub receipt_key: Option<[u8; 16]>,
}

/// The default of `dedup_max_keys`, which users write as `auto`. Unlike other values,
/// [`crate::KeyMemory`] may raise it.
pub(crate) const DEDUP_MAX_KEYS: u64 = 1_000_000;

/// The default of `keep_finished_bytes`.
const KEEP_FINISHED_BYTES: u64 = 1 << 30;

impl Default for QueueOptions {
    fn default() -> QueueOptions {
        QueueOptions {
            mode: Mode::Queue,
            visibility_timeout_ms: 30_000,
            max_deliveries: 5,
            on_failure: OnFailure::Dlq,
            retry_backoff_first_ms: 1_000,
            retry_backoff_max_ms: 60_000,
            schema_mode: None,
            on_invalid: OnInvalid::Reject,
            compatibility: Compatibility {
                level: Level::WireJson,
                direction: Direction::Full,
                against: Against::Last,
            },
            max_messages: 1_000_000,
            max_bytes: 1 << 30,
            max_age_ms: 0,
            on_full: OnFull::Reject,
            dedup_window_ms: 5 * 60_000,
            dedup_max_keys: DEDUP_MAX_KEYS,
            message_ttl_ms: 0,
            on_expiry: OnExpiry::Drop,
            delay_ms: 0,
            max_message_bytes: 1 << 20,
            group_expiry_ms: 0,
            max_unsettled: 1_000_000,
            lane_by: String::new(),
            lane_max_messages: 0,
            max_in_flight: 0,
            rate: None,
            lane_max_in_flight: 0,
            lane_rate: None,
            burst: 0,
            lane_burst: 0,
            rules: Rules::Warn,
            groups: Groups::Auto,
            dead_letter_queue: String::new(),
            on_unmatched: OnUnmatched::Drop,
            on_incompatible: OnIncompatible::Deliver,
            redrive_scope: RedriveScope::Stream,
            keep_finished_ms: 0,
            keep_finished_bytes: KEEP_FINISHED_BYTES,
            find_by: String::new(),
            labels: Labels::new(),
            receipt_key: None,
        }
    }
}

impl QueueOptions {
    /// Returns the options of a dead letter queue: nothing expires, is dead-lettered again, or is
    /// refused. Its limits only trigger a metric.
    #[must_use]
    pub fn for_dead_letters() -> QueueOptions {
        QueueOptions {
            on_failure: OnFailure::RetryForever,
            rules: Rules::Off,
            ..QueueOptions::default()
        }
    }

    /// Returns the oldest format that can store these options.
    #[must_use]
    pub fn format(&self) -> Format {
        format::needed(&self.fields())
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let mode_at = out.len() + 1;
        format::put_fields(out, &self.fields());
        // `warn` must not need a new format, so it is stored as a redundant second byte in the
        // mode's varint. See docs/adr/contracts/0052.
        if self.rules == Rules::Warn {
            out[mode_at] |= 0x80;
            out.insert(mode_at + 1, 0);
        }

        out.extend_from_slice(self.lane_by.as_bytes());
        if self.format() >= Format::RECEIPTS {
            put_bytes(out, self.dead_letter_queue.as_bytes());
            out.extend(self.receipt_key.iter().flatten());
            self.labels
                .iter()
                .flat_map(|(name, value)| [name, value])
                .for_each(|text| put_bytes(out, text.as_bytes()));
        }

        if self.format() >= Format::V0_1_1 {
            put_bytes(out, self.find_by.as_bytes());
        }
    }

    /// Returns the numeric fields in stored order. The last is the length of `lane_by`, whose text
    /// follows. Add a new field just before it, with the format that introduces it.
    fn fields(&self) -> Vec<Field> {
        let schema_mode = self.schema_mode.map_or(0, |mode| 1 + mode.number());
        let first = [
            self.mode.number(),
            self.visibility_timeout_ms,
            u64::from(self.max_deliveries),
            self.on_failure.number(),
            self.retry_backoff_first_ms,
            self.retry_backoff_max_ms,
            schema_mode,
            self.on_invalid.number(),
            self.compatibility.level.number(),
            self.compatibility.direction.number(),
            self.compatibility.against.number(),
            self.max_messages,
            self.max_bytes,
            self.max_age_ms,
            self.on_full.number(),
            self.dedup_window_ms,
            self.dedup_max_keys,
            self.message_ttl_ms,
            self.on_expiry.number(),
            self.delay_ms,
            u64::from(self.max_message_bytes),
            self.group_expiry_ms,
            self.max_unsettled,
        ];
        let counts = [self.lane_max_messages, self.max_in_flight, self.lane_max_in_flight];
        let of_flow = |value| Field::since(Format::FLOW_CONTROL, value);
        let mut flow = counts.map(of_flow).to_vec();
        for rate in [self.rate, self.lane_rate] {
            flow.extend(Rate::numbers(rate).map(|number| Field::since(Rate::format(rate), number)));
        }
        let rules = Field::since(
            Format::VALUES,
            if self.rules == Rules::Enforce { self.rules.number() } else { 0 },
        );
        let groups = Field::since(Format::GROUPS, self.groups.number());

        // The values that these fields count are stored after the text of `lane_by`.
        let counts = [
            u64::from(!self.dead_letter_queue.is_empty()),
            u64::from(self.receipt_key.is_some()),
            self.labels.len() as u64,
        ];
        let later = [rules, groups]
            .into_iter()
            .chain(counts.map(|count| Field::since(Format::RECEIPTS, count)));
        let later = later.chain([Field::since(Format::V0_1_1, self.on_unmatched.number())]);
        let keep_bytes =
            Field::since(Format::V0_1_1, self.keep_finished_bytes).unless(KEEP_FINISHED_BYTES);
        let later = later.chain([Field::since(Format::V0_1_1, self.keep_finished_ms), keep_bytes]);
        let later = later.chain(
            [self.burst, self.lane_burst].map(|burst| Field::since(Format::V0_1_1, burst.into())),
        );

        // The text of `find_by` is stored last.
        let later =
            later.chain([Field::since(Format::V0_1_1, u64::from(!self.find_by.is_empty()))]);
        let later = later.chain([
            Field::since(Format::V0_1_4, self.redrive_scope.number()),
            Field::since(Format::V0_1_4, self.on_incompatible.number()),
        ]);
        first
            .into_iter()
            .map(Field::first)
            .chain(flow)
            .chain(later)
            .chain([of_flow(self.lane_by.len() as u64)])
            .collect()
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<QueueOptions, DecodeError> {
        // An option of a later format is read only if the value has that format.
        let format = format::format(from, "queue options version")?;
        let mode_at = from.at();
        let first = QueueOptions {
            mode: Mode::from_number(from.varint()?)?,
            rules: if from.at() - mode_at > 1 { Rules::Warn } else { Rules::Off },
            visibility_timeout_ms: from.varint()?,
            max_deliveries: from.u32("max_deliveries")?,
            on_failure: OnFailure::from_number(from.varint()?)?,
            retry_backoff_first_ms: from.varint()?,
            retry_backoff_max_ms: from.varint()?,
            schema_mode: match from.varint()? {
                0 => None,
                mode => Some(SchemaMode::from_number(mode - 1)?),
            },
            on_invalid: OnInvalid::from_number(from.varint()?)?,
            compatibility: Compatibility {
                level: Level::from_number(from.varint()?)?,
                direction: Direction::from_number(from.varint()?)?,
                against: Against::from_number(from.varint()?)?,
            },
            max_messages: from.varint()?,
            max_bytes: from.varint()?,
            max_age_ms: from.varint()?,
            on_full: OnFull::from_number(from.varint()?)?,
            dedup_window_ms: from.varint()?,
            dedup_max_keys: from.varint()?,
            message_ttl_ms: from.varint()?,
            on_expiry: OnExpiry::from_number(from.varint()?)?,
            delay_ms: from.varint()?,
            max_message_bytes: from.u32("max_message_bytes")?,
            group_expiry_ms: from.varint()?,
            max_unsettled: from.varint()?,
            ..QueueOptions::default()
        };
        if format < Format::FLOW_CONTROL {
            return Ok(first);
        }

        let second = QueueOptions {
            lane_max_messages: from.varint()?,
            max_in_flight: from.varint()?,
            lane_max_in_flight: from.varint()?,
            rate: Rate::decode(from)?,
            lane_rate: Rate::decode(from)?,
            rules: match if format < Format::VALUES { 0 } else { from.varint()? } {
                0 => first.rules,
                rules => Rules::from_number(rules)?,
            },
            groups: if format < Format::GROUPS {
                Groups::Auto
            } else {
                Groups::from_number(from.varint()?)?
            },
            ..first
        };
        if format < Format::RECEIPTS {
            return Ok(QueueOptions { lane_by: from.text()?.to_owned(), ..second });
        }

        let _names_a_queue = from.varint()?;
        let has_key = from.varint()? != 0;
        let labels = from.count("labels")?;
        let mut third = QueueOptions {
            on_unmatched: if format < Format::V0_1_1 {
                OnUnmatched::Drop
            } else {
                OnUnmatched::from_number(from.varint()?)?
            },
            keep_finished_ms: if format < Format::V0_1_1 { 0 } else { from.varint()? },
            keep_finished_bytes: if format < Format::V0_1_1 {
                KEEP_FINISHED_BYTES
            } else {
                from.varint()?
            },
            burst: if format < Format::V0_1_1 { 0 } else { from.u32("burst")? },
            lane_burst: if format < Format::V0_1_1 { 0 } else { from.u32("lane_burst")? },
            ..second
        };
        let _has_find_by = if format < Format::V0_1_1 { 0 } else { from.varint()? };
        if format >= Format::V0_1_4 {
            third.redrive_scope = RedriveScope::from_number(from.varint()?)?;
            third.on_incompatible = OnIncompatible::from_number(from.varint()?)?;
        }
        Ok(QueueOptions {
            lane_by: from.text()?.to_owned(),
            dead_letter_queue: from.text()?.to_owned(),
            receipt_key: has_key.then(|| from.array()).transpose()?,
            labels: (0..labels)
                .map(|_| Ok((from.text()?.to_owned(), from.text()?.to_owned())))
                .collect::<Result<_, DecodeError>>()?,
            find_by: if format < Format::V0_1_1 { String::new() } else { from.text()?.to_owned() },
            ..third
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_round_trip() {
        let options = QueueOptions {
            schema_mode: Some(SchemaMode::Strict),
            mode: Mode::Stream,
            ..QueueOptions::default()
        };
        let mut bytes = Vec::new();
        options.encode(&mut bytes);
        assert_eq!(
            (options.format(), bytes[0]),
            (Format::FIRST, 1),
            "commit a5a4c78 knows all of them"
        );
        let mut from = Decoder::new(&bytes);
        assert_eq!(QueueOptions::decode(&mut from).unwrap(), options);
        from.finish().unwrap();
    }

    #[test]
    fn flow_control_options_need_format_4_and_round_trip() {
        let plain = QueueOptions::default;
        let rate = Some(Rate { count: 3, span_ms: 10_000 });
        for options in [
            QueueOptions { lane_by: "customer.id".to_owned(), ..plain() },
            QueueOptions { lane_max_messages: 1, ..plain() },
            QueueOptions { max_in_flight: 2, ..plain() },
            QueueOptions { lane_max_in_flight: 3, ..plain() },
            QueueOptions { rate, ..plain() },
            QueueOptions { lane_rate: rate, ..plain() },
        ] {
            let mut bytes = Vec::new();
            options.encode(&mut bytes);
            assert_eq!(options.format(), Format::FLOW_CONTROL);
            let mut from = Decoder::new(&bytes);
            assert_eq!(QueueOptions::decode(&mut from).unwrap(), options);
            from.finish().unwrap();
        }
    }

    #[test]
    fn only_enforced_rules_need_a_new_format() {
        for (rules, lane_by, begins) in [
            (Rules::Off, "", [1, 1, 0xb0]),
            (Rules::Warn, "", [1, 0x81, 0]),
            (Rules::Warn, "customer", [4, 0x81, 0]),
            (Rules::Enforce, "", [5, 1, 0xb0]),
            (Rules::Enforce, "customer", [5, 1, 0xb0]),
        ] {
            let options = QueueOptions {
                mode: Mode::Stream,
                rules,
                lane_by: lane_by.to_owned(),
                ..QueueOptions::default()
            };
            let mut bytes = vec![0xff];
            options.encode(&mut bytes);
            assert_eq!(bytes[1..4], begins, "{rules}");
            let mut from = Decoder::new(&bytes[1..]);
            assert_eq!(QueueOptions::decode(&mut from).unwrap(), options);
            from.finish().unwrap();
        }
    }

    #[test]
    fn declared_groups_need_format_6_and_round_trip_with_other_options() {
        for (rules, lane_by) in
            [(Rules::Off, ""), (Rules::Warn, "customer"), (Rules::Enforce, "customer")]
        {
            let options = QueueOptions {
                groups: Groups::Declared,
                rules,
                lane_by: lane_by.to_owned(),
                ..QueueOptions::default()
            };
            let mut bytes = Vec::new();
            options.encode(&mut bytes);
            assert_eq!((options.format(), bytes[0]), (Format::GROUPS, 6));
            let mut from = Decoder::new(&bytes);
            assert_eq!(QueueOptions::decode(&mut from).unwrap(), options);
            from.finish().unwrap();
        }
    }

    #[test]
    fn dead_letter_queue_labels_and_receipt_key_need_format_8_and_round_trip() {
        let plain = || QueueOptions { lane_by: "customer".to_owned(), ..QueueOptions::default() };
        let labels = Labels::from([
            ("team".to_owned(), "shop".to_owned()),
            ("empty".to_owned(), String::new()),
        ]);
        for options in [
            QueueOptions { dead_letter_queue: "failed".to_owned(), ..plain() },
            QueueOptions { labels: labels.clone(), ..plain() },
            QueueOptions { receipt_key: Some([7; 16]), ..plain() },
            QueueOptions {
                dead_letter_queue: "failed".to_owned(),
                labels,
                receipt_key: Some([0; 16]),
                ..QueueOptions::default()
            },
        ] {
            let mut bytes = Vec::new();
            options.encode(&mut bytes);
            assert_eq!((options.format(), bytes[0]), (Format::RECEIPTS, 8));
            let mut from = Decoder::new(&bytes);
            assert_eq!(QueueOptions::decode(&mut from).unwrap(), options);
            from.finish().unwrap();
        }
    }

    #[test]
    fn the_options_of_0_1_4_need_format_12_and_round_trip() {
        let plain = || QueueOptions { find_by: "id".to_owned(), ..QueueOptions::default() };
        for options in [
            QueueOptions { redrive_scope: RedriveScope::Group, ..plain() },
            QueueOptions { on_incompatible: OnIncompatible::Dlq, ..plain() },
            QueueOptions { rate: Some(Rate { count: 1, span_ms: 60_001 }), ..plain() },
            QueueOptions { lane_rate: Some(Rate { count: 59, span_ms: 3_600_000 }), ..plain() },
        ] {
            let mut bytes = Vec::new();
            options.encode(&mut bytes);
            assert_eq!((options.format(), bytes[0]), (Format::V0_1_4, 12));
            assert_eq!(QueueOptions::decode(&mut Decoder::new(&bytes)).unwrap(), options);
        }
    }

    #[test]
    fn on_unmatched_dlq_needs_format_9_and_round_trips() {
        let lane_by = "customer".to_owned();
        let dead_letter_queue = "failed".to_owned();
        let options = QueueOptions {
            on_unmatched: OnUnmatched::Dlq,
            lane_by,
            dead_letter_queue,
            ..QueueOptions::default()
        };
        let mut bytes = Vec::new();
        options.encode(&mut bytes);
        assert_eq!((options.format(), bytes[0]), (Format::V0_1_1, 9));
        let mut from = Decoder::new(&bytes);
        assert_eq!(QueueOptions::decode(&mut from).unwrap(), options);
        from.finish().unwrap();
    }
}
