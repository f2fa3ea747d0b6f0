//! How jobs are spread over workers: retries, prefetch, recalls, unique keys and shared limits.

use qwerq_core::dispatch::SymptomKind;
use qwerq_core::{QueueOptions, Rate};

use crate::fleet::{Fleet, HOUR_MS, Settings, WORKER};
use crate::random::Random;

const FIXED_PREFETCH: Settings = Settings { is_adaptive: false, ..WORKER };

fn sessions(fleet: &Fleet) -> Vec<u64> {
    fleet.started.iter().map(|job| job.subscription.session.0).collect()
}

fn queues(fleet: &Fleet) -> Vec<u32> {
    fleet.started.iter().map(|job| job.queue.0).collect()
}

#[test]
fn idle_workers_take_turns() {
    let mut fleet = Fleet::new(1);
    (0..3).for_each(|_| _ = fleet.start(WORKER));
    for _ in 0..6 {
        fleet.publish(0, &[1]);
        fleet.finish();
    }
    assert_eq!(sessions(&fleet), [1, 2, 3, 1, 2, 3]);
}

#[test]
fn a_retry_prefers_another_worker_even_if_that_one_has_more_jobs() {
    let mut fleet = Fleet::new(1);
    fleet.start(Settings { slots: 2, concurrency: 2, ..WORKER });
    fleet.start(Settings { is_broken: true, ..WORKER });
    fleet.publish(0, &[1_000, 1]);
    fleet.finish();
    assert_eq!(sessions(&fleet), [1, 2, 1]);
}

#[test]
fn a_worker_with_slow_jobs_prefetches_only_if_it_asks_to() {
    for (settings, in_flight) in [(WORKER, 1), (FIXED_PREFETCH, 32)] {
        let mut fleet = Fleet::new(1);
        fleet.start(settings);
        fleet.publish(0, &[500; 40]);
        fleet.run(1_200);
        assert_eq!(fleet.dispatch.in_flight(), in_flight);
    }
}

#[test]
fn fast_handlers_keep_their_rate_over_any_link() {
    for (latency_ms, duration_ms, count) in
        [(1, 1, 500), (10, 1, 2_000), (10, 90, 50), (150, 1, 2_000)]
    {
        let [adaptive, fixed] = [WORKER, FIXED_PREFETCH].map(|settings| {
            let mut fleet = Fleet::new(1);
            fleet.start(Settings { latency_ms, ..settings });
            fleet.publish(0, &vec![duration_ms; count]);
            fleet.finish()
        });
        assert!(adaptive * 95 <= fixed * 100, "{adaptive} ms, not {fixed}, at {latency_ms} ms");
    }
}

#[test]
fn no_worker_idles_while_a_job_waits_even_if_three_start_late() {
    for (settings, allowed_ms) in [(WORKER, 20), (FIXED_PREFETCH, 300)] {
        let mut fleet = Fleet::new(1);
        fleet.start(settings);
        fleet.publish(0, &[3_000, 300, 700, 1_500].repeat(10));
        fleet.run(1_000);
        (0..3).for_each(|_| _ = fleet.start(settings));
        fleet.finish();
        assert_eq!(fleet.started.len(), 40);
        assert!(fleet.longest_idle_ms <= allowed_ms, "idle for {} ms", fleet.longest_idle_ms);
    }
}

#[test]
fn a_job_does_not_wait_behind_a_handler_that_has_lost_its_lease() {
    let mut fleet = Fleet::new(1);
    fleet.start(WORKER);
    fleet.publish(0, &[HOUR_MS]);
    fleet.run(10);
    fleet.purge(0);
    fleet.publish(0, &[1]);
    fleet.run(10);
    fleet.start(WORKER);
    assert!(fleet.finish() < 300);
}

#[test]
fn a_unique_key_has_one_copy_leased_and_one_waiting() {
    let mut fleet = Fleet::new(1);
    fleet.start(FIXED_PREFETCH);
    fleet.start(WORKER);
    for _ in 0..50 {
        fleet.publish_unique(7, 1_000);
        fleet.run(10);
    }
    fleet.finish();
    assert_eq!(fleet.started.len(), 2);
}

#[test]
fn a_job_that_reports_progress_does_not_hang() {
    let mut fleet = Fleet::new(1);
    let worker = fleet.start(WORKER);
    fleet.publish(0, &[9 * HOUR_MS]);
    fleet.run(10);
    let hangs = |fleet: &Fleet, hours| {
        let queue = fleet.queue(0);
        let found = fleet.dispatch.symptoms(queue, queue.group("g").unwrap(), hours * HOUR_MS);
        found.iter().any(|symptom| symptom.kind == SymptomKind::Hanging { seq: 0 })
    };
    assert!(hangs(&fleet, 2));
    fleet.dispatch.note_alive(2 * HOUR_MS, worker, fleet.started[0].lease_id);
    assert_eq!([hangs(&fleet, 3), hangs(&fleet, 4)], [false, true]);
}

