//! A Rust worker under the same failures as the workers of the other languages. The test binary
//! runs itself again as the worker.

use std::io::Write as _;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prost::Message as _;
use qwerq::{Client, ConsumeOptions, Delivery, Error, Settlement};
use tokio::sync::Semaphore;

use crate::disturbances;

/// This variable is set in the worker process.
const IS_WORKER: &str = "QWERQ_TEST_IS_WORKER";

#[test]
fn a_worker_survives_every_disturbance_and_loses_nothing() {
    if std::env::var_os(IS_WORKER).is_some() {
        tokio::runtime::Runtime::new()
            .expect("threads are left")
            .block_on(work())
            .expect("a worker ends well");
        // Exit before the test harness prints its summary, which is not worker output.
        std::process::exit(0);
    }
    disturbances::survives(|| {
        let mut worker = Command::new(std::env::current_exe().expect("this test has a file"));
        let name = "rust_worker::a_worker_survives_every_disturbance_and_loses_nothing";
        worker.args(["--exact", name, "--nocapture", "--test-threads=2"]).env(IS_WORKER, "1");
        worker
    });
}

/// Handles orders until SIGTERM.
async fn work() -> Result<(), Error> {
    let address = std::env::var("QWERQ_BROKER").expect("the test names the broker");
    let client = Client::builder(address).wait(Duration::from_secs(60)).connect().await?;
    client.close_on_signals().expect("signals can be heard");
    print_line("ready");
    let mut orders =
        client.consume("orders", ConsumeOptions::new().group("billing").concurrency(16)).await?;
    let free = Arc::new(Semaphore::new(16));
    while let Some(order) = orders.next().await {
        let order = order?;
        let place = Arc::clone(&free).acquire_owned().await.expect("nobody closes it");
        tokio::spawn(async move {
            handle(order).await;
            drop(place);
        });
    }

    // The connection may also be cut during the close.
    match client.close().await {
        Err(Error::Disconnected { .. }) | Ok(()) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn handle(order: Delivery) {
    let id = Order::decode(order.payload.clone()).expect("the broker checks the contract").id;
    print_event("works", &id);
    if id == "poison" {
        let settlement = Settlement::Nack { delay: None, reason: "no such customer".to_owned() };
        order.settle(settlement).expect("an ended lease is no error");
    } else if order.ack_confirmed().await.is_ok() {
        print_event("acked", &id);
    }
}

/// The only field of the contract that this worker reads.
#[derive(prost::Message)]
struct Order {
    #[prost(string, tag = "1")]
    id: String,
}

fn print_event(what: &str, id: &str) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is right").as_micros();
    print_line(&format!("{what} {id} {now}"));
}

/// Prints a line directly, because the test harness would capture `println!`.
fn print_line(line: &str) {
    writeln!(std::io::stdout(), "{line}").expect("the test reads");
}
