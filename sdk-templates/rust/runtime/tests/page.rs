//! Compiles and tests the code of docs/clients/rust.md and rust-types.md, and uses the methods that
//! those pages only name. A test of the workspace checks that each line of their code is here; only
//! the place of the lock is added.

#![expect(dead_code, reason = "the page shows code for others to run")]

use std::collections::HashMap;
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use qwerq::prost_types::Timestamp;
use qwerq::{
    App, Client, ConsumeOptions, Ctx, Message, PublishOptions, State, Status as CallStatus,
};
use qwerq::{DeadLetterFilter, RedriveTo, ScheduleOptions, SharedLimit, StartAt};
use qwerq::{HandlerFuture, Hooks, Next, PublishEnd, Publishing};

/// The first program of the page, and its test.
mod worker {
    use qwerq::{App, Failure};

    /// The fields that this service reads.
    #[qwerq::queue("orders.created", subset, schema = "tests/contracts")]
    #[derive(Clone, PartialEq)]
    struct Order {
        id: String,
        customer_id: String,
    }

    #[qwerq::consumer(
        "orders.created",
        group = "billing",
        concurrency = 8,
        schema = "tests/contracts"
    )]
    async fn bill(order: Order) -> Result<(), Failure> {
        if order.customer_id.is_empty() {
            return Err(Failure::reject("the order has no customer"));
        }
        println!("billed {}", order.id);
        Ok(())
    }

    #[tokio::main]
    async fn main() -> Result<(), Box<dyn std::error::Error>> {
        App::connect("localhost:9876").await?.worker(bill).run().await?;
        Ok(())
    }

    use qwerq::{Settlement, testing};

    #[tokio::test]
    async fn an_order_without_a_customer_is_rejected() {
        let order = Order { id: "o-1".to_owned(), ..Order::default() };
        let handled = testing::worker(bill).send(&order).await;
        assert_eq!(
            handled.settlement,
            Settlement::Reject { reason: "the order has no customer".to_owned() }
        );
    }

    /// Publishes bytes, because a typed queue refuses to send a subset.
    async fn checkout(client: &qwerq::Client) -> Result<qwerq::Published, qwerq::Error> {
        let order = Order { id: "o-1".to_owned(), customer_id: "ada".to_owned() };
        let payload = prost::Message::encode_to_vec(&order);
        client.publish("orders.created", qwerq::Message::new(payload)).await
    }

    #[tokio::test]
    async fn a_drain_runs_the_pending_jobs() -> Result<(), Box<dyn std::error::Error>> {
        let stand_in = testing::StandIn::new().on_demand();
        let (client, outbox) = stand_in.worker(testing::worker(bill)).connect().await;
        checkout(&client).await?; // Your code, which publishes an order.
        assert_eq!(client.queue::<Order>().counts().await?.ready, 1);
        outbox.drain().await?;
        assert_eq!(client.queue::<Order>().counts().await?.ready, 0);
        Ok(())
    }
}

async fn publish(order: Order, new_orders: Vec<Order>) -> Result<(), Box<dyn Error>> {
    let client = Client::connect("localhost:9876").await?;
    let orders = client.queue::<Order>();
    let published = orders.publish(&order).await?;
    println!("published {}", published.id);

    // Publish a batch, with an ordering key per message and one idempotency key for the batch.
    let items = new_orders
        .iter()
        .map(|order| (order, PublishOptions::new().ordering_key(&order.customer_id)));
    orders.publish_all_with(items, PublishOptions::new().idempotency_key("import-42")).await?;

    // Publish an urgent message for one tenant. Then schedule a reminder and cancel it.
    orders.publish_with(&order, PublishOptions::new().lane("acme").priority(9)).await?;
    orders
        .publish_with(
            &order,
            PublishOptions::new().delay(Duration::from_secs(3600)).delay_key("o-1"),
        )
        .await?;
    println!("removed: {}", orders.cancel("o-1").await?);
    Ok(())
}

async fn consume(client: Client) -> Result<(), Box<dyn Error>> {
    client.close_on_signals()?;
    let mut orders =
        client.queue::<Order>().consume(ConsumeOptions::new().group("billing")).await?;
    while let Some(order) = orders.next().await {
        let order = order?;
        println!("billed {}", order.body.id);
        order.ack()?;
    }
    client.close().await?;
    Ok(())
}

