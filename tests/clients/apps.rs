//! Apps of the Rust client against the real broker: the outcome of messages and calls handled under
//! `#[qwerq::consumer]` and `#[qwerq::service]`.
//!
//! The crate's own tests check the frames against a scripted broker. These check their effect on a
//! real one.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::support::broker::Broker;
use crate::support::patience::{awaited, until_awaited};
use qwerq::{
    App, AppError, Client, Ctx, DeadLetterFilter, ErrorCode, Failure, FetchOptions, Message, Raw,
    ScheduleOptions, State, Status, prost,
};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;

/// The fields of an order that these handlers read.
#[derive(Clone, PartialEq)]
#[qwerq::queue("orders.created", subset, schema = "sdk-templates/rust/runtime/tests/contracts")]
struct Order {
    id: String,
}

#[derive(Clone, PartialEq)]
#[qwerq::message("shop.v1.QuoteRequest", schema = "sdk-templates/rust/runtime/tests/contracts")]
struct QuoteRequest {
    article: String,
    quantity: u32,
}

#[derive(Clone, PartialEq)]
#[qwerq::message("shop.v1.Quote", schema = "sdk-templates/rust/runtime/tests/contracts")]
struct Quote {
    cents: i64,
}

/// Lets handlers report events to the test, and wait for its permits.
#[derive(Clone)]
struct Probe {
    seen: mpsc::UnboundedSender<String>,
    open: Arc<Semaphore>,
}

impl Probe {
    fn new() -> (Probe, mpsc::UnboundedReceiver<String>) {
        let (seen, told) = mpsc::unbounded_channel();
        (Probe { seen, open: Arc::new(Semaphore::new(0)) }, told)
    }

    fn record(&self, what: String) {
        self.seen.send(what).expect("the test listens");
    }

    async fn wait_for_permit(&self) {
        self.open.acquire().await.expect("it is never closed").forget();
    }
}

async fn next_events(seen: &mut mpsc::UnboundedReceiver<String>, count: usize) -> Vec<String> {
    let mut all = Vec::new();
    for _ in 0..count {
        all.push(awaited("a handler runs", seen.recv()).await.expect("handlers run"));
    }
    all.sort();
    all
}

#[qwerq::consumer(
    "orders.created",
    group = "billing",
    concurrency = 4,
    schema = "sdk-templates/rust/runtime/tests/contracts"
)]
async fn bill(order: Order, ctx: Ctx, State(probe): State<Probe>) -> Result<(), Failure> {
    probe.record(format!("{} #{}", order.id, ctx.attempt()));
    match (order.id.as_str(), ctx.attempt()) {
        ("hopeless", _) => Err(Failure::reject("no such customer")),
        ("later", 1) => Err(Failure::retry_after(Duration::ZERO, "not now")),
        ("number", _) => {
            "x".parse::<u64>()?;
            Ok(())
        }
        ("panic", _) => panic!("out of paper"),
        _ => Ok(()),
    }
}

#[qwerq::consumer(
    "orders.created",
    group = "slow",
    concurrency = 2,
    schema = "sdk-templates/rust/runtime/tests/contracts"
)]
async fn slow(order: Order, ctx: Ctx, State(probe): State<Probe>) -> Result<(), Failure> {
    probe.record(format!("{} #{}", order.id, ctx.attempt()));
    probe.wait_for_permit().await;
    Ok(())
}

struct Running {
    app: JoinHandle<Result<(), AppError>>,
    stop: oneshot::Sender<()>,
}

impl Running {
    /// Starts an app and waits until all of its subscriptions are open.
    async fn start(app: App) -> Running {
        let (ready, is_ready) = oneshot::channel();
        let (stop, stopped) = oneshot::channel::<()>();
        let app = app.on_ready(move || ready.send(()).expect("the test waits"));
        let app = tokio::spawn(app.run_until(async move { drop(stopped.await) }));
        awaited("the app is ready", is_ready).await.expect("the app starts");
        Running { app, stop }
    }

