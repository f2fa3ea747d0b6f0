//! Tests of cron expressions and time zones, and of a shard with many schedules.

use std::sync::Arc;

use croner::parser::{CronParser, FixedTimeRule};
use jiff::Timestamp;
use prost::Message;
use qwerq_core::schedule::{Change, Definition, Missed, Template, Times, Timing};
use qwerq_core::{Body, Millis, Priority, QueueOptions};
use qwerq_proto::{Opcode, wire};

use super::RUNS_PER_TURN;
use crate::calendar::expression::Expression;
use crate::calendar::{Calendar, zone};
use crate::limits::{SCHEDULE_MESSAGE_BYTES_MAX, SCHEDULES_BYTES_MAX, SCHEDULES_MAX};
use crate::session::Operation;
use crate::shard::Command;
use crate::shard::tests::{CLIENT, Stepped};
use crate::timestamp::parse_ms;

const HOUR: Millis = 3_600_000;
const DAY: Millis = 24 * HOUR;

fn definition(timing: Timing, zone: &str) -> Definition {
    let ordering_key = String::new();
    let lane = String::new();
    let message = Template {
        payload: [].into(),
        headers: Vec::new(),
        ordering_key,
        lane,
        priority: Priority::DEFAULT,
        ttl_ms: None,
    };
    Definition {
        is_from_code: false,
        timing,
        zone: zone.to_owned(),
        missed: Missed::Last,
        jitter: qwerq_core::schedule::Jitter::default(),
        message,
    }
}

fn calendar(expression: &str, zone: &str) -> Calendar {
    Calendar::of(&definition(Timing::Cron(expression.to_owned()), zone), 0).unwrap()
}

/// The next times after a time, as `DAY HH:MM+OFFSET`.
fn next(expression: &str, zone: &str, after: &str, count: usize) -> String {
    let calendar = calendar(expression, zone);
    let zone = zone::find(zone).unwrap();
    let times = std::iter::successors(calendar.next(parse_ms(after).unwrap(), 0), |time| {
        calendar.next(*time, 0)
    });
    let short = |time: String| format!("{} {}{}", &time[8..10], &time[11..16], &time[19..]);
    times.take(count).map(|time| short(zone::local(&zone, time))).collect::<Vec<_>>().join(", ")
}

#[test]
fn fixed_time_runs_exactly_once_across_daylight_saving_changes() {
    let berlin = "Europe/Berlin";
    let york = "America/New_York";
    let howe = "Australia/Lord_Howe";
    for (expression, zone, after, expected) in [
        (
            "30 2 * * *",
            berlin,
            "2026-03-28T00:00:00Z",
            "28 02:30+01:00, 29 03:00+02:00, 30 02:30+02:00",
        ),
        (
            "30 2 * * *",
            berlin,
            "2026-10-24T00:00:00Z",
            "24 02:30+02:00, 25 02:30+02:00, 26 02:30+01:00",
        ),
        (
            "30 2 * * *",
            york,
            "2026-03-07T00:00:00Z",
            "07 02:30-05:00, 08 03:00-04:00, 09 02:30-04:00",
        ),
        (
            "30 1 * * *",
            york,
            "2026-10-31T00:00:00Z",
            "31 01:30-04:00, 01 01:30-04:00, 02 01:30-05:00",
        ),
        (
            "15 2 * * *",
            howe,
            "2026-10-02T00:00:00Z",
            "03 02:15+10:30, 04 02:30+11:00, 05 02:15+11:00",
        ),
        (
            "45 1 * * *",
            howe,
            "2026-04-03T00:00:00Z",
            "04 01:45+11:00, 05 01:45+11:00, 06 01:45+10:30",
        ),
        // Several times in the gap, and one at its end, are one run.
        (
            "0,30 2,3 * * *",
            berlin,
            "2026-03-29T00:00:00Z",
            "29 03:00+02:00, 29 03:30+02:00, 30 02:00+02:00",
        ),
        (
            "0,30 2,3 * * *",
            berlin,
            "2026-10-24T23:00:00Z",
            "25 02:00+02:00, 25 02:30+02:00, 25 03:00+01:00",
        ),
        // A schedule that starts in the repeated hour has already passed that day's time.
        ("30 2 * * *", berlin, "2026-10-25T01:10:00Z", "26 02:30+01:00"),
        // This zone skips midnight.
        (
            "@daily",
            "America/Santiago",
            "2026-09-05T00:00:00Z",
            "05 00:00-04:00, 06 01:00-03:00, 07 00:00-03:00",
        ),
    ] {
        assert_eq!(
            next(expression, zone, after, expected.split(", ").count()),
            expected,
            "{expression} in {zone}"
        );
    }
}