mod errors {
    use std::time::Duration;

    use qwerq::{Failure, IntoFailure};

    enum BillingError {
        UnknownCustomer(String),
        ProviderBusy,
    }

    impl IntoFailure for BillingError {
        fn into_failure(self) -> Failure {
            match self {
                BillingError::UnknownCustomer(id) => Failure::reject(format!("no customer {id}")),
                BillingError::ProviderBusy => {
                    Failure::retry_after(Duration::from_secs(60), "the provider is busy")
                }
            }
        }
    }
}

async fn dead_letters(client: Client) -> Result<(), Box<dyn Error>> {
    let billing =
        DeadLetterFilter { group: Some("billing".to_owned()), ..DeadLetterFilter::default() };
    let page = client.queue::<Order>().dead_letters(&billing, 0).await?;
    for letter in page.letters {
        println!("{}: {} ({} attempts)", letter.stored.id, letter.info.error, letter.info.attempts);
    }
    client.redrive("orders.created", &billing, &RedriveTo::Group).await?;

    let all = client.select_dead_letters("orders.created", &DeadLetterFilter::default());
    for kind in all.by_error().await?.kinds {
        println!("{} x {}", kind.count, kind.error);
    }
    all.error("partner answered <*>").redrive_at(&RedriveTo::Group, "10/s").await?;
    Ok(())
}

async fn read_a_stream(client: Client) -> Result<(), Box<dyn Error>> {
    // Read from the beginning, without a group.
    let mut orders =
        client.queue::<Order>().consume(ConsumeOptions::new().start_at(StartAt::Beginning)).await?;
    let first = orders.next().await;

    // Replay the whole stream to the group `billing`.
    client.seek_group("orders.created", "billing", StartAt::Beginning).await?;
    drop(first);
    Ok(())
}

async fn connect(token: String) -> Result<(), Box<dyn Error>> {
    let client = Client::builder("qwerqs://broker.internal:9876")
        .token(token)
        .wait(Duration::from_secs(30))
        .connect()
        .await?;
    drop(client);
    Ok(())
}

/// In place of generated code.
mod queues {
    use qwerq::{Client, Error, Queue};

    use super::Order;

    pub(super) struct Queues(Client);

    pub(super) async fn connect(address: &str) -> Result<Queues, Error> {
        Client::connect(address).await.map(Queues)
    }

    impl Queues {
        pub(super) fn orders_created(&self) -> Queue<Order> {
            self.0.queue::<Order>()
        }
    }
}

async fn use_generated_code(order: Order) -> Result<(), Box<dyn Error>> {
    let queues = queues::connect("localhost:9876").await?;
    queues.orders_created().publish(&order).await?;
    Ok(())
}

struct Metrics;

fn count(_what: &str, _well: bool) {}

impl Hooks for Metrics {
    fn publish(&self, publishing: &mut Publishing<'_>) -> Option<PublishEnd> {
        publishing.set_header("tenant", "7");
        Some(Box::new(|result| count("published", result.is_ok())))
    }

    fn handle<'a>(&'a self, ctx: &'a Ctx, next: Next<'a>) -> HandlerFuture<'a> {
        Box::pin(async move {
            let result = next.run().await;
            count(ctx.queue(), result.is_ok());
            result
        })
    }
}

#[qwerq::queue("orders.created", message = "shop.v1.Order", schema = "tests/contracts")]
#[derive(Clone, PartialEq)]
struct Order {
    id: String,
    customer_id: String,
    total: i64,
    lines: Vec<Line>,
    #[prost(enumeration = "Status")]
    status: i32,
    note: Option<String>,
    discounts: HashMap<String, i32>,
    placed_at: Option<Timestamp>,
    delivery: Option<Delivery>,
    coupons: Vec<u32>,
}

#[qwerq::message("shop.v1.Line", schema = "tests/contracts")]
#[derive(Clone, PartialEq)]
struct Line {
    article: String,
    quantity: u32,
}

#[qwerq::message("shop.v1.Address", schema = "tests/contracts")]
#[derive(Clone, PartialEq)]
struct Address {
    street: String,
    city: String,
}