    async fn stop(self) {
        self.stop.send(()).expect("the app runs");
        awaited("the app ends", self.app).await.expect("it does not panic").expect("it ends well");
    }
}

async fn connect(broker: &Broker) -> Client {
    Client::connect(broker.broker()).await.expect("the broker is there")
}

fn register(broker: &Broker, args: &[&str]) {
    let protos = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("sdk-templates/rust/runtime/tests/contracts/proto");
    let proto = protos.join(args[0]);
    let [protos, proto] = [&protos, &proto].map(|path| path.to_str().expect("a path in UTF-8"));
    let done =
        broker.run(&[&["schema", "register", "-I", protos, "-p", proto], &args[1..]].concat());
    assert!(done.status.success(), "{done:?}");
}

fn broker_with_orders() -> Broker {
    let broker = Broker::start(&[]);
    register(&broker, &["shop/v1/order.proto", "-q", "orders.created", "-m", "shop.v1.Order"]);
    broker
}

async fn publish(client: &Client, orders: &[&str]) {
    let messages = orders
        .iter()
        .map(|id| Message::new(prost::Message::encode_to_vec(&Order { id: (*id).to_owned() })));
    client.publish_all("orders.created", messages).await.expect("the queue takes them");
}

/// Reason and error of each dead letter, sorted.
async fn letters(client: &Client) -> Vec<(String, String)> {
    let page = client
        .dead_letters("orders.created", &DeadLetterFilter::default(), 0)
        .await
        .expect("it has letters");
    let header =
        |letter: &qwerq::Peeked, name| letter.headers.get(name).unwrap_or_default().to_owned();
    let mut letters: Vec<_> = page
        .letters
        .iter()
        .map(|letter| (header(letter, "qwerq-reason"), header(letter, "qwerq-error")))
        .collect();
    letters.sort();
    letters
}

#[tokio::test]
async fn each_handler_outcome_acks_retries_or_dead_letters_its_message() {
    awaited("the next answer comes", async {
        let broker = broker_with_orders();
        let updated = broker.run(&[
            "queue",
            "update",
            "orders.created",
            "--max-deliveries",
            "2",
            "--retry-backoff",
            "1ms",
        ]);
        assert!(updated.status.success(), "{updated:?}");

        let client = connect(&broker).await;
        let (probe, mut seen) = Probe::new();
        let app = Running::start(App::new(connect(&broker).await).state(probe).worker(bill)).await;
        publish(&client, &["good", "hopeless", "later", "number", "panic"]).await;
        let expected = [
            "good #1",
            "hopeless #1",
            "later #1",
            "later #2",
            "number #1",
            "number #2",
            "panic #1",
            "panic #2",
        ];
        assert_eq!(next_events(&mut seen, 8).await, expected);

        // Stopping waits until the broker has confirmed the settlements.
        app.stop().await;
        let expected = [
            ("max-deliveries", "ParseIntError: invalid digit found in string"),
            ("max-deliveries", "the handler panicked: out of paper"),
            ("rejected", "no such customer"),
        ];
        assert_eq!(
            letters(&client).await,
            expected.map(|(reason, error)| (reason.to_owned(), error.to_owned()))
        );
        assert_eq!(broker.metric("qwerq_queue_depth{queue=\"orders.created\"}"), 0.0);
    })
    .await;
}

