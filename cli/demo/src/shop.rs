//! The services of the demo's shop: they publish and consume what `story.rs` prescribes, one step
//! at a time. They read no clock.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use prost::encoding::{int64, string};
use qwerq_codegen::compile::compile_texts;
use qwerq_proto::{Opcode, router, wire};

use crate::connection::Connection;
use crate::pricing::{self, Responder};
use crate::story::{
    BLOCKED_KEY, Behavior, NEW_CONTRACT_S, ORDER, ORDER_ERRORS, ORDER_S, PAYMENT_S, QUEUES,
    QUOTE_INTERVAL_S, Queue, ROUTER, STAGES, STEP_S, UPDATED_WORKER, WORKERS, WRONG_SCHEMA_S,
    Worker, outage_error,
};

const CONTRACTS: &str = include_str!("shop.proto");
const CUSTOMERS: [&str; 7] = ["ada", "ben", "chen", "dara", "emil", "fatima", "gus"];
const SKUS: [&str; 7] =
    ["sku-1001", "sku-2240", "sku-3377", "sku-4810", "sku-5566", "sku-7002", BLOCKED_KEY];

/// The contract version that a service was generated from: a fingerprint for each queue.
type Fingerprints = BTreeMap<&'static str, Bytes>;

pub(crate) struct Shop {
    broker: SocketAddr,
    /// The fingerprints of the storefront and the pricing service.
    contracts: Fingerprints,
    now_s: u64,
    /// Number of messages created so far.
    made: u64,
    storefront: Option<Connection>,
    old_till: Option<Connection>,
    pricing: Option<Responder>,
    services: Vec<Service>,
}

/// The runtime state of a worker.
struct Service {
    worker: &'static Worker,
    contracts: Fingerprints,
    connection: Option<Connection>,
    /// The message on which it hangs or fails.
    failing_message: Option<wire::Delivered>,
}

impl Shop {
    /// Creates the queues with their contracts.
    pub(crate) fn open(broker: SocketAddr) -> io::Result<Shop> {
        let mut storefront = Connection::open(broker, "storefront")?;
        let contract = contract(CONTRACTS);
        let mut contracts = Fingerprints::new();
        for queue in &QUEUES {
            let mut options = wire::QueueOptions::default();
            (queue.options)(&mut options);
            // Options that refer to fields can only be set after the contract is registered.
            let fields = wire::QueueOptions {
                lane_by: options.lane_by.take(),
                find_by: options.find_by.take(),
                ..wire::QueueOptions::default()
            };
            storefront.ask(
                Opcode::QueueCreate,
                &wire::QueueCreate {
                    name: queue.name.to_owned(),
                    options: Some(options),
                    sets_up: false,
                },
            )?;
            contracts.insert(queue.name, storefront.register(&for_queue(&contract, queue))?);
            let label = router::split(queue.name)
                .map(|_| wire::Header { name: router::LABEL.to_owned(), value: ROUTER.to_owned() });
            if label.is_some() || fields != wire::QueueOptions::default() {
                storefront.ask(
                    Opcode::QueueUpdate,
                    &wire::QueueUpdate {
                        name: queue.name.to_owned(),
                        options: Some(fields),
                        labels: Vec::from_iter(label),
                        ..wire::QueueUpdate::default()
                    },
                )?;
            }
        }

        let quotes = wire::SchemaRegister {
            queue: pricing::QUEUE.to_owned(),
            message_type: "shop.v1.QuoteRequest".to_owned(),
            reply_type: "shop.v1.Quote".to_owned(),
            ..contract
        };
        contracts.insert(pricing::QUEUE, storefront.register(&quotes)?);

        let queue = "reminders".to_owned();
        let name = "open-carts".to_owned();
        let cron = Some("*/10 * * * *".to_owned());
        storefront.ask(
            Opcode::ScheduleCreate,
            &wire::ScheduleSet { queue, name, cron, ..wire::ScheduleSet::default() },
        )?;
        let services = WORKERS
            .iter()
            .map(|worker| Service {
                worker,
                contracts: contracts.clone(),
                connection: None,
                failing_message: None,
            })
            .collect();
        Ok(Shop {
            broker,
            contracts,
            now_s: 0,
            made: 0,
            storefront: Some(storefront),
            old_till: None,
            pricing: None,
            services,
        })
    }

    /// Lets each service act once. A service that has lost its connection, for example after the
    /// machine slept, reconnects in the next step.
    pub(crate) fn step(&mut self) {
        if !self.pricing.as_ref().is_some_and(Responder::is_connected) {
            self.pricing =
                Responder::start(self.broker, self.contracts[pricing::QUEUE].clone()).ok();
        }
        if self.now_s == NEW_CONTRACT_S {
            // If this fails, the shop goes on with the first version.
            let _ = self.deploy_new_contract();
        }

        // Slow workers finish the messages from the previous step. The others handle the messages
        // published in this step.
        self.consume(true);
        if self.publish().is_err() {
            (self.storefront, self.old_till) = (None, None);
        }
        self.consume(false);
        self.now_s += STEP_S;
    }

