//! Tests when a group has a problem. The step `symptoms` shows its problems, or `well`.

use qwerq_core::QueueOptions;
use qwerq_core::options::OnFailure;

use crate::scenario::Scenario;

/// Like `check` of `main.rs`, but it leaves out the deliveries. Messages are retried for ever.
#[track_caller]
fn check(steps: &str, wanted: &str) {
    let mut scenario = Scenario::new(QueueOptions {
        on_failure: OnFailure::RetryForever,
        ..QueueOptions::for_new_queues()
    });
    scenario.take(steps);
    let seen: Vec<_> =
        scenario.seen().into_iter().filter(|line| !line.starts_with("deliver")).collect();
    assert_eq!(seen.join("; "), wanted, "after: {steps}");
}

#[test]
fn missing_consumer_is_reported_after_half_a_minute() {
    check(
        "lease 30s; close; publish a; +29s; symptoms; +1s; symptoms; lease 30s; symptoms",
        "well; 1 without consumer 30 s; well",
    );
    check("publish a; crash; +0s; +29s; symptoms; +1s; symptoms", "well; 1 without consumer 30 s");
    // Workers that start only when there is work have the same time.
    check(
        "lease 30s; close; +900s; symptoms; publish a; +29s; symptoms; +1s; symptoms",
        "well; well; 1 without consumer 930 s",
    );
    check("publish a; symptoms; stop g; symptoms", "1 without consumer 0 s; well");
}

#[test]
fn a_client_that_fetches_is_a_consumer_between_its_fetches() {
    check(
        "publish a b; pull 90s x1; +40s; symptoms; ack a; +15s; symptoms; +15s; symptoms",
        "well; well; 1 without consumer 30 s",
    );
    check(
        "publish a; pull 9s x1; nack a 900s; +20s; pull 9s x1; +20s; pull 9s x1; +20s; symptoms",
        "well",
    );
}

#[test]
fn a_handler_hangs_when_it_takes_far_longer_than_its_lease_and_than_others() {
    check(
        "publish a; lease 30s; extend a 900s; +60s; symptoms; +1s; symptoms; ack a; symptoms",
        "well; a hangs 61 s; well",
    );
    check(
        "publish a; lease 600s; +599s; symptoms; extend a 600s; +2s; symptoms",
        "well; a hangs 601 s",
    );
    let slow = "publish a; lease 30s; extend a 900s; +100s; ack a; publish b; extend b 900s";
    check(&format!("{slow}; +300s; symptoms; +1s; symptoms"), "well; b hangs 301 s");

    // Time in the queue does not count, and the messages behind a hanging handler are not a second
    // problem.
    check(
        "publish a b; +900s; lease 30s x1; extend a 900s; symptoms; +61s; symptoms",
        "late 900 s; a hangs 61 s",
    );
}

#[test]
fn a_consumer_whose_attempts_fail_slowly_does_not_hang_on_its_prefetch() {
    let failing = "publish a b c; lease 30s; extend b 900s; extend c 900s; +25s; nack a 900s; \
        +25s; nack b 900s";
    check(
        &format!("{failing}; +20s; symptoms; +40s; symptoms; +1s; symptoms"),
        "well; well; c hangs 61 s",
    );
}

#[test]
fn a_key_is_stuck_when_its_failed_message_holds_up_others_for_half_a_minute() {
    let failing = "publish a/k b/k c/k; lease 900s; nack a 1s; +1s; symptoms; nack a 9s; +9s; \
        symptoms; +20s; symptoms";
    check(
        &format!("{failing}; +60s; symptoms; ack a; ack b; symptoms"),
        "well; well; a blocks 2, 1 keys 30 s; a blocks 2, 1 keys 90 s; well",
    );
    check(
        "publish a/k b/k c/l d/l; lease 900s; nack a 60s; nack c 60s; symptoms",
        "a blocks 1, 2 keys 0 s",
    );
    check(
        "publish a/k; pull 9s x1; nack a 60s; symptoms; publish b/k; symptoms",
        "well; a blocks 1, 1 keys 0 s",
    );
    check("publish a/k b/k; lease 900s; +59s; symptoms", "well");
}

#[test]
fn message_without_a_key_is_reported_after_ten_minutes_of_failures() {
    check(
        "publish a; lease 30s; nack a 1s; +1s; nack a 900s; +598s; symptoms; +1s; symptoms",
        "well; a fails 600 s",
    );
    check("publish a; lease 30s; nack a 3600s; +900s; symptoms", "well");
}

#[test]
fn a_group_is_late_by_the_time_that_a_message_could_have_been_delivered() {
    check(
        "publish a b; lease 900s x1; +59s; symptoms; +1s; symptoms; ack a; symptoms",
        "well; late 60 s; well",
    );
    check(
        "publish a b; lease 900s x1; nack a 300s; +310s; symptoms; +50s; symptoms",
        "well; late 60 s",
    );
    check("publish a b+300s; lease 900s x1; +310s; symptoms", "well");
    check(
        "limit g 1; publish a b; lease 900s; +60s; symptoms; stop g; symptoms",
        "at limit 60 s; well",
    );

    // Other keys can be late beside one that is stuck.
    check(
        "publish a/k b/k c d; lease 900s x1; nack a 900s; +60s; symptoms",
        "a blocks 1, 1 keys 60 s and late 60 s",
    );
}

#[test]
fn ten_minutes_with_bursts_retries_and_restarts_show_no_problem() {
    let mut scenario = Scenario::new(QueueOptions::for_new_queues());
    scenario.take("lease 30s x5");
    let mut acked = 0;
    let mut published = 0;
    let mut held = Vec::new();
    for second in 0..600 {
        // A burst takes the worker 20 s. It is away for 20 s at each restart, and one restart meets
        // a burst.
        let count = if second % 100 == 0 { 60 } else { 2 };
        let names: Vec<_> =
            (published..published + count).map(|n| format!("m{n}/k{}", n % 20)).collect();
        published += count;
        scenario.take(&format!("publish {}", names.join(" ")));
        match second % 150 {
            90 => {
                scenario.take("close");
                scenario.granted();
                held.clear();
            }
            110 => scenario.take("lease 30s x5"),
            _ => {}
        }

        held.extend(scenario.granted());
        scenario.take("+1s");
        assert_eq!(scenario.symptoms(), "well", "in second {second}");
        for lease in held.drain(..) {
            if lease.attempt < 3 && lease.name.ends_with("77") {
                scenario.nack(&lease);
            } else {
                scenario.ack(&lease);
                acked += 1;
            }
        }
    }
    assert!(acked + 20 > published, "{acked} of {published}");
}

#[test]
fn late_symptom_keeps_its_start_while_the_group_stays_behind() {
    check("publish a; +10s; publish b; +70s; pull 90s x1; ack a; symptoms", "late 70 s");
    let steps =
        "publish a b; +10s; publish c; +70s; pull 90s x1; symptoms; ack a; pull 90s x1; symptoms";
    check(steps, "late 80 s; late 70 s, begun 10 s earlier");
}

#[test]
fn few_keys_limit_a_group_even_if_no_consumer_is_idle() {
    let two_keys = "publish a/k b/l c/k d/l e/k f/l; lease 30s";
    check(&format!("{two_keys}; key-limit"), "2 keys for 1 slots");
    check(&format!("{two_keys}; batches 100; key-limit"), "2 keys for 100 slots");
    check("publish a/k b/l c/k d e f; lease 30s; batches 100; key-limit", "enough keys");
}