#[tokio::test]
async fn a_stopping_app_releases_unstarted_messages_without_using_an_attempt() {
    awaited("the next answer comes", async {
        let broker = broker_with_orders();
        let client = connect(&broker).await;
        let (probe, mut seen) = Probe::new();
        let app =
            Running::start(App::new(connect(&broker).await).state(probe.clone()).worker(slow))
                .await;
        publish(&client, &["a", "b", "c", "d", "e"]).await;
        assert_eq!(next_events(&mut seen, 2).await, ["a #1", "b #1"]);

        app.stop.send(()).expect("the app runs");
        // The three unstarted messages are released while the two running handlers keep their
        // leases.
        let options = || FetchOptions {
            group: "slow".to_owned(),
            max: 9,
            wait: Duration::from_secs(3600),
            ..FetchOptions::default()
        };
        let mut back = Vec::new();
        while back.len() < 3 {
            let fetched =
                awaited("the rest has come back", client.fetch("orders.created", options())).await;
            back.extend(fetched.expect("a fetch is answered"));
        }

        let attempts: Vec<_> =
            back.iter().map(|delivery| (delivery.seq, delivery.attempt)).collect();
        assert_eq!(
            attempts.iter().copied().collect::<BTreeSet<_>>(),
            attempts.iter().map(|(seq, _)| (*seq, 1)).collect()
        );
        assert!(!app.app.is_finished(), "two handlers run");

        probe.open.add_permits(2);
        app.app.await.expect("it does not panic").expect("it ends well");
        for delivery in back {
            delivery.ack_confirmed().await.expect("the lease is good");
        }

        assert_eq!(
            broker.metric("qwerq_queue_depth{queue=\"orders.created\"}"),
            0.0,
            "what ran was acknowledged"
        );
        assert_eq!(broker.metric("qwerq_messages_nacked_total"), 0.0);
    })
    .await;
}

#[tokio::test]
async fn handlers_cancelled_at_shutdown_use_up_an_attempt() {
    awaited("the next answer comes", async {
        let broker = broker_with_orders();
        let client = connect(&broker).await;
        let (probe, mut seen) = Probe::new();
        let app = App::new(connect(&broker).await)
            .state(probe.clone())
            .worker(slow)
            .grace(Duration::ZERO);
        let app = Running::start(app).await;
        publish(&client, &["a"]).await;
        assert_eq!(next_events(&mut seen, 1).await, ["a #1"]);

        app.stop().await;
        probe.open.add_permits(1);
        let app = Running::start(App::new(connect(&broker).await).state(probe).worker(slow)).await;
        assert_eq!(next_events(&mut seen, 1).await, ["a #2"]);
        app.stop().await;
        assert_eq!(broker.metric("qwerq_queue_depth{queue=\"orders.created\"}"), 0.0);
    })
    .await;
}

#[tokio::test]
async fn every_group_of_an_app_gets_every_message_and_the_broker_knows_their_contract() {
    awaited("the next answer comes", async {
        let broker = broker_with_orders();
        let client = connect(&broker).await;
        let (probe, mut seen) = Probe::new();
        probe.open.add_permits(2);
        let app =
            Running::start(App::new(connect(&broker).await).state(probe).worker(bill).worker(slow))
                .await;
        publish(&client, &["a", "b"]).await;
        assert_eq!(next_events(&mut seen, 4).await, ["a #1", "a #1", "b #1", "b #1"]);

        let clients = client.schema_clients("orders.created").await.expect("it has a contract");
        let consumers = clients.iter().filter(|client| client.role == "consume");
        let versions: BTreeSet<_> =
            consumers.map(|client| (client.group.as_str(), client.version)).collect();
        assert_eq!(versions, BTreeSet::from([("billing", 1), ("slow", 1)]), "{clients:?}");
        app.stop().await;
        assert_eq!(broker.metric("qwerq_queue_depth{queue=\"orders.created\"}"), 0.0);
    })
    .await;
}

#[tokio::test]
async fn an_undecodable_message_is_dead_lettered_with_the_reason() {
    awaited("the next answer comes", async {
        let broker = Broker::start(&[]);
        let client = connect(&broker).await;
        // A queue without a contract accepts any payload.
        client
            .publish("orders.created", Message::new(&b"\x0a\xff"[..]))
            .await
            .expect("the queue takes it");
        let (probe, mut seen) = Probe::new();
        let app = Running::start(App::new(connect(&broker).await).state(probe).worker(bill)).await;
        publish(&client, &["good"]).await;
        assert_eq!(next_events(&mut seen, 1).await, ["good #1"]);

        app.stop().await;
        let letters = letters(&client).await;
        let [(reason, error)] = &letters[..] else { panic!("{letters:?}") };
        assert_eq!(reason, "rejected");
        assert!(error.starts_with("the payload is not a shop.v1.Order: "), "{error}");
    })
    .await;
}

