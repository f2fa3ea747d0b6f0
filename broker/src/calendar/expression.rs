//! Parses cron expressions. The `croner` crate determines which days, hours and minutes match.

use croner::parser::{CronParser, FixedTimeRule};
use croner::{Cron, JobType, Weekday};
use jiff::civil::Date;
use qwerq_proto::excerpt;

/// Longest expression, in bytes. A list of all minutes and all hours fits.
const EXPRESSION_BYTES_MAX: usize = 256;

const NICKNAMES: [&str; 7] =
    ["@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually"];

/// Names that are shortened to three letters, the only form that `croner` accepts. A name must come
/// before its own abbreviations.
const NAMES: &str = "SUNDAY MONDAY TUESDAY TUES WEDNESDAY THURSDAY THURS THUR FRIDAY SATURDAY \
    JANUARY FEBRUARY MARCH APRIL JUNE JULY AUGUST SEPTEMBER SEPT OCTOBER NOVEMBER DECEMBER";

/// The longest step of each field.
const STEPS_MAX: [u64; 5] = [60, 24, 31, 12, 7];

const FIELDS: &str = "minute (0-59), hour (0-23), day (1-31), month (1-12) and day of the week \
    (0-7), such as `0 3 * * MON-FRI`";

/// A cron expression.
#[derive(Debug)]
pub(crate) struct Expression {
    cron: Cron,
    /// The minutes of a day that match, counted from midnight, in order.
    minutes: Vec<i64>,
}

impl Expression {
    /// Parses an expression. The error is a message for the user.
    pub(crate) fn parse(text: &str) -> Result<Expression, String> {
        let wrong = |why: &str| format!("`{}` is not a cron expression: {why}", excerpt(text));
        if text.len() > EXPRESSION_BYTES_MAX {
            return Err(wrong(&format!(
                "it has {} bytes; use at most {EXPRESSION_BYTES_MAX}",
                text.len()
            )));
        }

        let mut fields: Vec<_> = text.split_whitespace().collect();
        check_fields(&fields).and_then(|()| check_steps(&fields)).map_err(|why| wrong(&why))?;
        let weekdays = fields
            .get(4)
            .map(|field| field.split(',').map(with_explicit_sunday).collect::<Vec<_>>().join(","));
        fields.truncate(4);
        fields.extend(weekdays.as_deref());
        let short = NAMES.split(' ').fold(fields.join(" ").to_ascii_uppercase(), |text, name| {
            text.replace(name, &name[..3])
        });

        // As in Vixie cron, `30 2,14 * * *` has fixed times. `0/10` is how Quartz and Kubernetes
        // write `*/10`.
        let parser = CronParser::builder()
            .fixed_time_rule(FixedTimeRule::NoWildcard)
            .sloppy_ranges(true)
            .build();
        let cron = parser
            .parse(&short)
            .map_err(|error| wrong(&format!("{}; write {FIELDS}", cause(&error.to_string()))))?;
        let of_hour: Vec<u32> =
            (0..60).filter(|minute| cron.pattern.minute_match(*minute).unwrap_or(false)).collect();
        let hours = (0..24).filter(|hour| cron.pattern.hour_match(*hour).unwrap_or(false));
        let minutes = hours
            .flat_map(|hour| of_hour.iter().map(move |minute| i64::from(hour * 60 + minute)))
            .collect();
        Ok(Expression { cron, minutes })
    }

    /// Returns whether the expression names fixed times, such as 02:30, rather than an interval,
    /// such as every 15 minutes.
    pub(crate) fn has_fixed_times(&self) -> bool {
        self.cron.determine_job_type() == JobType::FixedTime
    }

    /// Returns whether the month of `day` matches.
    pub(crate) fn has_month_of(&self, day: Date) -> bool {
        self.cron.pattern.month_match(day.month().unsigned_abs().into()).unwrap_or(false)
    }

    /// Returns the matching minutes of `day`, counted from midnight, in ascending order.
    pub(crate) fn minutes_of(&self, day: Date) -> &[i64] {
        let number = |value: i8| u32::from(value.unsigned_abs());
        let month = number(day.month());
        let weekday = Weekday::from_days_from_sunday(number(day.weekday().to_sunday_zero_offset()));
        let matches = self.has_month_of(day)
            && self
                .cron
                .pattern
                .day_match(day.year().into(), month, number(day.day()), weekday)
                .unwrap_or(false);
        if matches { &self.minutes } else { &[] }
    }
}

