//! Converts queue options between the wire form, where each is optional, and the core form, where
//! each has a value.

use std::fmt::Display;
use std::str::FromStr;

use qwerq_proto::queue_option::{AUTO_SIZE, AUTO_SIZE_LIMIT};
use qwerq_proto::{
    ErrorCode, FRAME_OVERHEAD_BYTES, LANE_BY_BYTES_MAX, MAX_FRAME_BYTES, duration, excerpt, name,
    queue_option, rate, wire,
};

use crate::controls::GroupOptions;
use crate::options::{DedupWindow, Mode, OnFull, SchemaMode, UnknownWord};
use crate::{QueueOptions, Rate};

/// The largest `max_message_bytes` of a queue: the payload and headers that fit into one frame.
pub const MESSAGE_BYTES_MAX: u32 = MAX_FRAME_BYTES - FRAME_OVERHEAD_BYTES;

/// The text of an option that is not set.
const NONE: &str = "none";

/// An option's value, which is a `W` on the wire.
trait OnWire<W>: Sized {
    fn read(value: &W) -> Result<Self, UnknownWord>;
    fn write(&self) -> W;
}

impl<T: FromStr<Err = UnknownWord> + Display> OnWire<String> for T {
    fn read(word: &String) -> Result<T, UnknownWord> {
        word.parse()
    }

    fn write(&self) -> String {
        self.to_string()
    }
}

impl OnWire<u32> for u32 {
    fn read(number: &u32) -> Result<u32, UnknownWord> {
        Ok(*number)
    }

    fn write(&self) -> u32 {
        *self
    }
}

impl OnWire<u64> for u64 {
    fn read(number: &u64) -> Result<u64, UnknownWord> {
        Ok(*number)
    }

    fn write(&self) -> u64 {
        *self
    }
}

/// Generates the conversions for fields that mean the same on the wire and in the core. The others
/// are converted by hand below.
macro_rules! fields {
    ($($field:ident,)*) => {
        /// Overwrites the options that `given` sets.
        fn read(options: &mut QueueOptions, given: &wire::QueueOptions) -> Result<(), UnknownWord> {
            $(if let Some(value) = &given.$field {
                options.$field = OnWire::read(value)?;
            })*
            Ok(())
        }

        fn write(options: &QueueOptions) -> wire::QueueOptions {
            wire::QueueOptions { $($field: Some(options.$field.write()),)* ..wire::QueueOptions::default() }
        }
    };
}

fields! {
    mode,
    visibility_timeout_ms,
    max_deliveries,
    on_failure,
    retry_backoff_first_ms,
    retry_backoff_max_ms,
    on_invalid,
    rules,
    compatibility,
    max_messages,
    max_age_ms,
    on_full,
    dedup_max_keys,
    unique_until,
    message_ttl_ms,
    on_expiry,
    on_unmatched,
    on_incompatible,
    delay_ms,
    groups,
    group_expiry_ms,
    max_unsettled,
    lane_max_messages,
    max_in_flight,
    lane_max_in_flight,
    keep_finished_ms,
    keep_finished_bytes,
    burst,
    lane_burst,
}