#[tokio::test]
async fn a_worker_can_consume_a_dead_letter_queue() {
    awaited("the next answer comes", async {
        #[qwerq::consumer(
            "orders.created.dlq",
            group = "repair",
            schema = "sdk-templates/rust/runtime/tests/contracts"
        )]
        async fn repair(order: Order, ctx: Ctx, State(probe): State<Probe>) -> Result<(), Failure> {
            probe.record(format!(
                "{}: {}",
                order.id,
                ctx.headers().get("qwerq-error").unwrap_or_default()
            ));
            Ok(())
        }

        let broker = broker_with_orders();
        let client = connect(&broker).await;
        let (probe, mut seen) = Probe::new();
        publish(&client, &["hopeless"]).await;
        let app =
            Running::start(App::new(connect(&broker).await).state(probe.clone()).worker(bill))
                .await;
        assert_eq!(next_events(&mut seen, 1).await, ["hopeless #1"]);

        app.stop().await;
        let app =
            Running::start(App::new(connect(&broker).await).state(probe).worker(repair)).await;
        assert_eq!(next_events(&mut seen, 1).await, ["hopeless: no such customer"]);
        app.stop().await;
    })
    .await;
}

#[tokio::test]
async fn a_subscription_refused_at_startup_fails_the_app() {
    awaited("the next answer comes", async {
        #[qwerq::consumer("untyped")]
        async fn untyped(Raw(_): Raw) -> Result<(), Failure> {
            Ok(())
        }

        let broker = Broker::start(&["--auto-create", "false"]);
        let (ready, is_ready) = oneshot::channel();
        let app = App::new(connect(&broker).await)
            .worker(untyped)
            .on_ready(move || ready.send(()).expect("the test waits"));
        let error = app
            .run_until(async move { drop(is_ready.await) })
            .await
            .expect_err("there is no such queue");
        let AppError::Worker { worker, queue, source } = &error else { panic!("{error}") };
        assert_eq!(
            (*worker, *queue, source.code()),
            ("clients::apps::untyped", "untyped", Some(ErrorCode::QueueNotFound))
        );
    })
    .await;
}

#[qwerq::service("pricing", schema = "sdk-templates/rust/runtime/tests/contracts")]
trait Pricing {
    async fn quote(&self, request: QuoteRequest) -> Result<Quote, Status>;
}

struct Desk(Probe);

impl Pricing for Desk {
    async fn quote(&self, request: QuoteRequest) -> Result<Quote, Status> {
        match request.article.as_str() {
            "" => return Err(Status::new(ErrorCode::InvalidArgument, "which article?")),
            "slow" => {
                self.0.record("slow".to_owned());
                self.0.wait_for_permit().await;
            }
            "panic" => panic!("out of paper"),
            _ => {}
        }
        Ok(Quote { cents: 495 * i64::from(request.quantity) })
    }
}

