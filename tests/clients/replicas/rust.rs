//! Serves and calls one replica's queue, through a method's handle and through a service's trait.

use qwerq::named_calls::{NamedClient, NamedServer};
use qwerq::testing::StandIn;
use qwerq::{App, Client, Error, ErrorCode, Message, ServeOptions, Status};
use tokio::sync::oneshot;

use super::{EXPECTED, apply_contract};
use crate::support::broker::Broker;
use crate::support::cli::{stdout, words};
use crate::support::patience::awaited;

const DECLARED: &str = "warehouse.get_stock";
const NAME: &str = "depots.berlin.get_stock";

#[derive(Clone, PartialEq)]
#[qwerq::queue("warehouse.get_stock", reply = StockLevel, schema = "tests/clients/replicas")]
struct StockRequest {
    article: String,
}

#[derive(Clone, PartialEq)]
#[qwerq::message("depot.v1.StockLevel", schema = "tests/clients/replicas")]
struct StockLevel {
    available: i32,
}

#[qwerq::service("warehouse", schema = "tests/clients/replicas")]
trait Warehouse {
    async fn get_stock(&self, request: StockRequest) -> Result<StockLevel, Status>;
}

/// Its methods take precedence over those of `NamedClient`.
#[qwerq::service("warehouse", schema = "tests/clients/replicas")]
trait Colliding {
    async fn named(&self, request: StockRequest) -> Result<StockLevel, Status>;
    async fn create_named(&self, request: StockRequest) -> Result<StockLevel, Status>;
}

/// Has this many of each article.
struct Depot(i32);

impl Warehouse for Depot {
    async fn get_stock(&self, request: StockRequest) -> Result<StockLevel, Status> {
        Ok(StockLevel { available: if request.article == "lost" { -1 } else { self.0 } })
    }
}

impl Colliding for Depot {
    async fn named(&self, _: StockRequest) -> Result<StockLevel, Status> {
        Ok(StockLevel { available: self.0 })
    }

    async fn create_named(&self, _: StockRequest) -> Result<StockLevel, Status> {
        Ok(StockLevel { available: -self.0 })
    }
}

fn request(article: &str) -> StockRequest {
    StockRequest { article: article.to_owned() }
}

async fn report(label: &str, warehouse: &WarehouseClient) -> String {
    let mut line = label.to_owned();
    for article in ["tea", "", "lost"] {
        let outcome = match warehouse.get_stock(request(article)).await {
            Ok(level) => level.available.to_string(),
            Err(error) => error.code().expect("the broker refused the call").name().to_owned(),
        };
        line = format!("{line} {outcome}");
    }
    line + "\n"
}

/// Runs `body` once the app is ready, and then stops the app.
async fn while_serving(app: App, body: impl Future<Output = ()>) {
    let (ready, is_ready) = oneshot::channel();
    let app = app.on_ready(move || ready.send(()).expect("the test waits"));
    let running = app.run_until(async {
        is_ready.await.expect("the app starts");
        body.await;
    });
    awaited("the app ends", running).await.expect("it ends well");
}

#[tokio::test]
async fn a_service_client_calls_one_replica() -> Result<(), Error> {
    let broker = Broker::start(&[]);
    apply_contract(&broker);
    let client = Client::connect(broker.broker()).await?;
    let warehouse = WarehouseClient::new(&client);
    let berlin = warehouse.named(DECLARED, NAME);
    let server = || WarehouseServer::new(Depot(5)).named(DECLARED, NAME);

    let mut printed = report("before", &berlin).await;
    warehouse.create_named(DECLARED, NAME).await?;
    while_serving(App::new(client.clone()).service(server()), async {
        berlin.create_named(DECLARED, NAME).await.expect("it may exist");
        printed += &report("created", &berlin).await;
        printed += &report("declared", &warehouse).await;
    })
    .await;
    client.delete_queue(NAME).await?;
    printed += &report("deleted", &berlin).await;

    let (fake, _) = StandIn::new().service(server()).connect().await;
    printed += &report("in-memory", &WarehouseClient::new(&fake).named(DECLARED, NAME)).await;
    assert_eq!(printed, EXPECTED);
    Ok(())
}

/// The tokens have the permissions that docs/guides/calls.md lists.
#[tokio::test]
async fn a_handle_reaches_only_its_replica_with_the_documented_permissions() -> Result<(), Error> {
    let broker = Broker::start(&[]);
    apply_contract(&broker);
    let token = |line| stdout(&broker.run(&words(line))).trim().to_owned();
    let admin = token("token create ops --admin");
    let connect = |rights: &str| {
        let line = format!("token create {rights} --auth-token {admin}");
        let secret = stdout(&broker.run(&words(&line))).trim().to_owned();
        Client::builder(broker.broker()).token(secret).connect()
    };
    let replica = connect(
        "replica --look warehouse.get_stock --manage depots.* --contract depots.* --serve depots.*",
    )
    .await?;
    let caller = connect("caller --call depots.*").await?;

    let declared = replica.service::<StockRequest>();
    let replicas = [(NAME, 5), ("depots.paris.get_stock", 7)];
    for (name, available) in replicas {
        declared.create_named(name).await?;
        let mut calls = declared.named(name).responder(ServeOptions::default()).await?;
        tokio::spawn(async move {
            while let Some(Ok(call)) = calls.next().await {
                call.reply(&StockLevel { available }).expect("the reply is sent");
            }
        });
    }

    for (name, available) in replicas.repeat(3) {
        let method = caller.service::<StockRequest>().named(name);
        assert_eq!(method.call(&request("tea")).await?.available, available);
    }
    let garbage = caller.call(NAME, Message::new(&b"\xff"[..]), std::time::Duration::ZERO).await;
    assert_eq!(garbage.expect_err("it is refused").code(), Some(ErrorCode::SchemaViolation));
    replica.delete_queue(NAME).await
}

#[tokio::test]
async fn only_the_chosen_method_is_renamed_even_if_an_rpc_is_called_named() -> Result<(), Error> {
    let server = CollidingServer::new(Depot(5)).named("warehouse.named", NAME);
    let (client, _) = StandIn::new().service(server).connect().await;
    let declared = CollidingClient::new(&client);
    let berlin = NamedClient::named(&declared, "warehouse.named", NAME);

    assert_eq!(berlin.named(request("tea")).await?.available, 5);
    assert_eq!(berlin.create_named(request("tea")).await?.available, -5);
    let unserved = declared.named(request("tea")).await.err().and_then(|error| error.code());
    assert_eq!(unserved, Some(ErrorCode::NoResponders));
    Ok(())
}

#[test]
#[should_panic(expected = "no method on queue `get_stock`; it has warehouse.get_stock")]
fn renaming_an_unknown_method_lists_the_known_ones() {
    let _ = WarehouseServer::new(Depot(5)).named("get_stock", NAME);
}
