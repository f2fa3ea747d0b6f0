//! The stored form of a queue's options: a format byte, and then the fields of [`layout`] that this
//! format has.

use std::mem;

use super::options::{
    Against, DedupWindow, Direction, Groups, Level, Mode, OnExpiry, OnFailure, OnFull,
    OnIncompatible, OnInvalid, OnUnmatched, QueueOptions, RedriveScope, Rules, SchemaMode,
    UniqueUntil,
};
use super::rate::Rate;
use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::encoding::fields::{Codec, Field};
use crate::encoding::format::{self, Format};

/// Passes each field to `codec`, in stored order and with the format that introduced it. Encoding
/// and decoding both follow from this list.
///
/// A new field needs a new format. Released lines must not move or change.
fn layout(options: &mut QueueOptions, codec: &mut Codec<'_, '_>) -> Result<(), DecodeError> {
    let mut mode = MarkedMode { mode: options.mode, warns: options.rules == Rules::Warn };
    let mut rules = if mode.warns { Rules::Off } else { options.rules };
    let mut dedup_window_ms = options.dedup_window.min_ms();
    let mut keeps_old_keys = options.dedup_window == DedupWindow::Auto;
    let mut has_dead_letter_queue = !options.dead_letter_queue.is_empty();
    let mut has_receipt_key = options.receipt_key.is_some();
    let mut has_find_by = !options.find_by.is_empty();
    let mut labels = Vec::from_iter(mem::take(&mut options.labels));
    let mut label_count = labels.len();

    codec.field(Format::FIRST, &mut mode)?;
    codec.field(Format::FIRST, &mut options.visibility_timeout_ms)?;
    codec.field(Format::FIRST, &mut options.max_deliveries)?;
    codec.field(Format::FIRST, &mut options.on_failure)?;
    codec.field(Format::FIRST, &mut options.retry_backoff_first_ms)?;
    codec.field(Format::FIRST, &mut options.retry_backoff_max_ms)?;
    codec.field(Format::FIRST, &mut options.schema_mode)?;
    codec.field(Format::FIRST, &mut options.on_invalid)?;
    codec.field(Format::FIRST, &mut options.compatibility.level)?;
    codec.field(Format::FIRST, &mut options.compatibility.direction)?;
    codec.field(Format::FIRST, &mut options.compatibility.against)?;
    codec.field(Format::FIRST, &mut options.max_messages)?;
    codec.field(Format::FIRST, &mut options.max_bytes)?;
    codec.field(Format::AUTO_SIZE, &mut options.has_auto_size)?;
    codec.field(Format::FIRST, &mut options.max_age_ms)?;
    codec.field(Format::FIRST, &mut options.on_full)?;
    codec.field(Format::FIRST, &mut dedup_window_ms)?;
    codec.field(Format::FIRST, &mut options.dedup_max_keys)?;
    codec.field(Format::FIRST, &mut options.message_ttl_ms)?;
    codec.field(Format::FIRST, &mut options.on_expiry)?;
    codec.field(Format::FIRST, &mut options.delay_ms)?;
    codec.field(Format::FIRST, &mut options.max_message_bytes)?;
    codec.field(Format::FIRST, &mut options.group_expiry_ms)?;
    codec.field(Format::FIRST, &mut options.max_unsettled)?;
    codec.field(Format::FLOW_CONTROL, &mut options.lane_max_messages)?;
    codec.field(Format::FLOW_CONTROL, &mut options.max_in_flight)?;
    codec.field(Format::FLOW_CONTROL, &mut options.lane_max_in_flight)?;
    codec.field(Format::FLOW_CONTROL, &mut options.rate)?;
    codec.field(Format::FLOW_CONTROL, &mut options.lane_rate)?;
    codec.field(Format::VALUES, &mut rules)?;
    codec.field(Format::GROUPS, &mut options.groups)?;
    codec.field(Format::RECEIPTS, &mut has_dead_letter_queue)?;
    codec.field(Format::RECEIPTS, &mut has_receipt_key)?;
    codec.field(Format::RECEIPTS, &mut label_count)?;
    codec.field(Format::RECORDS, &mut options.on_unmatched)?;
    codec.field(Format::RECORDS, &mut options.keep_finished_ms)?;
    codec.field(Format::RECORDS, &mut options.keep_finished_bytes)?;
    codec.field(Format::RECORDS, &mut options.burst)?;
    codec.field(Format::RECORDS, &mut options.lane_burst)?;
    codec.field(Format::RECORDS, &mut has_find_by)?;
    codec.field(Format::MISREADS, &mut options.redrive_scope)?;
    codec.field(Format::MISREADS, &mut options.on_incompatible)?;
    codec.field(Format::FLOW_CONTROL, &mut options.lane_by)?;
    codec.field(Format::RECEIPTS, &mut options.dead_letter_queue)?;
    codec.optional(Format::RECEIPTS, &mut options.receipt_key, has_receipt_key)?;
    codec.list(Format::RECEIPTS, &mut labels, label_count)?;
    codec.field(Format::RECORDS, &mut options.find_by)?;
    codec.field(Format::COPIES, &mut options.origin)?;
    codec.field(Format::COPIES, &mut options.is_copied)?;
    codec.field(Format::UNIQUE_KEYS, &mut options.unique_until)?;
    codec.field(Format::DEFINITIONS, &mut options.is_placeholder)?;
    codec.field(Format::OLD_KEYS, &mut keeps_old_keys)?;

    options.mode = mode.mode;
    options.rules = if rules == Rules::Off && mode.warns { Rules::Warn } else { rules };
    options.dedup_window =
        if keeps_old_keys { DedupWindow::Auto } else { DedupWindow::Fixed(dedup_window_ms) };
    options.labels = labels.into_iter().collect();
    Ok(())
}