#[tokio::test]
async fn a_service_answers_calls_and_finishes_running_ones_at_shutdown() {
    awaited("the next answer comes", async {
        let broker = Broker::start(&["--schema-mode", "strict"]);
        register(&broker, &["shop/v1/pricing.proto", "--service", "shop.v1.Pricing"]);
        let client = connect(&broker).await;
        let pricing = PricingClient::new(&client);
        let ask = |article: &str| QuoteRequest { article: article.to_owned(), quantity: 2 };
        let closed = pricing.quote(ask("tea")).await.expect_err("nobody answers");
        assert_eq!(closed.code(), Some(ErrorCode::NoResponders));

        let (probe, mut seen) = Probe::new();
        let app = Running::start(
            App::new(connect(&broker).await).service(PricingServer::new(Desk(probe.clone()))),
        )
        .await;
        assert_eq!(
            pricing.quote(ask("tea")).await.expect("the desk answers"),
            Quote { cents: 990 }
        );
        assert_eq!(
            pricing.quote(ask("")).await.expect_err("the desk refuses").code(),
            Some(ErrorCode::InvalidArgument)
        );
        assert_eq!(
            pricing.quote(ask("panic")).await.expect_err("the desk panics").code(),
            Some(ErrorCode::Internal)
        );

        let begun = tokio::spawn({
            let pricing = pricing.clone();
            async move { pricing.quote(ask("slow")).await }
        });
        assert_eq!(next_events(&mut seen, 1).await, ["slow"]);

        app.stop.send(()).expect("the app runs");
        until_awaited("the app takes no more calls", async || {
            pricing.quote(ask("tea")).await.is_err()
        })
        .await;
        probe.open.add_permits(1);
        assert_eq!(
            begun.await.expect("it does not panic").expect("what has begun is finished"),
            Quote { cents: 990 }
        );

        app.app.await.expect("it does not panic").expect("it ends well");
        let closed = pricing.quote(ask("tea")).await.expect_err("nobody answers any more");
        assert_eq!(closed.code(), Some(ErrorCode::NoResponders));
    })
    .await;
}

#[qwerq::consumer("videos", concurrency = 8)]
async fn transcode(_: Raw, ctx: Ctx, State(probe): State<Probe>) -> Result<(), Failure> {
    probe.record(ctx.queue().to_owned());
    probe.wait_for_permit().await;
    probe.record("done".to_owned());
    Ok(())
}

#[qwerq::consumer("scans")]
async fn scan(job: Raw, ctx: Ctx, probe: State<Probe>) -> Result<(), Failure> {
    transcode(job, ctx, probe).await
}

#[tokio::test]
async fn the_concurrency_of_an_app_covers_all_of_its_queues() {
    let broker = Broker::start(&[]);
    let client = connect(&broker).await;
    for queue in ["videos", "scans"].repeat(3) {
        client.publish(queue, Message::new("job")).await.expect("the queue takes it");
    }

    let (probe, mut seen) = Probe::new();
    let app = App::new(client).state(probe.clone()).worker(transcode).concurrency(1).worker(scan);
    let app = Running::start(app).await;

    let mut started = Vec::new();
    for _ in 0..6 {
        started.extend(next_events(&mut seen, 1).await);
        probe.open.add_permits(1);
        assert_eq!(next_events(&mut seen, 1).await, ["done"], "a second job ran after {started:?}");
    }
    assert_eq!(started.iter().filter(|queue| *queue == "scans").count(), 3);
    app.stop().await;
}

#[derive(PartialEq)]
#[qwerq::queue("orders.paid", schema = "sdk-templates/rust/runtime/tests/contracts")]
struct Payment {
    order_id: String,
    cents: i64,
}

#[tokio::test]
async fn a_typed_queue_is_paused_counted_and_scheduled() -> Result<(), qwerq::Error> {
    let broker = Broker::start(&[]);
    register(&broker, &["shop/v1/order.proto", "-q", "orders.paid", "-m", "shop.v1.Payment"]);
    let payments = connect(&broker).await.queue::<Payment>();
    let rent = Payment { order_id: "rent".to_owned(), cents: 900 };

    payments.publish(&rent).await?;
    payments.pause().await?;
    assert!(payments.counts().await?.paused);
    payments.resume().await?;
    let counts = payments.counts().await?;
    assert_eq!((counts.ready, counts.dead, counts.paused), (1, 0, false));

    let day = Duration::from_secs(86_400);
    let monthly = ScheduleOptions::cron("@monthly").tz("Europe/Berlin");
    payments.upsert_schedule("rent", &Payment::default(), monthly).await?;
    let daily = payments.upsert_schedule("rent", &rent, ScheduleOptions::every(day)).await?;
    assert_eq!(
        (&daily.body, daily.every, &*daily.tz, daily.from_code),
        (&rent, Some(day), "UTC", true)
    );
    assert_eq!(payments.schedules().await?, [daily]);
    assert!(payments.delete_schedule("rent").await?);
    assert!(!payments.delete_schedule("rent").await?);
    Ok(())
}