#[qwerq::enumeration("shop.v1.Status", schema = "tests/contracts")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Unspecified,
    Open,
    Paid,
}

#[qwerq::oneof("shop.v1.Order.delivery", schema = "tests/contracts")]
#[derive(Clone, PartialEq)]
enum Delivery {
    Pickup(String),
    Address(Address),
}

mod with_numbers {
    #[qwerq::queue("orders.created", subset, schema = "tests/contracts")]
    #[derive(Clone, PartialEq, prost::Message)]
    struct Order {
        #[prost(string, tag = "1")]
        id: String,
        #[prost(int64, tag = "3")]
        total: i64,
    }

    #[test]
    fn a_subset_declares_its_fields() {
        assert_eq!(Order::READS, ["id", "total"]);
    }
}

#[qwerq::queue("orders.created", body = Order, schema = "tests/contracts")]
struct NewOrders;

async fn archive(client: Client) -> Result<(), Box<dyn Error>> {
    let mut messages = client.queue::<Order>().consume(ConsumeOptions::new()).await?;
    let message = messages.next().await.expect("the subscription is open")?;
    client
        .queue::<Order>()
        .publisher()
        .publish(Message::new(message.delivery.payload.clone()))
        .await?;
    Ok(())
}

async fn check(client: Client) -> Result<(), Box<dyn Error>> {
    qwerq::contracts!(schema = "tests/contracts").check(&client).await?;
    Ok(())
}

/// The books.
#[derive(Clone, Default)]
struct Ledger(Arc<Mutex<Vec<(String, u32)>>>);

/// Why nothing was billed.
#[derive(Debug, thiserror::Error)]
#[error("the ledger is closed")]
struct BillingError;

impl Ledger {
    async fn book(&self, order: &Order, attempt: u32) -> Result<(), BillingError> {
        self.0.lock().map_err(|_| BillingError)?.push((order.id.clone(), attempt));
        Ok(())
    }
}

#[qwerq::consumer("orders.created", group = "ledger", schema = "tests/contracts")]
async fn book(order: Order, ctx: Ctx, State(ledger): State<Ledger>) -> Result<(), BillingError> {
    ledger.book(&order, ctx.attempt()).await
}

#[qwerq::consumer(
    "orders.created",
    group = "ledger",
    batch = 100,
    batch_wait = "1s",
    key_runs,
    schema = "tests/contracts"
)]
async fn insert(orders: qwerq::worker::Batch<Order>) -> Result<(), BillingError> {
    println!("{} orders from {}", orders.len(), orders[0].body.id);
    Ok(())
}

async fn share(app: App) -> Result<(), Box<dyn Error>> {
    app.state(Ledger::default()).worker(book).run().await?;
    Ok(())
}

async fn limit<Args>(
    app: App,
    transcode: impl qwerq::worker::ConsumerFn<Args>,
) -> Result<(), Box<dyn Error>> {
    let gpu = SharedLimit::new(1);
    app.concurrency(4).worker(book).worker_limited(transcode, &gpu).run().await?;
    Ok(())
}

async fn manage(orders: qwerq::Queue<Order>, order: Order) -> Result<(), Box<dyn Error>> {
    orders.pause().await?;
    println!("{} waiting", orders.counts().await?.ready);
    orders.resume().await?;

    let nightly = ScheduleOptions::cron("0 3 * * *").tz("Europe/Berlin");
    orders.upsert_schedule("tenant-7", &order, nightly).await?;
    for schedule in orders.schedules().await? {
        println!("{}: {} at {:?}", schedule.name, schedule.body.id, schedule.next_run);
        let options = schedule.options().tz("Asia/Tokyo");
        orders.upsert_schedule(&schedule.name, &schedule.body, options).await?;
    }
    orders.delete_schedule("tenant-7").await?;
    Ok(())
}

mod services {
    use qwerq::call_errors::{AppCode, CallError};

    use super::*;

    #[qwerq::message("shop.v1.QuoteRequest", schema = "tests/contracts")]
    #[derive(Clone, PartialEq)]
    pub(super) struct QuoteRequest {
        pub(super) article: String,
        pub(super) quantity: u32,
    }

    #[qwerq::message("shop.v1.Quote", schema = "tests/contracts")]
    #[derive(Clone, PartialEq)]
    pub(super) struct Quote {
        pub(super) cents: i64,
    }