#[test]
fn queues_that_share_a_limit_take_turns() {
    let mut fleet = Fleet::new(3);
    (0..3).for_each(|queue| fleet.publish(queue, &[300; 3]));
    fleet.start(WORKER);
    fleet.run(400);
    assert_eq!(fleet.dispatch.in_flight(), 1);
    fleet.finish();
    assert_eq!(queues(&fleet), [0, 1, 2].repeat(3));
}

#[test]
fn queues_share_a_limit_in_proportion_to_their_weights() {
    let durations = [(2, 2), (20, 20), (45, 45), (70, 70), (150, 150), (5, 150), (150, 5), (5, 40)];
    let mut unfair = Vec::new();
    for slots in [1, 4, 16] {
        for (heavy_ms, light_ms) in durations {
            let mut fleet = Fleet::new(2);
            fleet.publish(0, &[heavy_ms; 300]);
            fleet.publish(1, &[light_ms; 100]);
            fleet.start(Settings { slots, concurrency: slots, first_weight: 10, ..WORKER });
            while fleet.started.len() < 242 {
                fleet.run(10);
            }

            // The first two rounds fill the prefetch. The next 20 have one light job each,
            // give or take 10%.
            let light = queues(&fleet)[22..242].iter().filter(|queue| **queue == 1).count();
            if !(19..=22).contains(&light) {
                unfair.push(format!("{slots} slots, {heavy_ms} and {light_ms} ms: {light}"));
            }
        }
    }
    assert!(unfair.is_empty(), "{unfair:#?}");
}

#[test]
fn weights_hold_beside_lanes_and_limits() {
    let plain = QueueOptions::for_new_queues;
    let rate = Some(Rate { count: 10_000, span_ms: 1_000 });
    let any_jobs = &[(1, 150), (1, 20), (4, 150), (4, 20)][..];
    let cases = [
        ("lanes", QueueOptions { lane_by: "tenant".to_owned(), ..plain() }, any_jobs),
        ("a high limit", QueueOptions { max_in_flight: 100, ..plain() }, any_jobs),
        ("a high rate", QueueOptions { rate, ..plain() }, any_jobs),
        ("a limit of 1", QueueOptions { max_in_flight: 1, ..plain() }, &[(1, 150)][..]),
        ("a lane limit of 1", QueueOptions { lane_max_in_flight: 1, ..plain() }, &[(1, 150)][..]),
    ];

    let mut unfair = Vec::new();
    for (name, options, jobs) in cases {
        for &(slots, job_ms) in jobs {
            let mut fleet = Fleet::with_options(2, &options);
            fleet.commit_ms = 3;
            fleet.publish(0, &[job_ms; 150]);
            fleet.publish(1, &[job_ms; 80]);
            fleet.start(Settings { slots, concurrency: slots, first_weight: 10, ..WORKER });
            while fleet.started.len() < 132 && fleet.now < 60_000 {
                fleet.run(10);
            }

            let light = queues(&fleet)[22..132].iter().filter(|queue| **queue == 1).count();
            if !(9..=12).contains(&light) {
                unfair.push(format!("{name}, {slots} slots, {job_ms} ms: {light}"));
            }
        }
    }
    assert!(unfair.is_empty(), "{unfair:#?}");
}

#[test]
fn a_slow_weighted_handler_beside_a_fast_one_prefetches_one_job_under_lanes_or_limits() {
    let lanes = QueueOptions { lane_by: "tenant".to_owned(), ..QueueOptions::for_new_queues() };
    let limit = QueueOptions { max_in_flight: 10, ..QueueOptions::for_new_queues() };
    for options in [lanes, limit] {
        let mut fleet = Fleet::with_queues(&[options, QueueOptions::for_new_queues()]);
        fleet.publish(0, &[300; 20]);
        fleet.publish(1, &[2; 400]);
        fleet.start(Settings { slots: 4, first_weight: 10, ..WORKER });
        for _ in 0..70 {
            fleet.run(10);
            assert!(fleet.leased(0) <= 2, "{} leases at {} ms", fleet.leased(0), fleet.now);
        }
    }
}

#[test]
fn weights_hold_between_a_limited_queue_and_a_plain_one_with_other_durations() {
    for (slots, heavy_ms, light_ms) in [(4, 150, 2), (4, 2, 150), (4, 60, 60), (8, 90, 40)] {
        let limited = QueueOptions { max_in_flight: 100, ..QueueOptions::for_new_queues() };
        let mut fleet = Fleet::with_queues(&[limited, QueueOptions::for_new_queues()]);
        fleet.commit_ms = 3;
        fleet.publish(0, &[heavy_ms; 170]);
        fleet.publish(1, &[light_ms; 80]);
        fleet.start(Settings { slots, concurrency: slots, first_weight: 10, ..WORKER });
        while fleet.started.len() < 132 && fleet.now < 60_000 {
            fleet.run(10);
        }

        let light = queues(&fleet)[22..132].iter().filter(|queue| **queue == 1).count();
        assert!((9..=12).contains(&light), "{slots} slots, {heavy_ms} and {light_ms} ms: {light}");
    }
}

