//! [`RustService`]: the Rust member of the ring, which runs inside the test.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use qwerq::{Call, Client, Error, ErrorCode, Message, Receipt, Responder, ServeOptions};
use tokio::runtime::Runtime;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

use crate::support::patience::awaited;

const HANDLER_TIME: Duration = Duration::from_millis(250);

/// The default of the other clients.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The running service.
pub(super) struct RustService {
    shop: Shop,
    orders: JoinHandle<usize>,
    runtime: Runtime,
}

impl RustService {
    /// Returns once the service accepts calls.
    pub(super) fn start(brokers: &str, directory: &Path, log: File) -> RustService {
        let runtime = Runtime::new().expect("a runtime");
        let client = runtime.block_on(Client::connect(brokers)).expect("a broker is ready");
        let shop = Shop { client, log: Arc::new(log) };

        let serve = |queue| {
            let responder = shop.client.serve(queue, ServeOptions::default());
            runtime.block_on(responder).expect("the queue exists")
        };
        runtime.spawn(shop.clone().answer(serve("checkout-rust"), Shop::checkout));
        runtime.spawn(shop.clone().answer(serve("charge-rust"), Shop::charge));
        let orders = runtime.spawn(shop.clone().place_orders(directory.to_owned()));
        RustService { shop, orders, runtime }
    }

    /// Waits for the last order after `stop`, and returns the number of orders.
    pub(super) fn count_orders(&mut self) -> usize {
        self.runtime.block_on(awaited("the orders end", &mut self.orders)).expect("no panic")
    }

    pub(super) fn close(&self) {
        self.runtime.block_on(self.shop.client.close()).expect("everything is confirmed");
    }
}

#[derive(Clone)]
struct Shop {
    client: Client,
    log: Arc<File>,
}

impl Shop {
    /// Runs `handler` for each call, in a task of its own.
    async fn answer<F>(self, mut responder: Responder, handler: fn(Shop, String) -> F)
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        while let Some(call) = responder.next().await {
            let call: Call = call.expect("the responder stays open");
            let order = String::from_utf8_lossy(&call.payload).into_owned();
            let handling = call.run_as_handler(handler(self.clone(), order.clone()));
            tokio::spawn(async move {
                // The caller notices if the answer cannot be sent.
                let _ = match handling.await {
                    Ok(()) => call.reply(Message::new(order)),
                    Err(error) => call.fail(ErrorCode::Internal, error.to_string()),
                };
            });
        }
    }

    async fn checkout(self, order: String) -> Result<(), Error> {
        self.log(&format!("checkout {order}"));
        sleep(HANDLER_TIME).await;
        self.client.call("charge-python", Message::new(order.clone()), CALL_TIMEOUT).await?;
        self.client.publish("events", Message::new(format!("paid {order}"))).await?;
        Ok(())
    }

    async fn charge(self, order: String) -> Result<(), Error> {
        self.log(&format!("charge {order}"));
        sleep(HANDLER_TIME).await;
        Ok(())
    }

    async fn place_orders(self, directory: PathBuf) -> usize {
        while !directory.join("start").exists() {
            sleep(Duration::from_millis(50)).await;
        }

        let events = self.client.publisher("events");
        let mut orders = JoinSet::new();
        while !directory.join("stop").exists() {
            let order = format!("rust-{}", orders.len());
            let placed = events.submit(Message::new(format!("placed {order}"))).await;
            orders.spawn(self.clone().finish(order, placed.expect("the client is open")));
            sleep(Duration::from_millis(100)).await;
        }
        orders.join_all().await.len()
    }

    async fn finish(self, order: String, placed: Receipt) {
        let call = self.client.call("checkout-python", Message::new(order.clone()), CALL_TIMEOUT);
        match tokio::try_join!(call, placed) {
            Ok(_) => self.log(&format!("replied {order}")),
            Err(error) => self.log(&format!("failed {order}: {error}")),
        }
    }

    /// Appends a line in one write, because all services share the file.
    fn log(&self, line: &str) {
        self.log.as_ref().write_all(format!("{line}\n").as_bytes()).expect("the log is writable");
    }
}