    #[qwerq::service("pricing", schema = "tests/contracts")]
    pub(super) trait Pricing {
        /// On the queue `pricing.quote`.
        async fn quote(&self, request: QuoteRequest) -> Result<Quote, CallError>;
    }

    pub(super) struct Prices;

    impl Pricing for Prices {
        async fn quote(&self, request: QuoteRequest) -> Result<Quote, CallError> {
            match request.article.as_str() {
                "tea" => Ok(Quote { cents: 495 * i64::from(request.quantity) }),
                _ => Err(CallError::new(AppCode::NOT_FOUND, "no such article")),
            }
        }
    }

    async fn answer(client: Client) -> Result<(), Box<dyn Error>> {
        // The responder.
        App::new(client).service(PricingServer::new(Prices)).run().await?;
        Ok(())
    }

    async fn ask(client: Client, request: QuoteRequest) -> Result<(), Box<dyn Error>> {
        // The caller.
        let quote =
            PricingClient::new(&client).within(Duration::from_secs(2)).quote(request).await?;
        assert!(quote.cents > 0);
        Ok(())
    }
}

mod handlers {
    use super::services::{Prices, PricingClient, PricingServer, Quote, QuoteRequest};
    use super::*;
    use qwerq::testing::{self, Fate, Parcel};

    #[tokio::test]
    async fn a_handler_is_tested_without_a_broker() -> Result<(), CallStatus> {
        let order = Order { id: "o-1".to_owned(), ..Order::default() };
        let request = tea();
        let worker = testing::worker(book).state(Ledger::default());

        // Run one attempt with custom metadata.
        let handled = worker.deliver(Parcel::of(&order).attempt(3).header("tenant", "acme")).await;
        assert!(!handled.panicked);

        // Run up to five attempts. This payload is not a valid order.
        let (attempts, end) = worker.deliver_until_settled(Parcel::raw(&b"\xff"[..])).await;
        assert!(attempts[0].undecodable && matches!(end, Fate::Rejected(_)));

        // A call.
        let prices = testing::service(PricingServer::new(Prices));
        let quote: Quote = prices.call("pricing.quote", &request).await?;
        assert_eq!(quote.cents, 495);
        Ok(())
    }

    fn tea() -> QuoteRequest {
        QuoteRequest { article: "tea".to_owned(), quantity: 1 }
    }

    /// What is sent to the customer.
    #[derive(Clone, PartialEq, prost::Message)]
    struct Invoice {
        #[prost(string, tag = "1")]
        order_id: String,
        #[prost(int64, tag = "2")]
        cents: i64,
    }

    #[qwerq::consumer("orders.created", schema = "tests/contracts")]
    async fn invoice(order: Order, State(client): State<Client>) -> Result<(), qwerq::Failure> {
        let quote = PricingClient::new(&client).quote(tea()).await?;
        let invoice = Invoice { order_id: order.id, cents: quote.cents };
        client.publish("invoices", Message::new(prost::Message::encode_to_vec(&invoice))).await?;
        Ok(())
    }

    #[tokio::test]
    async fn a_handler_that_publishes_and_calls_is_tested_without_a_broker()
    -> Result<(), Box<dyn Error>> {
        let order = Order { id: "o-1".to_owned(), ..Order::default() };
        let (client, outbox) =
            testing::StandIn::new().service(PricingServer::new(Prices)).connect().await;
        testing::worker(invoice).state(client).send(&order).await;
        assert_eq!(outbox.published()[0].decode::<Invoice>()?.order_id, order.id);
        Ok(())
    }
}

mod results {
    use std::time::Duration;

    use qwerq::{Client, Ctx, Failure, testing};

    use crate::shop::{Page, Report};

    #[qwerq::queue("reports", result = Report, schema = "tests/reports")]
    #[derive(Clone, PartialEq)]
    struct ReportRequest {
        month: String,
    }

    #[qwerq::consumer("reports", schema = "tests/reports")]
    async fn build(request: ReportRequest, ctx: Ctx) -> Result<Report, Failure> {
        ctx.progress(50, &format!("counting {}", request.month))?;
        Ok(Report { orders: 7 })
    }