    /// Registers the second version of `orders`, and restarts the services that get it.
    fn deploy_new_contract(&mut self) -> io::Result<()> {
        let orders = &QUEUES[0];
        let second = for_queue(&contract(&CONTRACTS.replace("// Version 2 adds: ", "")), orders);
        let fingerprint = Connection::open(self.broker, "deploy")?.register(&second)?;
        self.contracts.insert(orders.name, fingerprint);
        self.storefront = None;
        for service in self.services.iter_mut().filter(|it| it.worker.client == UPDATED_WORKER) {
            service.contracts.clone_from(&self.contracts);
            service.connection = None;
        }
        Ok(())
    }

    fn consume(&mut self, slow: bool) {
        for service in self
            .services
            .iter_mut()
            .filter(|service| matches!(service.worker.behavior, Behavior::Slow) == slow)
        {
            if self.now_s >= service.worker.until_s
                || service.work(self.broker, self.now_s).is_err()
            {
                service.connection = None;
            }
        }
    }

    fn publish(&mut self) -> io::Result<()> {
        let storefront =
            connected(&mut self.storefront, || Connection::open(self.broker, "storefront"))?;
        for (at, queue) in (0..).zip(&QUEUES) {
            // On average this is the queue's rate.
            let count = (queue.per_minute * STEP_S + pseudorandom(self.now_s * 16 + at) % 60) / 60;
            let numbered =
                |number| message(queue, &format!("{}-{number}", &queue.name[..1]), number);
            let mut items: Vec<_> = (self.made..self.made + count).map(numbered).collect();
            if matches!((queue.name, self.now_s), ("orders", ORDER_S) | ("payments", PAYMENT_S)) {
                items.push(message(queue, ORDER, ORDER_S));
            }

            self.made += count;
            if !items.is_empty() {
                storefront.send(
                    Opcode::Publish,
                    &wire::Publish {
                        queue: queue.name.to_owned(),
                        items,
                        contract: self.contracts[queue.name].clone(),
                        ..wire::Publish::default()
                    },
                );
            }
        }

        if self.now_s.is_multiple_of(QUOTE_INTERVAL_S) {
            let contract = self.contracts[pricing::QUEUE].clone();
            storefront.send(Opcode::Call, &pricing::call(SKUS[0], contract));
        }

        // A visitor may have deleted or limited a queue. The shop goes on with the others.
        storefront.finish()?;
        if self.now_s >= WRONG_SCHEMA_S && self.now_s.is_multiple_of(5 * STEP_S) {
            let mut payload = Vec::new();
            for (tag, text) in
                [(1, format!("p-{}", self.made)), (2, "ada".to_owned()), (3, "9.90".to_owned())]
            {
                string::encode(tag, &text, &mut payload);
            }
            let items =
                vec![wire::PublishItem { payload: payload.into(), ..wire::PublishItem::default() }];
            let old_till =
                connected(&mut self.old_till, || Connection::open(self.broker, "old-till"))?;
            old_till.send(
                Opcode::Publish,
                &wire::Publish { queue: "payments".to_owned(), items, ..wire::Publish::default() },
            );
            old_till.finish()?;
        }
        Ok(())
    }
}

impl Service {
    fn work(&mut self, broker: SocketAddr, now_s: u64) -> io::Result<()> {
        let worker = self.worker;
        let connection =
            connected(&mut self.connection, || subscribe(broker, worker, &self.contracts))?;
        // A hung handler keeps extending its lease, as in every client library. Waiting for the
        // reply also collects all earlier deliveries.
        let hangs_on = Vec::from_iter(connection.hangs_on.clone());
        connection.send(Opcode::ExtendVisibility, &settle(hangs_on, String::new()));
        connection.finish()?;
        if matches!(worker.behavior, Behavior::Reports) {
            return advance_jobs(connection);
        }

        while !connection.inbox.is_empty() {
            let mut done = Vec::new();
            for message in std::mem::take(&mut connection.inbox) {
                let lease = vec![message.lease_id.clone()];
                match &worker.behavior {
                    Behavior::Bills => bill(connection, &message),
                    Behavior::Hangs(from_s)
                        if now_s >= *from_s && self.failing_message.is_none() =>
                    {
                        let lease_id = message.lease_id.clone();
                        let text = "rendering page 2 of 5".to_owned();
                        connection.send(
                            Opcode::Progress,
                            &wire::Progress { lease_id, confirm: true, percent: 40, text },
                        );
                        connection.hangs_on = Some(message.lease_id.clone());
                        self.failing_message = Some(message);
                    }
                    Behavior::Blocks(from_s)
                        if now_s >= *from_s
                            && message.ordering_key == BLOCKED_KEY
                            && self.failing_message.get_or_insert_with(|| message.clone()).seq
                                == message.seq =>
                    {
                        connection.send(
                            Opcode::Nack,
                            &settle(lease, format!("warehouse HAM has no bin for {BLOCKED_KEY}")),
                        );
                    }
                    Behavior::Outage(time) if time.contains(&now_s) => {
                        let (error, is_final) = outage_error(message.seq);
                        connection.send(
                            if is_final { Opcode::Reject } else { Opcode::Nack },
                            &settle(lease, error),
                        );
                    }
                    _ => done.extend(lease),
                }
            }

            connection.send(Opcode::Ack, &settle(done, String::new()));
            connection.finish()?;
            if matches!(worker.behavior, Behavior::Slow) {
                break;
            }
        }
        Ok(())
    }
}