/// Returns `base`, overridden by the options in `given`. By default, a new stream has no message
/// limit, has the size limit `auto`, and drops its settled messages where a queue would reject a
/// publish. It does not inherit the lane options and `keep_finished` from `base`.
///
/// # Errors
/// `invalid-argument`, naming the option and its valid values.
pub fn merged(
    base: &QueueOptions,
    given: &wire::QueueOptions,
    is_new: bool,
) -> Result<QueueOptions, wire::Error> {
    let mut options = base.clone();
    let word = |error: UnknownWord| ErrorCode::InvalidArgument.with(error.to_string());
    read(&mut options, given).map_err(word)?;
    if is_new && options.mode == Mode::Stream {
        options.lane_max_messages = given.lane_max_messages();
        options.lane_max_in_flight = given.lane_max_in_flight();
        options.keep_finished_ms = given.keep_finished_ms();
        options.lane_rate = None;
        options.lane_burst = given.lane_burst();
        options.max_messages = given.max_messages.unwrap_or(0);
        if given.on_full.is_none() && (base.mode, base.on_full) == (Mode::Queue, OnFull::Reject) {
            options.on_full = OnFull::DropSettled;
        }
        options.has_auto_size |= (base.mode, base.max_bytes) == (Mode::Queue, AUTO_SIZE_LIMIT);
    }
    if let Some(bytes) = given.max_bytes {
        options.has_auto_size = bytes == AUTO_SIZE;
        options.max_bytes = if options.has_auto_size { AUTO_SIZE_LIMIT } else { bytes };
    }

    if let Some(text) = &given.schema_mode {
        options.schema_mode = Some(text.parse::<SchemaMode>().map_err(word)?);
    }
    match given.dedup_window_ms {
        Some(queue_option::AUTO_DURATION_MS) => options.dedup_window = DedupWindow::Auto,
        Some(ms) => options.dedup_window = DedupWindow::Fixed(ms),
        None => {}
    }
    if let Some(bytes) = given.max_message_bytes {
        options.max_message_bytes = u32::try_from(bytes)
            .ok()
            .filter(|bytes| *bytes <= MESSAGE_BYTES_MAX)
            .ok_or_else(|| {
                ErrorCode::InvalidArgument.with(format!(
                    "max_message_bytes is {bytes}; a frame takes at most {MESSAGE_BYTES_MAX}"
                ))
            })?;
    }

    if let Some(path) = &given.lane_by {
        options.lane_by = read_path("lane_by", path)?;
    }
    if let Some(path) = &given.find_by {
        options.find_by = read_path("find_by", path)?;
    }

    if given.dead_letter_queue.is_some() {
        options.dead_letter_queue = queue_option::dead_letter_queue(given)
            .map_or(Ok(String::new()), read_dead_letter_queue)?;
    }
    for (rate, given) in
        [(&mut options.rate, &given.rate), (&mut options.lane_rate, &given.lane_rate)]
    {
        if let Some(text) = given {
            *rate = read_rate(text)?;
        }
    }

    check_limits(given)?;
    check_backoff(given, (base.retry_backoff_first_ms, base.retry_backoff_max_ms))?;
    if options.visibility_timeout_ms == 0 || options.max_deliveries == 0 {
        return Err(ErrorCode::InvalidArgument
            .with("visibility_timeout and max_deliveries must be at least 1"));
    }
    if options.mode == Mode::Stream && has_lane_options(&options) {
        return Err(ErrorCode::WrongMode.with(
            "a stream delivers in order and has no lanes; use a queue for the lane options, or \
             limit a stream's groups with max_in_flight and rate",
        ));
    }

    if options.mode == Mode::Stream && options.keep_finished_ms != 0 {
        let text = "a stream keeps its messages after an ack, so keep_finished does not apply; \
            set the retention with max_age";
        return Err(ErrorCode::WrongMode.with(text));
    }
    Ok(options)
}

/// Refuses 0 for the limits that cannot be turned off, because it would stop the queue.
fn check_limits(given: &wire::QueueOptions) -> Result<(), wire::Error> {
    let limits = [
        ("max_unsettled", given.max_unsettled),
        ("max_message_bytes", given.max_message_bytes),
        ("dedup_max_keys", given.dedup_max_keys),
    ];
    let Some((option, _)) = limits.into_iter().find(|(_, limit)| *limit == Some(0)) else {
        return Ok(());
    };
    let text = format!("{option} must be at least 1; this limit cannot be turned off");
    Err(ErrorCode::InvalidArgument.with(text).detail("field", option))
}

/// Checks that a backoff does not descend. `stored_ms` is the first and the maximum delay before
/// the change, which may be repeated as they are.
///
/// # Errors
/// `invalid-argument` if `given` sets a maximum below its first delay.
pub fn check_backoff(given: &wire::QueueOptions, stored_ms: (u64, u64)) -> Result<(), wire::Error> {
    match given.retry_backoff_first_ms.zip(given.retry_backoff_max_ms) {
        Some((first, max)) if max < first && (first, max) != stored_ms => {
            let text = format!(
                "retry_backoff cannot be {}..{}: the maximum delay is shorter than the initial delay",
                duration::format_ms(first),
                duration::format_ms(max)
            );
            Err(ErrorCode::InvalidArgument.with(text).detail("field", "retry_backoff_max_ms"))
        }
        _ => Ok(()),
    }
}

/// Whether one of the options about lanes is set.
pub fn has_lane_options(options: &QueueOptions) -> bool {
    !options.lane_by.is_empty()
        || options.lane_max_messages != 0
        || options.lane_max_in_flight != 0
        || options.lane_rate.is_some()
        || options.lane_burst != 0
}

/// Validates a field path as far as possible without the contract. Returns an empty path if the
/// option is unset.
fn read_path(option: &str, path: &str) -> Result<String, wire::Error> {
    let path = path.trim();
    if path.is_empty() || path == NONE {
        return Ok(String::new());
    }
    let is_name = |name: &str| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    if path.len() > LANE_BY_BYTES_MAX || !path.split('.').all(is_name) {
        let text = format!(
            "{option} cannot be `{}`; use a dot-separated field path, such as customer.id, of at \
             most {LANE_BY_BYTES_MAX} bytes",
            excerpt(path)
        );
        return Err(ErrorCode::InvalidArgument.with(text).detail("field", option));
    }
    Ok(path.to_owned())
}