/// Returns a warning if other schedulers interpret this valid expression differently.
pub(crate) fn warning_of(text: &str) -> Option<String> {
    let [minute, hour, day, month, weekday] = text.split_whitespace().collect::<Vec<_>>()[..]
    else {
        return None;
    };
    // Debian's cron requires both day fields to match if one of them begins with `*`. Kubernetes
    // does so if one of them lists `*` or `*/1`.
    let has_star = |field: &str| {
        field.starts_with('*') || field.split(',').any(|part| matches!(part, "*" | "*/1"))
    };
    let needs_both =
        [day, weekday].iter().any(|field| matches!(field.split(',').next(), Some("*" | "?")))
            || weekday.starts_with('+');
    let is_daily_anyway = day == "*/1" && weekday == "*/1";
    (!needs_both && !is_daily_anyway && (has_star(day) || has_star(weekday))).then(|| {
        format!(
            "`{text}` runs on each day that matches `{day}` or `{weekday}`, but other schedulers, \
             such as Debian's cron, may need both; to need both, write `{minute} {hour} {day} \
             {month} +{weekday}`"
        )
    })
}

/// Rejects the dialects of other schedulers, with a hint on what to use instead.
fn check_fields(fields: &[&str]) -> Result<(), String> {
    let first = fields.first().map(|first| first.to_ascii_lowercase()).unwrap_or_default();
    Err(match (first.as_str(), fields.len()) {
        (name, 1) if NICKNAMES.contains(&name) => return Ok(()),
        ("@reboot", _) => {
            "`@reboot` is not supported; publish the message when your service starts".to_owned()
        }
        ("@every", _) => {
            "`@every` is not supported; use an interval, such as --every 30s".to_owned()
        }
        (name, _) if name.starts_with('@') => {
            format!("the supported shortcuts are {}, without further fields", NICKNAMES.join(", "))
        }
        (setting, _) if setting.contains("tz=") => {
            "set the time zone separately, such as --tz Europe/Berlin".to_owned()
        }
        (_, 5) => return Ok(()),
        (_, count @ (6 | 7)) => format!(
            "it has {count} fields, but seconds and years are not supported; write {FIELDS}, or use \
             --every 30s"
        ),
        (_, count) => format!("it needs 5 fields and has {count}; write {FIELDS}"),
    })
}

/// Rejects a step that is larger than its field's range. `croner` would accept it, and the schedule
/// would run more often than the user expects.
fn check_steps(fields: &[&str]) -> Result<(), String> {
    let step_of = |part: &str| part.split_once('/')?.1.parse::<u64>().ok();
    match fields
        .iter()
        .zip(STEPS_MAX)
        .any(|(field, max)| field.split(',').filter_map(step_of).any(|step| step > max))
    {
        true => {
            Err("a step cannot exceed the range of its field; use an interval instead, such as --every 90m or --every 14d"
                .to_owned())
        }
        false => Ok(()),
    }
}

/// Normalises Sunday in a range of weekdays. Users may write 0 or 7 at either end, but `croner`
/// needs 0 at the start and 7 at the end.
///
/// A step from one day, such as `MON/2`, runs to the end of the field, which is Sunday. `croner`
/// would stop at Saturday.
fn with_explicit_sunday(part: &str) -> String {
    let (range, rest) = part.split_at(part.find(['/', '#']).unwrap_or(part.len()));
    match range.split_once('-') {
        Some(("7", last @ ("0" | "1" | "2" | "3" | "4" | "5" | "6"))) => format!("0-{last}{rest}"),
        Some((first @ ("1" | "2" | "3" | "4" | "5" | "6"), "0")) => format!("{first}-7{rest}"),
        None if rest.starts_with('/') && range.ends_with(char::is_alphanumeric) => {
            format!("{range}-7{rest}")
        }
        _ => part.to_owned(),
    }
}

/// Rewrites an error from `croner` without the names of its types.
fn cause(error: &str) -> String {
    let cause = error.split_once(": ").map_or(error, |(_, cause)| cause);
    match cause.trim_end_matches('.') {
        "Range out of bounds" => {
            "a range must be ascending and within its field; write 22-2 as 22-23,0-2".to_owned()
        }
        cause => cause.replace("CronPattern", "it").replace("Position", "the value"),
    }
}