#[test]
fn an_empty_weighted_queue_does_not_keep_the_slot_during_its_ack() {
    let options = QueueOptions { lane_max_messages: 100, ..QueueOptions::for_new_queues() };
    let mut fleet = Fleet::with_options(2, &options);
    fleet.commit_ms = 50;
    fleet.publish(0, &[150]);
    fleet.publish(1, &[150]);
    fleet.start(Settings { first_weight: 10, ..WORKER });
    fleet.run(170);
    assert_eq!(queues(&fleet), [0, 1]);
}

#[test]
fn a_weighted_queue_that_waits_for_its_rate_leaves_the_slot_to_others() {
    let rate = Some(Rate { count: 1, span_ms: 1_000 });
    let mut fleet =
        Fleet::with_options(2, &QueueOptions { rate, ..QueueOptions::for_new_queues() });
    fleet.commit_ms = 3;
    // The rate waits one interval after startup.
    fleet.run(1_100);
    fleet.publish(0, &[150; 2]);
    fleet.publish(1, &[150]);
    fleet.start(Settings { first_weight: 10, ..WORKER });
    fleet.run(170);
    assert_eq!(queues(&fleet), [0, 1]);
}

#[test]
fn a_worker_can_crash_while_its_turn_waits_for_an_ack() {
    let weighted = Settings { first_weight: 10, ..WORKER };
    let options = QueueOptions { max_in_flight: 1, ..QueueOptions::for_new_queues() };
    let mut fleet = Fleet::with_options(2, &options);
    fleet.commit_ms = 50;
    fleet.publish(0, &[150; 2]);
    fleet.publish(1, &[150]);
    let worker = fleet.start(weighted);
    fleet.run(170);
    assert_eq!(queues(&fleet), [0]);

    fleet.crash(worker);
    fleet.start(weighted);
    fleet.finish();
    assert_eq!(fleet.started.len(), 3);
}

#[test]
fn a_queue_with_a_weight_saves_no_turns_while_it_is_empty() {
    let mut fleet = Fleet::new(2);
    fleet.start(Settings { first_weight: 3, ..WORKER });
    fleet.publish(1, &[300; 30]);
    fleet.run(6_000);
    fleet.started.clear();
    fleet.publish(0, &[300; 6]);
    fleet.finish();
    assert_eq!(queues(&fleet)[..8], [0, 1, 0, 0, 0, 1, 0, 0]);
}

#[test]
fn a_handler_with_a_lower_concurrency_leaves_shared_slots_to_others() {
    let mut fleet = Fleet::new(2);
    fleet.start(Settings { slots: 3, ..WORKER });
    fleet.publish(0, &[[1; 20], [1_000; 20]].concat());
    fleet.run(500);
    fleet.publish(1, &[1_000]);
    fleet.run(5);
    assert_eq!(queues(&fleet).last(), Some(&1));
}

#[test]
fn a_crash_costs_no_attempt_of_a_job_that_waited_for_a_shared_slot() {
    // After fast jobs the worker prefetches, so the broker cannot tell which job was running.
    for (fast_jobs, attempts) in [(0, [2, 1, 1]), (20, [1, 1, 1])] {
        let mut fleet = Fleet::new(3);
        let worker = fleet.start(WORKER);
        fleet.publish(0, &vec![1; fast_jobs]);
        fleet.finish();
        (0..3).for_each(|queue| fleet.publish(queue, &[500]));
        fleet.run(100);
        fleet.crash(worker);

        fleet.started.clear();
        fleet.start(WORKER);
        fleet.finish();
        fleet.started.sort_by_key(|job| job.queue);
        assert_eq!(fleet.started.iter().map(|job| job.attempt).collect::<Vec<_>>(), attempts);
    }
}

#[test]
fn random_fleets_finish_every_job_and_leave_no_worker_idle() {
    for seed in 0..100 {
        println!("seed {seed}");
        let mut dice = Random::new(seed);
        let queues = dice.within_u32(1, 4);
        let mut fleet = Fleet::new(queues);
        let mut workers = Vec::new();
        for _ in 0..60 {
            let queue = dice.within_u32(0, queues - 1);
            match dice.below(12) {
                0 if !workers.is_empty() => fleet.crash(workers.remove(0)),
                1 | 2 => {
                    let slots = dice.within_u32(1, 3);
                    workers.push(fleet.start(Settings {
                        slots,
                        concurrency: dice.within_u32(1, slots),
                        is_adaptive: !dice.one_in(4),
                        latency_ms: dice.below(12),
                        is_broken: dice.one_in(6),
                        first_weight: dice.within_u32(1, 3),
                    }));
                }
                3 if dice.one_in(4) => fleet.purge(queue),
                4..=6 => fleet.publish_unique(dice.below(2), dice.below(300)),
                7 | 8 => fleet.publish(queue, &[dice.below(2_000)]),
                _ => fleet.publish(queue, &[dice.below(5); 6]),
            }
            fleet.run(dice.below(80));
        }

        fleet.start(WORKER);
        fleet.finish();
        assert!(fleet.longest_idle_ms <= 500, "idle for {} ms", fleet.longest_idle_ms);
    }
}