impl QueueOptions {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        // Only options that a cluster refuses before its gate need the newest format.
        let needs_newest =
            self.has_auto_size || self.is_placeholder || self.dedup_window == DedupWindow::Auto;
        let format = if needs_newest { Format::NEWEST } else { Format::PREVIOUS };
        out.push(format.0);
        layout(&mut self.clone(), &mut Codec::Write(format, out)).expect("only reading fails");
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<QueueOptions, DecodeError> {
        let format = format::format(from, "queue options version")?;
        let mut options = QueueOptions::frozen();
        layout(&mut options, &mut Codec::Read(format, from))?;
        Ok(options)
    }
}

/// An option value that is stored as a number.
trait Numbered: Sized {
    fn number(self) -> u64;
    fn from_number(value: u64) -> Result<Self, DecodeError>;
}

macro_rules! stored_values {
    ($($name:ident, $option:literal { $($variant:ident = $number:literal),* })*) => {$(
        impl Numbered for $name {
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

        impl Field for $name {
            fn write(&self, out: &mut Vec<u8>) {
                put_varint(out, self.number());
            }

            fn read(from: &mut Decoder<'_>) -> Result<$name, DecodeError> {
                $name::from_number(from.varint()?)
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
    OnFull, "on_full" { Reject = 0, DropOldest = 1, DropSettled = 2 }
    OnExpiry, "on_expiry" { Drop = 0, Dlq = 1 }
    OnUnmatched, "on_unmatched" { Drop = 0, Dlq = 1 }
    OnIncompatible, "on_incompatible" { Deliver = 0, Dlq = 1 }
    UniqueUntil, "unique_until" { Started = 0, Finished = 1 }
    RedriveScope, "redrive_scope" { Stream = 0, Group = 1 }
    Level, "compatibility level" { None = 0, Wire = 1, WireJson = 2, Source = 3 }
    Direction, "compatibility direction" { Backward = 0, Forward = 1, Full = 2 }
    Against, "compatibility base" { Last = 0, All = 1 }
}

/// The queue's mode, and whether `rules` is `warn`. That value is stored as a redundant second
/// byte in the mode's varint.
struct MarkedMode {
    mode: Mode,
    warns: bool,
}

impl Field for MarkedMode {
    fn write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        self.mode.write(out);
        if self.warns {
            out[start] |= 0x80;
            out.push(0);
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let start = from.at();
        let mode = Mode::read(from)?;
        Ok(MarkedMode { mode, warns: from.at() - start > 1 })
    }
}

impl Field for Option<SchemaMode> {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            None => put_varint(out, 0),
            Some(mode) => put_varint(out, mode.number() + 1),
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        match from.varint()? {
            0 => Ok(None),
            number => SchemaMode::from_number(number - 1).map(Some),
        }
    }
}

impl Field for Option<Rate> {
    fn write(&self, out: &mut Vec<u8>) {
        for number in Rate::numbers(*self) {
            put_varint(out, number);
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Rate::decode(from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Labels;

    #[test]
    fn options_round_trip() {
        for rules in [Rules::Off, Rules::Warn, Rules::Enforce] {
            let full = QueueOptions {
                mode: Mode::Stream,
                schema_mode: Some(SchemaMode::Strict),
                rules,
                lane_by: "customer.id".to_owned(),
                lane_max_messages: 1,
                max_in_flight: 2,
                lane_max_in_flight: 3,
                rate: Some(Rate { count: 3, span_ms: 10_000 }),
                lane_rate: Some(Rate { count: 59, span_ms: 3_600_000 }),
                groups: Groups::Declared,
                dead_letter_queue: "failed".to_owned(),
                labels: Labels::from([
                    ("team".to_owned(), "shop".to_owned()),
                    ("empty".to_owned(), String::new()),
                ]),
                receipt_key: Some([0; 16]),
                on_unmatched: OnUnmatched::Dlq,
                keep_finished_bytes: 0,
                find_by: "id".to_owned(),
                redrive_scope: RedriveScope::Group,
                on_incompatible: OnIncompatible::Dlq,
                ..QueueOptions::frozen()
            };
            let copy = QueueOptions { origin: "orders".to_owned(), ..full.clone() };
            let origin = QueueOptions { is_copied: true, ..full.clone() };
            let unique = QueueOptions { unique_until: UniqueUntil::Finished, ..full.clone() };
            let settled =
                QueueOptions { on_full: OnFull::DropSettled, has_auto_size: true, ..full.clone() };
            let plain = QueueOptions { rules, ..QueueOptions::frozen() };
            let auto = QueueOptions { dedup_window: DedupWindow::Auto, ..full.clone() };
            for options in [plain, full, copy, origin, unique, settled, auto] {
                let mut bytes = vec![0xff];
                options.encode(&mut bytes);
                let mut from = Decoder::new(&bytes[1..]);
                assert_eq!(QueueOptions::decode(&mut from).unwrap(), options);
                from.finish().unwrap();
            }
        }
    }
}
