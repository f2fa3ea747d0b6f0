//! Text and JSON output for schedules.

use qwerq_json::Schedule;
use qwerq_proto::duration;
use qwerq_proto::wire::ScheduleInfo;

use crate::failure::Failure;
use crate::output::Output;
use crate::output::table::{Overflow, Table};

/// Prints what a command has done to a schedule, such as `is paused`, and when the schedule runs
/// next.
pub(super) fn report(as_json: bool, info: &ScheduleInfo, done: &str) -> Result<(), Failure> {
    let next = match info.next.first() {
        Some(time) => format!("; its next time is {}", time.local),
        None if info.paused => format!(
            "; it has no next time until `qwer-q schedule resume {} -q {}`",
            info.name, info.queue
        ),
        None => String::new(),
    };
    let mut output = Output::stdout();
    match as_json {
        true => output.json(&Schedule::new(info.clone(), None))?,
        false => output.line(format!("schedule {} of {} {done}{next}", info.name, info.queue))?,
    }
    output.flush()
}

/// Formats schedules as a table.
pub(super) fn table(schedules: &[ScheduleInfo]) -> Table {
    let columns = ["QUEUE", "SCHEDULE", "TIMES", "TZ", "STATE", "NEXT", ">RUNS", ">MISSED"];
    let overflow = [
        ("RUNS", Overflow::Hide),
        ("TZ", Overflow::Hide),
        ("QUEUE", Overflow::KeepStart(16)),
        ("SCHEDULE", Overflow::KeepStart(16)),
        ("NEXT", Overflow::Hide),
    ];
    let mut table = Table::new(&columns).with_overflow(&overflow);
    for info in schedules {
        table.row(vec![
            info.queue.clone(),
            info.name.clone(),
            times(info),
            info.tz.clone(),
            state(info).to_owned(),
            info.next.first().map_or("-", |time| time.local.as_str()).to_owned(),
            info.runs.to_string(),
            missed(info).to_string(),
        ]);
    }
    table
}

/// Its cron expression or interval.
pub(super) fn times(info: &ScheduleInfo) -> String {
    if info.cron.is_empty() {
        format!("every {}", duration::format_ms(info.every_ms))
    } else {
        info.cron.clone()
    }
}

/// Returns the schedule's state as one word.
pub(super) fn state(info: &ScheduleInfo) -> &'static str {
    match (info.paused, info.cause.is_empty()) {
        (true, _) => "paused",
        (false, true) => "active",
        (false, false) => "waiting",
    }
}

/// Returns the total number of missed runs.
pub(super) fn missed(info: &ScheduleInfo) -> u64 {
    info.missed_down + info.missed_refused + info.missed_unsettled
}