#[test]
fn wildcard_schedule_keeps_its_interval_across_daylight_saving_changes() {
    let berlin = "Europe/Berlin";
    let york = "America/New_York";
    let howe = "Australia/Lord_Howe";
    for (expression, zone, after, expected) in [
        (
            "*/15 * * * *",
            berlin,
            "2026-03-29T00:40:00Z",
            "29 01:45+01:00, 29 03:00+02:00, 29 03:15+02:00",
        ),
        (
            "*/15 * * * *",
            berlin,
            "2026-10-25T00:40:00Z",
            "25 02:45+02:00, 25 02:00+01:00, 25 02:15+01:00",
        ),
        (
            "0 * * * *",
            york,
            "2026-03-08T05:30:00Z",
            "08 01:00-05:00, 08 03:00-04:00, 08 04:00-04:00",
        ),
        (
            "0 * * * *",
            york,
            "2026-11-01T04:30:00Z",
            "01 01:00-04:00, 01 01:00-05:00, 01 02:00-05:00",
        ),
        (
            "*/15 * * * *",
            howe,
            "2026-10-03T15:10:00Z",
            "04 01:45+10:30, 04 02:30+11:00, 04 02:45+11:00",
        ),
        (
            "*/15 * * * *",
            howe,
            "2026-04-04T14:40:00Z",
            "05 01:45+11:00, 05 01:30+10:30, 05 01:45+10:30",
        ),
        ("0 * * * *", howe, "2026-10-03T14:00:00Z", "04 01:00+10:30, 04 03:00+11:00"),
        ("0 * * * *", howe, "2026-04-04T13:30:00Z", "05 01:00+11:00, 05 02:00+10:30"),
    ] {
        assert_eq!(
            next(expression, zone, after, expected.split(", ").count()),
            expected,
            "{expression} in {zone}"
        );
    }
}

#[test]
fn the_times_are_those_that_croner_finds_one_by_one() {
    let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build();
    for name in [
        "Europe/Berlin",
        "America/New_York",
        "Australia/Lord_Howe",
        "America/Santiago",
        "Asia/Kolkata",
    ] {
        let zone = zone::find(name).unwrap();
        let from = parse_ms("2026-01-01T00:00:00Z").unwrap();
        for expression in [
            "30 2 * * *",
            "0,45 1-3 * * SUN",
            "*/30 0-3 * * 0",
            "0 0 13 * FRI",
            "0 */6 L * *",
            "0 9 15W * *",
            "0 2 * * SUN#2",
            "30 2 1,L 3,5,10 SUN",
        ] {
            let start = Timestamp::from_millisecond(from.cast_signed())
                .unwrap()
                .to_zoned_datetime(zone.clone());
            let found = parser
                .parse(expression)
                .unwrap()
                .iter_after(start)
                .map(|time| time.timestamp().as_millisecond().cast_unsigned());
            let expected: Vec<_> = found.take_while(|time| *time < from + 365 * DAY).collect();
            let calendar = calendar(expression, name);
            let mut after = from;
            for (passed, time) in (0..).zip(&expected) {
                assert_eq!(
                    (calendar.next(after, 0), calendar.next(time - 1, 0)),
                    (Some(*time), Some(*time)),
                    "{expression} in {name}"
                );
                assert_eq!(calendar.count(after, *time), 1, "{expression} in {name}");
                if passed % 50 == 0 {
                    assert_eq!(
                        (calendar.next(from, passed), calendar.count(from, time - 1)),
                        (Some(*time), passed),
                        "{expression} in {name}"
                    );
                }
                after = *time;
            }

            assert_eq!(
                calendar.count(from, after),
                expected.len() as u64,
                "{expression} in {name}"
            );
        }
    }
}