/// Starts the jobs that have arrived, and takes each running job one stage further.
fn advance_jobs(connection: &mut Connection) -> io::Result<()> {
    let mut jobs = std::mem::take(&mut connection.running);
    jobs.extend(connection.inbox.drain(..).map(|message| (message.lease_id, 0)));
    for (lease_id, stage) in jobs {
        let Some(&(percent, text)) = STAGES.get(stage) else {
            connection.send(Opcode::Ack, &settle(vec![lease_id], String::new()));
            continue;
        };
        connection.running.push((lease_id.clone(), stage + 1));
        let progress = wire::Progress { lease_id, confirm: true, percent, text: text.to_owned() };
        connection.send(Opcode::Progress, &progress);
    }
    connection.finish().map(drop)
}

fn bill(connection: &mut Connection, order: &wire::Delivered) {
    let lease = vec![order.lease_id.clone()];
    let mut id = Vec::new();
    let mut result = Vec::new();
    string::encode(1, &ORDER.to_owned(), &mut id);
    match (1..)
        .zip(ORDER_ERRORS)
        .find(|(attempt, _)| *attempt == order.attempt && order.payload.starts_with(&id))
    {
        Some((_, error)) => connection.send(Opcode::Nack, &settle(lease, error.to_owned())),
        None => {
            string::encode(1, &format!("inv-{}", 20_000 + order.seq), &mut result);
            connection.send(
                Opcode::Ack,
                &wire::Settle { result: Some(result.into()), ..settle(lease, String::new()) },
            );
        }
    }
}

fn connected(
    connection: &mut Option<Connection>,
    open: impl FnOnce() -> io::Result<Connection>,
) -> io::Result<&mut Connection> {
    let open = connection.take().map_or_else(open, Ok)?;
    Ok(connection.insert(open))
}

fn subscribe(
    broker: SocketAddr,
    worker: &Worker,
    contracts: &Fingerprints,
) -> io::Result<Connection> {
    let mut connection = Connection::open(broker, worker.client)?;
    let at_once = if matches!(worker.behavior, Behavior::Slow) { 1 } else { 8 };
    let is_consumed = |queue: &&Queue| {
        router::split(queue.name).map_or(queue.name, |(router, _)| router) == worker.queue
    };
    for (subscription, queue) in (1..).zip(QUEUES.iter().filter(is_consumed)) {
        let consume = wire::Consume {
            subscription,
            queue: queue.name.to_owned(),
            group: worker.group.to_owned(),
            prefetch: at_once,
            concurrency: at_once,
            follows_controls: true,
            contract: contracts[queue.name].clone(),
            ..wire::Consume::default()
        };
        connection.ask(Opcode::Consume, &consume)?;
    }
    Ok(connection)
}

fn settle(lease_ids: Vec<Bytes>, reason: String) -> wire::Settle {
    wire::Settle { lease_ids, confirm: true, reason, ..wire::Settle::default() }
}

fn contract(text: &str) -> wire::SchemaRegister {
    let files = BTreeMap::from([("shop.proto".to_owned(), text.to_owned())]);
    let compiled = compile_texts("shop.proto", &files).expect("the shop's contracts compile");
    let sources =
        compiled.sources.into_iter().map(|(path, text)| wire::SourceFile { path, text }).collect();
    wire::SchemaRegister {
        descriptor_set: compiled.descriptor_set.into(),
        sources,
        ..wire::SchemaRegister::default()
    }
}

fn for_queue(contract: &wire::SchemaRegister, queue: &Queue) -> wire::SchemaRegister {
    let result_type = if queue.name == "orders" { "shop.v1.Billed" } else { "" }.to_owned();
    wire::SchemaRegister {
        queue: queue.name.to_owned(),
        message_type: format!("shop.v1.{}", queue.message_type),
        result_type,
        ..contract.clone()
    }
}

/// Builds a message with this `id`. The other fields are derived from `number`.
fn message(queue: &Queue, id: &str, number: u64) -> wire::PublishItem {
    let is_stock = queue.name == "stock";
    let chance = pseudorandom(number);
    let subject = if is_stock { SKUS } else { CUSTOMERS }[(chance % 7) as usize].to_owned();
    let mut payload = Vec::new();
    string::encode(1, &id.to_owned(), &mut payload);
    string::encode(2, &subject, &mut payload);
    int64::encode(3, &(490 + chance % 200 * 100).cast_signed(), &mut payload);
    if queue.name == "payments" {
        string::encode(4, &format!("4000 0000 0000 {:04}", chance % 10_000), &mut payload);
    }
    let ordering_key = if is_stock { subject } else { String::new() };
    wire::PublishItem { payload: payload.into(), ordering_key, ..wire::PublishItem::default() }
}

/// Returns a pseudorandom number that depends only on `number`.
fn pseudorandom(number: u64) -> u64 {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ mixed >> 31).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 32
}
