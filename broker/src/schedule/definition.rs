//! Validates a requested schedule, and converts it to its stored form.
//!
//! `shard/publish/scheduled.rs` checks the message against its queue.

use std::ops::RangeInclusive;

use qwerq_core::Millis;
use qwerq_core::schedule::{Definition, Jitter, Missed, Times, Timing};
use qwerq_proto::{ErrorCode, duration, excerpt, wire};

use super::message::{item_of, template_of};
use crate::calendar::{Calendar, zone};

/// The valid intervals: one second to ten years.
const INTERVALS_MS: RangeInclusive<u64> = 1_000..=3_650 * 24 * 60 * 60 * 1_000;

/// The number of occurrences of a cron expression that are searched for its shortest interval.
const TIMES_COMPARED: usize = 100;

/// Builds a schedule's definition from a request at the time `wall`. Omitted fields are taken from
/// `known`, or get their defaults.
pub(crate) fn definition_of(
    set: &wire::ScheduleSet,
    known: Option<&Definition>,
    wall: Millis,
) -> Result<Definition, wire::Error> {
    let timing = timing_of(set)?.or_else(|| known.map(|known| known.timing.clone()));
    let timing = timing.ok_or_else(|| {
        invalid("cron", "say when the schedule runs: give a cron expression or an interval")
    })?;
    let zone = set.tz.as_deref().or(known.map(|known| known.zone.as_str())).unwrap_or("UTC");
    let zone =
        zone::find(zone).map_err(|why| invalid("tz", format!("{why}; {}", zone::advice(zone))))?;
    let missed = match set.missed.as_deref() {
        None => known.map_or(Missed::Last, |known| known.missed),
        Some("last") => Missed::Last,
        Some("all") => Missed::All,
        Some(other) => {
            return Err(invalid(
                "missed",
                format!(
                    "`{}` is not a valid policy for missed runs; use last or all",
                    excerpt(other)
                ),
            ));
        }
    };
    let message = template_of(message_of(set, known))?;
    let known_jitter = known.map(|known| known.jitter).unwrap_or_default();
    let jitter = set
        .jitter_ms
        .filter(|ms| *ms != known_jitter.max_ms)
        .map_or(known_jitter, |ms| Jitter::new(ms, &set.queue, &set.name));
    let definition = Definition {
        timing,
        zone: zone.iana_name().unwrap_or("UTC").to_owned(),
        missed,
        jitter,
        message,
        is_from_code: known.map_or(set.from_code, |known| known.is_from_code),
    };
    match Calendar::of(&definition, wall).map_err(|why| invalid("cron", why))?.next(wall, 0) {
        Some(_) => check_jitter(&definition).map(|()| definition),
        None => Err(invalid(
            "cron",
            format!(
                "the time `{}` never comes; check its day and its month",
                written(&definition.timing)
            ),
        )),
    }
}

/// Checks that the jitter cannot delay a run past the next one. The result depends on neither the
/// time zone nor today's date.
fn check_jitter(definition: &Definition) -> Result<(), wire::Error> {
    if definition.jitter.max_ms == 0 {
        return Ok(());
    }
    let calendar = Calendar::of(&Definition { zone: "UTC".to_owned(), ..definition.clone() }, 0)
        .map_err(|why| invalid("cron", why))?;
    let times: Vec<_> = std::iter::successors(calendar.next(0, 0), |time| calendar.next(*time, 0))
        .take(TIMES_COMPARED)
        .collect();
    let shortest =
        times.windows(2).map(|pair| pair[1] - pair[0]).min().unwrap_or(*INTERVALS_MS.end());
    if definition.jitter.max_ms <= shortest {
        return Ok(());
    }

    let [jitter, shortest] = [definition.jitter.max_ms, shortest].map(duration::format_ms);
    Err(invalid(
        "jitter_ms",
        format!(
            "the jitter is {jitter}, but two times are only {shortest} apart; use a jitter of at \
             most {shortest}"
        ),
    ))
}

fn timing_of(set: &wire::ScheduleSet) -> Result<Option<Timing>, wire::Error> {
    match (&set.cron, set.every_ms) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => {
            Err(invalid("cron", "a schedule has a cron expression or an interval, not both"))
        }
        // The parser refuses a long expression, so a truncated one is never stored.
        (Some(text), None) => Ok(Some(Timing::Cron(
            text.split_whitespace().take(1_000).collect::<Vec<_>>().join(" "),
        ))),
        (None, Some(interval)) if INTERVALS_MS.contains(&interval) => {
            Ok(Some(Timing::Every(interval)))
        }
        (None, Some(interval)) => {
            let [given, least, most] =
                [interval, *INTERVALS_MS.start(), *INTERVALS_MS.end()].map(duration::format_ms);
            Err(invalid(
                "every_ms",
                format!("the interval is {given}; use at least {least} and at most {most}"),
            ))
        }
    }
}

fn message_of(set: &wire::ScheduleSet, known: Option<&Definition>) -> wire::PublishItem {
    let new =
        || wire::PublishItem { ordering_key: set.name.clone(), ..wire::PublishItem::default() };
    let known = known.map_or_else(new, |known| item_of(&known.message));
    wire::PublishItem {
        payload: set.payload.clone().unwrap_or(known.payload),
        headers: if set.replaces_headers || !set.headers.is_empty() {
            set.headers.clone()
        } else {
            known.headers
        },
        ordering_key: set.ordering_key.clone().unwrap_or(known.ordering_key),
        lane: set.lane.clone().unwrap_or(known.lane),
        priority: set.priority.or(known.priority),
        ttl_ms: set.ttl_ms.or(known.ttl_ms),
        ..wire::PublishItem::default()
    }
}

fn invalid(field: &str, text: impl Into<String>) -> wire::Error {
    ErrorCode::InvalidArgument.with(text).detail("field", field)
}

/// Formats a timing as users write it.
pub(crate) fn written(timing: &Timing) -> String {
    match timing {
        Timing::Cron(expression) => expression.clone(),
        Timing::Every(interval) => format!("every {}", duration::format_ms(*interval)),
    }
}