#[test]
fn the_times_of_a_year_are_counted_and_an_interval_does_not_drift() {
    let from = parse_ms("2026-01-01T00:00:00.250Z").unwrap();
    let every = Calendar::of(&definition(Timing::Every(1_000), "UTC"), from).unwrap();
    for (calendar, count, last) in
        [(calendar("* * * * *", "Europe/Berlin"), 525_600, from - 250), (every, 31_536_000, from)]
    {
        assert_eq!(calendar.count(from, from + 365 * DAY + 700), count);
        assert_eq!(calendar.next(from + 700, count - 1), Some(last + 365 * DAY));
        assert_eq!((calendar.count(from + DAY, from), calendar.next(Millis::MAX, 0)), (0, None));
    }
}

#[test]
fn cron_aliases_and_whitespace_parse_like_the_plain_form() {
    for (typed, plain) in [
        ("0 9 * * mon-Fri", "0 9 * * 1-5"),
        ("0 9 * January,SEPTEMBER Monday-friday", "0 9 * 1,9 1-5"),
        (" 00\t03  * * 7\r\n", "0 3 * * 0"),
        ("0 3 * * sat-sun", "0 3 * * 0,6"),
        ("0 3 * * 6-0", "0 3 * * 0,6"),
        ("0 3 * * 7-4/2,5", "0 3 * * 0,2,4,5"),
        ("0 3 * * 1/1", "0 3 * * *"),
        ("0 3 * * Monday/2", "0 3 * * 0,1,3,5"),
        ("0 3 * * SUN/3,5/2", "0 3 * * 0,3,5,6"),
        ("0 3 1-7 * +4/3", "0 3 * * 0#1,4#1"),
        ("0 3 * * */2", "0 3 * * 0,2,4,6"),
        ("0 3 * Sept Tues,Thur,thurs", "0 3 * 9 2,4"),
        ("0 3 ? * 5-7", "0 3 * * 0,5,6"),
        ("0/20 * * * *", "0,20,40 * * * *"),
        ("@Daily", "0 0 * * *"),
        ("@weekly", "0 0 * * 0"),
    ] {
        let times = |expression| next(expression, "utc", "2026-01-01T00:00:00Z", 30);
        assert_eq!(times(typed), times(plain), "{typed:?}");
    }

    assert_eq!(
        next("0 0 13 * FRI", "UTC", "2026-01-01T00:00:00Z", 3),
        "02 00:00+00:00, 09 00:00+00:00, 13 00:00+00:00"
    );
    assert_eq!(
        calendar("0 0 29 2 *", "UTC").next(parse_ms("2096-03-01T00:00:00Z").unwrap(), 0),
        parse_ms("2104-02-29T00:00:00Z").ok()
    );
    assert_eq!(calendar("0 0 31 2 *", "Europe/Berlin").next(0, 0), None);
}