    async fn ask(
        client: Client,
        request: ReportRequest,
        pages: Vec<Page>,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let reports = client.result_queue::<ReportRequest>();
        let id = reports.publish(&request).await?.id;
        println!("{:?}", reports.status(id, None).await?.progress);
        let report: Option<Report> = reports.wait(id, Duration::from_secs(60), None).await?;
        assert!(report.is_some());

        let after = reports.after_parts(&request, "report-may", Duration::from_secs(3600));
        client.queue::<Page>().publish_parts(&pages, after).await?;
        Ok(())
    }

    #[tokio::test(start_paused = true)]
    async fn a_program_waits_without_a_broker() -> Result<(), Box<dyn std::error::Error>> {
        let (client, _) = testing::StandIn::new().worker(testing::worker(build)).connect().await;
        ask(client, ReportRequest { month: "may".to_owned() }, Vec::new()).await
    }
}

mod routers {
    use std::time::Duration;

    use qwerq::{App, Ctx, Failure, JobOptions};

    use crate::photos_with_error_type as queues;
    use queues::photos::v1::{Photo, Thumbnail};
    use queues::routers::{PhotosHandlers, PhotosRouter};

    struct Studio;

    impl PhotosHandlers for Studio {
        type Error = Failure;

        async fn resize(&self, photo: Photo, ctx: Ctx) -> Result<Thumbnail, Failure> {
            ctx.progress(50, "scaling")?;
            Ok(Thumbnail { url: format!("/small/{}", photo.id) })
        }

        async fn erase(&self, photo: Photo, _: Ctx) -> Result<(), Failure> {
            println!("erased {}", photo.id);
            Ok(())
        }
    }

    async fn run(photo: Photo) -> Result<(), Box<dyn std::error::Error>> {
        // The worker runs four jobs at once, of which at most one is a resize.
        let slow = JobOptions::new().concurrency(1).timeout(Duration::from_secs(60));
        let jobs = PhotosRouter::implement(Studio).concurrency(4).job(PhotosRouter::RESIZE, slow);
        App::connect("localhost:9876").await?.jobs(jobs).run().await?;

        // The publisher.
        let photos = queues::connect("localhost:9876").await?.photos();
        let id = photos.resize().publish(&photo).await?.id;
        let thumbnail = photos.resize().wait(id, Duration::from_secs(60), None).await?;
        println!("{thumbnail:?}, {} jobs waiting", photos.counts().await?.total.ready);
        Ok(())
    }

    mod by_macro {
        use super::{Ctx, Failure, Photo, Thumbnail};

        #[qwerq::jobs("photos", schema = "tests/photos")]
        trait Photos {
            async fn resize(&self, photo: Photo, ctx: Ctx) -> Result<Thumbnail, Failure>;
            async fn erase(&self, photo: Photo) -> Result<(), std::io::Error>;
        }
    }
}

#[cfg(all(feature = "chrono", feature = "serde_json"))]
mod field_types {
    use chrono::{DateTime, Utc};
    use qwerq::{Client, Failure};

    #[qwerq::queue("payments", schema = "tests/payments")]
    #[derive(Clone, Debug)]
    struct Payment {
        paid_at: DateTime<Utc>,
        amount_cents: Cents,
        currency: String,
        note: Option<String>,
        metadata: Option<serde_json::Value>,
        method: Option<Method>,
    }

    #[derive(Clone, Copy, Debug, qwerq::Field)]
    struct Cents(i64);

    #[qwerq::oneof("shop.v1.Payment.method", schema = "tests/payments")]
    #[derive(Clone, Debug)]
    enum Method {
        CardToken(String),
        Iban(String),
    }

    async fn pay(client: &Client, paid_at: DateTime<Utc>) -> Result<(), qwerq::Error> {
        let payment = Payment {
            paid_at,
            amount_cents: Cents(1999),
            currency: "EUR".to_owned(),
            note: None,
            metadata: Some(serde_json::json!({ "campaign": "spring" })),
            method: Some(Method::CardToken("tok-1".to_owned())),
        };
        client.queue::<Payment>().publish(&payment).await?;
        Ok(())
    }