/// Validates the name of a dead letter queue, without checking that it exists.
fn read_dead_letter_queue(target: &str) -> Result<String, wire::Error> {
    let why = match target {
        _ if !name::is_valid(target) => {
            "it is not a valid queue name; use the name of an existing queue"
        }
        _ if name::is_dlq(target) => {
            "a queue whose name ends in `.dlq` belongs to one queue; create a queue with another \
             name"
        }
        _ => return Ok(target.to_owned()),
    };
    let text = format!("dead_letter_queue cannot be `{}`: {why}, or write `none`", excerpt(target));
    Err(ErrorCode::InvalidArgument.with(text).detail("field", "dead_letter_queue"))
}

/// Converts the effective options to their wire form, with every option set.
pub fn options_on_wire(options: &QueueOptions, schema_mode: SchemaMode) -> wire::QueueOptions {
    wire::QueueOptions {
        schema_mode: Some(options.schema_mode.unwrap_or(schema_mode).to_string()),
        dedup_window_ms: Some(match options.dedup_window {
            DedupWindow::Auto => queue_option::AUTO_DURATION_MS,
            DedupWindow::Fixed(ms) => ms,
        }),
        max_message_bytes: Some(u64::from(options.max_message_bytes)),
        lane_by: Some(if options.lane_by.is_empty() { NONE } else { &options.lane_by }.to_owned()),
        find_by: Some(if options.find_by.is_empty() { NONE } else { &options.find_by }.to_owned()),
        dead_letter_queue: Some(
            if options.dead_letter_queue.is_empty() { NONE } else { &options.dead_letter_queue }
                .to_owned(),
        ),
        rate: Some(rate_on_wire(options.rate)),
        lane_rate: Some(rate_on_wire(options.lane_rate)),
        max_bytes: Some(if options.has_auto_size { AUTO_SIZE } else { options.max_bytes }),
        ..write(options)
    }
}

/// Parses a rate limit as users write it. Returns `None` for no limit.
pub fn read_rate(text: &str) -> Result<Option<Rate>, wire::Error> {
    if text == NONE {
        return Ok(None);
    }
    let (count, span_ms) = rate::parse(text).map_err(|why| ErrorCode::InvalidArgument.with(why))?;
    Ok(Some(Rate { count, span_ms }))
}

/// Converts the options that a group or lane overrides.
#[must_use]
pub fn own_options_on_wire(options: GroupOptions) -> wire::QueueOptions {
    let GroupOptions {
        limits,
        lane_limits,
        max_deliveries,
        retry_backoff_ms,
        visibility_timeout_ms,
    } = options;
    wire::QueueOptions {
        max_in_flight: limits.max_in_flight,
        rate: limits.rate.map(rate_on_wire),
        lane_max_in_flight: lane_limits.max_in_flight,
        lane_rate: lane_limits.rate.map(rate_on_wire),
        burst: limits.burst,
        lane_burst: lane_limits.burst,
        max_deliveries,
        retry_backoff_first_ms: retry_backoff_ms.map(|(first, _)| first),
        retry_backoff_max_ms: retry_backoff_ms.map(|(_, max)| max),
        visibility_timeout_ms,
        ..wire::QueueOptions::default()
    }
}

/// Formats a rate limit as users write it.
pub fn rate_on_wire(rate: Option<Rate>) -> String {
    rate.map_or_else(|| NONE.to_owned(), |Rate { count, span_ms }| rate::format(count, span_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use qwerq_proto::queue_option::{
        Field, QUEUE_OPTIONS, QueueOption, ValueKind, given as in_table,
    };

    /// A value that no option has by default.
    fn another(option: &QueueOption) -> wire::QueueOptions {
        let mut options = wire::QueueOptions::default();
        match (option.field, option.kind) {
            (Field::Text(field), ValueKind::Compatibility) => {
                *field(&mut options) = Some("wire,forward,all".to_owned())
            }
            (Field::Text(field), ValueKind::Rate) => *field(&mut options) = Some("77/s".to_owned()),
            (Field::Text(field), ValueKind::FieldPath) => {
                *field(&mut options) = Some("customer.id".to_owned())
            }
            (Field::Text(field), ValueKind::QueueName) => {
                *field(&mut options) = Some("failed".to_owned())
            }
            (Field::Text(field), _) => {
                *field(&mut options) = option.kind.words().last().map(str::to_owned)
            }
            (Field::U32(field), _) => *field(&mut options) = Some(77),
            (Field::U64(field), _) => *field(&mut options) = Some(77),
        }
        options
    }

    #[test]
    fn every_option_of_the_table_reaches_the_core_and_comes_back() {
        for option in QUEUE_OPTIONS {
            let given = another(option);
            let merged = merged(&QueueOptions::frozen(), &given, false).expect("a good value");
            assert_ne!(
                merged,
                QueueOptions::frozen(),
                "{} is lost on its way to the core",
                option.name
            );

            let back = options_on_wire(&merged, SchemaMode::Permissive);
            let value = |options| {
                in_table(options)
                    .into_iter()
                    .find(|(other, _)| other.name == option.name)
                    .map(|(_, value)| value)
            };
            assert_eq!(value(&back), value(&given), "{}", option.name);
        }
    }
}