#[test]
fn invalid_cron_expression_is_refused_with_the_reason() {
    for (typed, says) in [
        ("", "has 0"),
        ("0 3 * *", "has 4"),
        ("0 0 3 * * *", "seconds and years are not supported"),
        ("0 0 3 * * ? 2027", "7 fields"),
        ("@reboot", "`@reboot` is not supported"),
        ("@every 5m", "--every"),
        ("@nightly", "@daily"),
        ("CRON_TZ=Europe/Berlin 0 3 * * *", "--tz"),
        ("60 * * * *", "0-59"),
        ("0 24 * * *", "0-23"),
        ("*/90 * * * *", "--every 90m"),
        ("5,*/256 * * * *", "cannot exceed the range"),
        ("0 0 */45 * *", "cannot exceed the range"),
        ("0 0 1 */18 *", "cannot exceed the range"),
        ("0 0 * * */14", "--every 14d"),
        ("0 22-2 * * *", "22-23,0-2"),
        ("0 3 * * MO", "illegal character"),
        (&"1,".repeat(200), "at most 256"),
    ] {
        let why = Expression::parse(typed).unwrap_err();
        assert!(why.contains(says), "{typed:?}: {why}");
    }
    let odd = [
        "*/0",
        "65535",
        "1-65535/65535",
        "5-1",
        "-",
        ",",
        "/",
        "L",
        "0W",
        "LW",
        "1#0",
        "#",
        "+",
        "ä",
        "@",
        "?/?",
        "1#L#L",
        "99999999999",
    ];
    for (at, field) in (0..5).flat_map(|at| odd.map(|field| (at, field))) {
        let mut fields = ["*"; 5];
        fields[at] = field;
        let times = Calendar::of(&definition(Timing::Cron(fields.join(" ")), "UTC"), 0);
        assert!(
            times.map_or_else(
                |why| why.contains("not a cron expression"),
                |times| times.count(0, DAY) <= 1_440
            ),
            "{fields:?}"
        );
    }
}

#[test]
fn a_zone_is_found_in_any_case_or_another_one_is_suggested() {
    assert_eq!(zone::find(" europe/BERLIN ").unwrap().iana_name(), Some("Europe/Berlin"));
    for (name, advice) in [
        ("Europe/Berln", "Europe/Berlin?"),
        ("Berlin", "Europe/Berlin?"),
        ("new york", "America/New_York?"),
        ("UTC+2", "IANA"),
        ("../../etc/localtime", "IANA"),
        ("", "IANA"),
    ] {
        assert!(
            zone::find(name).is_err() && zone::advice(name).contains(advice),
            "{name:?}: {}",
            zone::advice(name)
        );
    }
    assert!(zone::find("Etc/Unknown").is_err());
}

/// Returns a shard whose queue `jobs` has `count` schedules, created `ago` milliseconds ago.
fn with_schedules(
    data: &std::path::Path,
    count: usize,
    definition: &Definition,
    ago: Millis,
) -> Stepped {
    let mut stepped = Stepped::start(data);
    let created = stepped.shard.state.create_queue("jobs", QueueOptions::for_new_queues());
    stepped.shard.log.push(stepped.shard.clock.now(), created);
    stepped.shard.commit().unwrap();
    let queue = stepped.shard.state.queue_named("jobs").unwrap().id;
    let change = Change::create(definition.clone(), stepped.shard.clock.wall() - ago);
    for number in 0..count {
        let key = (queue, Arc::from(number.to_string()));
        stepped
            .shard
            .log
            .push(stepped.shard.clock.now(), Body::Schedule { key, change: change.clone() });
    }
    stepped.shard.commit().unwrap();
    stepped
}

fn depth(stepped: &Stepped) -> usize {
    usize::try_from(stepped.shard.state.queue_named("jobs").unwrap().next_seq()).unwrap()
}

/// Runs turns until no schedule is due.
fn rest(stepped: &mut Stepped) {
    while stepped.shard.next_schedule().is_some_and(|at| at <= stepped.shard.clock.now()) {
        stepped.turn();
    }
}

async fn ask(stepped: &mut Stepped, operation: Operation) -> Result<wire::ScheduleInfo, String> {
    stepped.send(Command::operation(CLIENT, operation));
    while stepped.is_silent() {
        stepped.turn();
    }
    let frame = stepped.frames().await.pop().unwrap();
    match frame.opcode == Opcode::Error as u8 {
        true => Err(wire::Error::decode(frame.payload).unwrap().message),
        false => Ok(wire::ScheduleInfo::decode(frame.payload).unwrap()),
    }
}