    #[qwerq::consumer("payments", schema = "tests/payments")]
    async fn record(payment: Payment) -> Result<(), Failure> {
        println!("{}: {:?} in {}", payment.paid_at, payment.amount_cents, payment.currency);
        println!("{:?}, {:?}", payment.note, payment.metadata);

        match payment.method {
            Some(Method::CardToken(token)) => println!("card {token}"),
            Some(Method::Iban(iban)) => println!("transfer {iban}"),
            None => return Err(Failure::retry("unknown payment method")),
        }
        Ok(())
    }
}

#[cfg(all(feature = "serde_json", feature = "uuid"))]
mod own_types {
    use std::collections::BTreeMap;
    use std::net::IpAddr;
    use std::path::PathBuf;
    use std::time::{Duration, SystemTime};

    use qwerq::{Field, FieldError};
    use uuid::Uuid;

    #[qwerq::queue("ledger.entries", subset, schema = "tests/ledger")]
    #[derive(Clone, Debug)]
    struct Entry {
        id: EntryId,
        status: Status,
        accounts: BTreeMap<Uuid, Account>,
        owner: Account,
        metadata: serde_json::Value,
        #[qwerq(string)]
        host: IpAddr,
        #[qwerq(skip)]
        cached_total: Option<u64>,
    }

    #[derive(Clone, Copy, Debug, qwerq::Field)]
    struct EntryId(Uuid);

    #[qwerq::enumeration("ledger.v1.Status", schema = "tests/ledger")]
    #[derive(Clone, Copy, Debug)]
    enum Status {
        Unspecified,
        Open,
        Paid,
        #[qwerq(other)]
        Other(i32),
    }

    #[qwerq::message("ledger.v1.Account", schema = "tests/ledger")]
    #[derive(Clone, Debug)]
    struct Account {
        id: Uuid,
        name: Option<String>,
    }

    #[qwerq::queue("imports", schema = "tests/imports")]
    #[derive(Clone, Debug)]
    enum Import {
        Everything,
        User { id: Uuid, since: Option<SystemTime> },
        File(Upload),
    }

    #[qwerq::message(schema = "tests/imports")]
    #[derive(Clone, Debug)]
    struct Upload {
        path: PathBuf,
        format: Format,
    }

    #[qwerq::enumeration(schema = "tests/imports")]
    #[derive(Clone, Copy, Debug)]
    enum Format {
        Csv = 1,
        Json = 2,
    }

    #[qwerq::queue("exports", subset, schema = "tests/imports")]
    struct Export {
        #[qwerq(with = millis)]
        timeout: Duration,
    }

    mod millis {
        use super::{Duration, FieldError};

        pub(crate) fn to_wire(value: &Duration) -> Result<u64, FieldError> {
            value.as_millis().try_into().map_err(FieldError::new)
        }

        pub(crate) fn from_wire(wire: u64) -> Result<Duration, FieldError> {
            Ok(Duration::from_millis(wire))
        }
    }

    struct Percent(u8);

    impl Field<u32> for Percent {
        fn to_wire(&self) -> Result<u32, FieldError> {
            Ok(self.0.into())
        }

        fn from_wire(wire: u32) -> Result<Percent, FieldError> {
            match u8::try_from(wire) {
                Ok(percent @ 0..=100) => Ok(Percent(percent)),
                _ => Err(FieldError::new("more than 100 percent")),
            }
        }
    }
}

async fn shut_down(
    client: Client,
    shutdown: impl Future<Output = ()>,
) -> Result<(), Box<dyn Error>> {
    let app = App::new(client.clone()).state(Ledger::default()).worker(book);
    app.grace(Duration::from_secs(25)).run_until(shutdown).await?;
    client.close().await?;
    Ok(())
}

async fn create_and_delete(client: Client) -> Result<(), Box<dyn Error>> {
    let options = qwerq::QueueOptions { max_deliveries: Some(3), ..Default::default() };
    client.create_queue("imports", options).await?;
    println!("{} messages", client.queue_info("imports").await?.depth);
    client.delete_queue("imports").await?;
    Ok(())
}

async fn named_queue(client: Client, order: Order) -> Result<(), Box<dyn Error>> {
    let orders = client.queue::<Order>();
    orders.create_named("orders.acme").await?;
    orders.named("orders.acme").publish(&order).await?;

    App::new(client).state(Ledger::default()).worker_named(book, "orders.acme").run().await?;
    Ok(())
}
