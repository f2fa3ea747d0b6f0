//! Compares the verdicts with the table for users, and with the one in the module's header.

use super::*;

const FACTS: Facts = Facts {
    consumer: ConsumerState::Subscribed,
    is_recalled: false,
    is_shared_try: false,
    is_extra_try: false,
    has_zero_length: false,
    has_receipt: false,
    lost_attempts: LOST_ATTEMPTS_MAX - 1,
    is_last_crash: false,
    releases: 1,
    is_last_attempt: false,
    on_failure: OnFailure::Dlq,
};
const STOPPING: Facts = Facts { consumer: ConsumerState::Stopping, ..FACTS };
const NACK: End = End::Nack { delay_ms: None };
const CUT_OFF: End = End::Nack { delay_ms: Some(0) };
const TIMEOUT: End = End::Timeout { is_behind_in_run: false };
const BROKEN: Hangup = Hangup { is_graceful: false, follows_pause: false, is_draining: false };

fn hang_up(hangup: Hangup, claims: bool, is_concurrent: bool, activity: Activity) -> End {
    let is_oldest = activity == Activity::Running;
    let job = Job { activity, is_oldest, is_in_sequence: false, is_in_split_batch: false };
    End::Disconnect(hangup.classify(claims, is_concurrent), job)
}

/// Returns the verdicts for all kinds of consumer whose connection ends in this way.
fn after(hangup: Hangup, activity: Activity) -> Vec<Verdict> {
    let kinds = [(false, false), (false, true), (true, false), (true, true)];
    let ends =
        kinds.map(|(claims, is_concurrent)| hang_up(hangup, claims, is_concurrent, activity));
    ends.map(|end| decide(end, FACTS)).to_vec()
}

/// Returns the verdicts for an event of the guide's table.
fn verdicts_for(event: &str) -> Vec<Verdict> {
    let one = |end, facts| vec![decide(end, facts)];
    let has = |words| event.contains(words);
    if has("handler fails") {
        one(NACK, FACTS)
    } else if has("rejects") {
        one(End::Reject, FACTS)
    } else if has("snoozes") {
        one(End::Snooze { delay_ms: Some(100) }, FACTS)
    } else if has("releases") {
        [FACTS, Facts { is_recalled: true, ..FACTS }].map(|it| decide(End::Release, it)).to_vec()
    } else if has("fourth time in a row") {
        let crash = |is_concurrent| hang_up(BROKEN, true, is_concurrent, Activity::Running);
        let facts = Facts { lost_attempts: 3, ..FACTS };
        [TIMEOUT, crash(false), crash(true)].map(|end| decide(end, facts)).to_vec()
    } else if has("fifth time alone") {
        let crash = |is_concurrent| hang_up(BROKEN, true, is_concurrent, Activity::Running);
        [false, true].map(|it| decide(crash(it), Facts { is_last_crash: true, ..FACTS })).to_vec()
    } else if has("lease expires") {
        one(TIMEOUT, FACTS)
    } else if has("consume loop") {
        one(NACK, STOPPING)
    } else if has("returns a prefetched") {
        let closed = after(Hangup { is_graceful: true, ..BROKEN }, Activity::Prefetched);
        [one(End::Release, STOPPING), closed].concat()
    } else if has("outlasts") {
        one(CUT_OFF, STOPPING)
    } else if has("job runs") {
        after(BROKEN, Activity::Running)
    } else if has("is prefetched") {
        after(BROKEN, Activity::Prefetched)
    } else if has("shared limit") {
        after(BROKEN, Activity::WaitingForSlot)
    } else if has("shared try") {
        one(NACK, Facts { is_shared_try: true, ..FACTS })
    } else if has("extra try") {
        let facts = Facts { is_extra_try: true, is_last_attempt: true, ..FACTS };
        let crash = hang_up(BROKEN, true, false, Activity::Running);
        [NACK, TIMEOUT, crash].map(|end| decide(end, facts)).to_vec()
    } else if has("key run") {
        let ends = [End::BehindFailure { is_nack: true }, End::Timeout { is_behind_in_run: true }];
        [ends.map(|end| decide(end, FACTS)).to_vec(), after(BROKEN, Activity::BehindInRun)].concat()
    } else if has("operator") {
        one(End::OperatorRetry, Facts { is_last_attempt: true, ..FACTS })
    } else if has("restarts") {
        let drained =
            hang_up(Hangup { is_draining: true, ..BROKEN }, true, true, Activity::Running);
        [End::Abandoned, drained].map(|end| decide(end, FACTS)).to_vec()
    } else if has("paused") {
        after(Hangup { follows_pause: true, ..BROKEN }, Activity::Running)
    } else {
        panic!("add a case for the row `{event}`")
    }
}

#[test]
fn the_guide_says_when_an_attempt_is_used() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guides/retries.md");
    let page = std::fs::read_to_string(path).unwrap();
    let section = page.split("\n## ").find(|it| it.starts_with("When an attempt is used")).unwrap();
    let rows = Vec::from_iter(section.lines().filter(|line| line.starts_with("| ")).skip(1));
    assert_eq!(rows.len(), 19, "each case has a row");

    for row in rows {
        let [_, event, attempt, next, _] = Vec::from_iter(row.split('|').map(str::trim))[..] else {
            panic!("`{row}` does not have three cells");
        };
        for verdict in verdicts_for(event) {
            let uses_attempt = if verdict.cost == Cost::Attempt { "yes" } else { "no" };
            let delivery = match verdict.next {
                Next::Requeue | Next::Retry { delay_ms: Some(0) } => "at once",
                Next::Retry { delay_ms: Some(_) } => "after the requested delay",
                Next::Retry { delay_ms: None } => "after the backoff",
                Next::AwaitClaim { .. } => "at once, unless",
                Next::DeadLetter(_) | Next::Drop(_) => "none",
            };
            assert!(attempt.starts_with(uses_attempt), "{row}: {verdict:?}");
            assert!(next.starts_with(delivery), "{row}: {verdict:?}");
        }
    }
}

#[test]
fn crashes_timeouts_and_stops_choose_a_place_and_a_consumer() {
    let crash = |is_concurrent, activity| hang_up(BROKEN, true, is_concurrent, activity);
    for (end, facts, place, recipient) in [
        (NACK, FACTS, Place::Alternating, Recipient::Another),
        (TIMEOUT, FACTS, Place::Provisional, Recipient::Another),
        (End::Release, STOPPING, Place::Kept, Recipient::Any),
        (End::Release, Facts { releases: 4, ..STOPPING }, Place::Alternating, Recipient::Any),
        (CUT_OFF, STOPPING, Place::Kept, Recipient::Successor),
        (crash(false, Activity::Prefetched), FACTS, Place::Kept, Recipient::Any),
        (crash(false, Activity::Running), FACTS, Place::Kept, Recipient::Successor),
        (crash(true, Activity::Prefetched), FACTS, Place::Forfeited, Recipient::Any),
        (crash(true, Activity::Running), FACTS, Place::Forfeited, Recipient::Successor),
    ] {
        let verdict = decide(end, facts);
        assert_eq!((verdict.place, verdict.recipient), (place, recipient), "{end:?}");
    }
}
