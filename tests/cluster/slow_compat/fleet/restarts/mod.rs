//! Planned restarts under steady traffic fail no call, and lose or double no event.
//!
//! Four services, one in each language, form a ring. Ten times a second, each submits the event
//! `placed ORDER`, checks its receipt, and calls the next service's `checkout`. That
//! handler calls its own neighbour's `charge`, and publishes `paid ORDER`. Each handler takes 250 ms.
//!
//! A service logs `checkout ORDER`, `charge ORDER`, `replied ORDER` and `failed ORDER: ERROR`. It
//! prints `ready`, and then follows the files `start`, `stop` and `close` in its working directory.
//! After `stop` it prints the number of its orders.

mod rust_service;
mod services;

use std::collections::BTreeMap;

use qwerq::{Client, ConsumeOptions, QueueOptions, StartAt};
use tokio::runtime::Runtime;

use super::brokers::{Cluster, NODES, SingleBroker};
use crate::support::broker::binary;
use crate::support::patience::awaited;
use services::{LANGUAGES, Services};

#[test]
fn restarting_three_nodes_in_turn_fails_no_call_and_loses_no_event() {
    let mut cluster = Cluster::start(binary());
    run_through(&cluster.addresses(), |services| {
        for id in NODES {
            // A restart of a follower would prove little.
            if cluster.nodes.leader() != id {
                let transfer =
                    cluster.nodes.run_anywhere(&["cluster", "transfer", &id.to_string()]);
                assert!(transfer.status.success(), "{transfer:?}");
                services.until_traffic_flows();
            }
            cluster.restart_node(id);
            services.until_traffic_flows();
        }
    });
}

#[test]
fn restarting_a_single_broker_fails_no_call_and_loses_no_event() {
    let mut broker = SingleBroker::start(binary());
    run_through(&broker.address(), |services| {
        for _ in 0..3 {
            broker.restart();
            services.until_traffic_flows();
        }
    });
}

/// Runs the services through `restarts`, and checks every order.
fn run_through(brokers: &str, restarts: impl FnOnce(&Services)) {
    let runtime = Runtime::new().expect("a runtime");
    let client = runtime.block_on(Client::connect(brokers)).expect("a broker is ready");
    runtime.block_on(awaited("the queues are created", create_queues(&client)));
    let Some(services) = Services::start(brokers) else { return };

    services.until_traffic_flows();
    restarts(&services);
    let (counts, log) = services.finish();

    let failures: Vec<&String> = log.iter().filter(|line| line.starts_with("failed ")).collect();
    assert!(failures.is_empty(), "{failures:#?}");

    let events = runtime.block_on(awaited("the stream is read", read_events(&client)));
    let mut occurrences: BTreeMap<&str, usize> = BTreeMap::new();
    for line in log.iter().chain(&events) {
        *occurrences.entry(line).or_default() += 1;
    }
    for (language, count) in counts {
        for step in ["checkout", "charge", "paid", "replied"] {
            for number in 0..count {
                let line = format!("{step} {language}-{number}");
                assert_eq!(occurrences.get(line.as_str()), Some(&1), "{line}");
            }
        }

        let prefix = format!("placed {language}-");
        let placed: Vec<&str> =
            events.iter().filter_map(|event| event.strip_prefix(&prefix)).collect();
        let submitted: Vec<String> = (0..count).map(|number| number.to_string()).collect();
        assert_eq!(placed, submitted, "the events of {language} are stored once and in order");
        println!("{language}: {count} orders");
    }
}

async fn create_queues(client: &Client) {
    let stream = QueueOptions { mode: Some("stream".to_owned()), ..QueueOptions::default() };
    client.create_queue("events", stream).await.expect("the name is free");
    for language in LANGUAGES {
        for name in [format!("checkout-{language}"), format!("charge-{language}")] {
            client.create_queue(&name, QueueOptions::default()).await.expect("the name is free");
        }
    }
}

async fn read_events(client: &Client) -> Vec<String> {
    let end = client.queue_info("events").await.expect("the stream exists").next_seq;
    let options = ConsumeOptions::new().start_at(StartAt::Beginning);
    let mut reader = client.consume("events", options).await.expect("the stream exists");
    let mut events = Vec::new();
    for _ in 0..end {
        let event = reader.next().await.expect("it is open").expect("an event");
        events.push(String::from_utf8_lossy(&event.payload).into_owned());
        event.ack().expect("the client is open");
    }
    events
}