fn hourly(name: &str) -> wire::ScheduleSet {
    wire::ScheduleSet {
        queue: "jobs".to_owned(),
        name: name.to_owned(),
        every_ms: Some(HOUR),
        ..wire::ScheduleSet::default()
    }
}

#[tokio::test]
async fn clients_are_served_while_all_schedules_are_due_and_more_schedules_are_refused() {
    let data = tempfile::tempdir().unwrap();
    let mut stepped =
        with_schedules(data.path(), SCHEDULES_MAX, &definition(Timing::Every(DAY), "UTC"), DAY);
    stepped.turn();
    assert!((1..=RUNS_PER_TURN).contains(&depth(&stepped)));
    let refusal =
        ask(&mut stepped, Operation::ScheduleCreate(hourly("one-more"))).await.unwrap_err();
    assert!(refusal.contains("20000 schedules"), "{refusal}");
    assert!(depth(&stepped) < SCHEDULES_MAX / 2, "the client has not waited for all of them");
    rest(&mut stepped);
    assert_eq!(depth(&stepped), SCHEDULES_MAX);
    assert!(
        stepped.shard.next_schedule().unwrap() > stepped.shard.clock.now() + HOUR,
        "none needs a turn before its next time"
    );
}

#[tokio::test]
async fn the_messages_of_all_schedules_have_a_limit() {
    let data = tempfile::tempdir().unwrap();
    let mut large = definition(Timing::Every(DAY), "UTC");
    large.message.payload = vec![7; SCHEDULE_MESSAGE_BYTES_MAX].into();
    let mut stepped =
        with_schedules(data.path(), SCHEDULES_BYTES_MAX / SCHEDULE_MESSAGE_BYTES_MAX, &large, DAY);
    stepped.turn();
    assert!((1..=8).contains(&depth(&stepped)), "a turn takes few large messages");

    let refusal =
        ask(&mut stepped, Operation::ScheduleCreate(hourly("one-more"))).await.unwrap_err();
    assert!(refusal.contains("32MiB"), "{refusal}");
    ask(
        &mut stepped,
        Operation::ScheduleUpdate(wire::ScheduleSet {
            payload: Some("small".into()),
            ..hourly("0")
        }),
    )
    .await
    .unwrap();
    ask(&mut stepped, Operation::ScheduleCreate(hourly("one-more"))).await.unwrap();
}

#[tokio::test]
async fn stored_schedule_with_an_unknown_zone_loads_and_reports_the_cause() {
    let data = tempfile::tempdir().unwrap();
    drop(with_schedules(
        data.path(),
        1,
        &definition(Timing::Cron("0 3 * * *".to_owned()), "Mars/Olympus"),
        3 * DAY,
    ));
    let mut stepped = Stepped::start(data.path());
    rest(&mut stepped);
    let name =
        wire::ScheduleName { queue: "jobs".to_owned(), name: "0".to_owned(), ..Default::default() };
    let info = ask(&mut stepped, Operation::ScheduleInfo(name)).await.unwrap();
    assert!(
        info.cause == "unknown-times" && info.cause_text.contains("Mars/Olympus") && info.runs == 0,
        "{info:?}"
    );
    let overdue_ms = |stepped: &Stepped| {
        let queue = stepped.shard.state.queue_named("jobs").unwrap();
        stepped.shard.view().queue_stats(queue, false).schedule_overdue_ms
    };
    assert!(overdue_ms(&stepped) >= 3 * DAY);

    let update = wire::ScheduleSet { every_ms: None, tz: Some("UTC".to_owned()), ..hourly("0") };
    let info = ask(&mut stepped, Operation::ScheduleUpdate(update)).await.unwrap();
    assert!(info.cause.is_empty() && info.next.len() == 5, "{info:?}");
    rest(&mut stepped);
    assert_eq!(overdue_ms(&stepped), 0);
}
