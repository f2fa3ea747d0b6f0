//! Compares the SQS API with REST: each connection sends ten messages, receives ten and deletes
//! them, again and again.
//!
//! Both sides have the same broker, new queues with the same options, the same text as payload, and
//! connections that stay open.

use std::io;
use std::time::Instant;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::http_client::{HttpClient, Request};
use crate::load::{Load, Pace};
use crate::measurement::Measurements;
use crate::pairs::{PAIRS, median, order, short};
use crate::process::BrokerProcess;
use crate::scenario::Bench;
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

/// The most messages that SQS allows in a batch.
const BATCH: u64 = 10;

/// The largest payload of this scenario. A batch of SQS has at most 1 MiB.
const PAYLOAD_BYTES_MAX: usize = 100 << 10;

/// The longest wait that SQS allows for a receive.
const WAIT_S: u64 = 20;

#[derive(Clone, Copy)]
enum Api {
    Rest,
    Sqs,
}

impl Bench {
    pub(crate) async fn sqs(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        let broker = BrokerProcess::start_with(&self.launch, vec!["--sqs-port=0".to_owned()])?;
        let target = Target::of(&broker);
        let load = short(&self.load);
        let sides = [(Api::Rest, broker.http_address()), (Api::Sqs, broker.sqs_address())];
        let mut ratios = Vec::new();
        for pair in 0..PAIRS {
            let mut rates = [0.0; 2];
            for side in order(pair, [0, 1]) {
                let (api, address) = &sides[side];
                load.prepare(&target, &self.sample, false).await?;
                let rate = per_second(*api, address, &load).await;
                rates[side] = rate.map_err(|error| {
                    Failure::failed(format!("a request to {address} failed: {error}"))
                })?;
            }
            let [rest, sqs] = rates;
            measurements.add("sqs.rest.per_s", rest, "msg/s");
            measurements.add("sqs.per_s", sqs, "msg/s");
            ratios.push(sqs / rest);
        }
        measurements.add("sqs.over_rest", median(ratios), "x");
        Ok(())
    }
}

/// Returns the messages per second that all connections together send, receive and delete.
async fn per_second(api: Api, address: &str, load: &Load) -> io::Result<f64> {
    let queues = load.queue_names().into_iter().cycle().take(load.connections);
    let clients =
        queues.map(|queue| Client::connect(api, address, queue)).collect::<io::Result<Vec<_>>>()?;
    let began = Instant::now();
    let mut running = JoinSet::new();
    for client in clients {
        let text = "x".repeat(load.payload_bytes.min(PAYLOAD_BYTES_MAX));
        let pace = load.pace();
        running.spawn_blocking(move || client.run(&text, pace));
    }
    let messages = running.join_all().await.into_iter().sum::<io::Result<u64>>()?;
    Ok(messages as f64 / began.elapsed().as_secs_f64())
}

/// One connection that uses one queue.
struct Client {
    api: Api,
    queue: String,
    http: HttpClient,
}

/// The response to a receive, in either API. SQS omits an empty list.
#[derive(Deserialize)]
struct Received {
    #[serde(default, alias = "Messages")]
    messages: Vec<Leased>,
}

#[derive(Deserialize)]
struct Leased {
    #[serde(alias = "ReceiptHandle")]
    lease_id: String,
}

/// The response to an SQS batch. Unlike REST, SQS returns status 200 even if some entries failed.
#[derive(Deserialize)]
struct BatchResult {
    #[serde(default, rename = "Failed")]
    failed: Vec<Value>,
}

impl Client {
    fn connect(api: Api, address: &str, queue: String) -> io::Result<Client> {
        Ok(Client { api, queue, http: HttpClient::connect(address)? })
    }

    /// Returns how many messages it has sent, received and deleted.
    fn run(mut self, text: &str, mut pace: Pace) -> io::Result<u64> {
        while let mut left @ 1.. = pace.due_blocking(BATCH) {
            self.send(text, left)?;
            while left > 0 {
                let leased = self.receive(left)?;
                if leased.is_empty() {
                    return Err(io::Error::other("some sent messages were never received"));
                }
                left -= leased.len() as u64;
                self.delete(&leased)?;
            }
        }
        Ok(pace.sent)
    }

    fn send(&mut self, text: &str, count: u64) -> io::Result<()> {
        match self.api {
            Api::Rest => self
                .rest::<IgnoredAny>(
                    "messages",
                    &(0..count).map(|_| json!({"payload_text": text})).collect(),
                )
                .map(drop),
            Api::Sqs => self.sqs_batch("SendMessageBatch", "MessageBody", (0..count).map(|_| text)),
        }
    }

    fn receive(&mut self, max: u64) -> io::Result<Vec<Leased>> {
        let received: Received = match self.api {
            Api::Rest => self.rest("fetch", &json!({"max": max, "wait_ms": WAIT_S * 1_000}))?,
            Api::Sqs => self.sqs(
                "ReceiveMessage",
                json!({"MaxNumberOfMessages": max, "WaitTimeSeconds": WAIT_S}),
            )?,
        };
        Ok(received.messages)
    }

    fn delete(&mut self, leased: &[Leased]) -> io::Result<()> {
        let leases = leased.iter().map(|leased| leased.lease_id.as_str());
        match self.api {
            Api::Rest => self
                .rest::<IgnoredAny>("ack", &json!({"lease_ids": leases.collect::<Value>()}))
                .map(drop),
            Api::Sqs => self.sqs_batch("DeleteMessageBatch", "ReceiptHandle", leases),
        }
    }

    fn rest<T: DeserializeOwned>(&mut self, route: &str, body: &Value) -> io::Result<T> {
        let path = format!("/api/v1/queues/{}/{route}", self.queue);
        Ok(serde_json::from_slice(&self.http.send(&Request::post(&path, &body.to_string()))?)?)
    }

    fn sqs<T: DeserializeOwned>(&mut self, action: &str, parameters: Value) -> io::Result<T> {
        Ok(serde_json::from_slice(&self.http.send(&Request::sqs(
            action,
            &self.queue,
            parameters,
        ))?)?)
    }

    /// Sends an SQS batch whose entries each have one parameter.
    fn sqs_batch<'a>(
        &mut self,
        action: &str,
        parameter: &str,
        values: impl Iterator<Item = &'a str>,
    ) -> io::Result<()> {
        let entries =
            values.enumerate().map(|(id, value)| json!({"Id": id.to_string(), parameter: value}));
        let BatchResult { failed } =
            self.sqs(action, Value::from_iter([("Entries", entries.collect::<Value>())]))?;
        failed.first().map_or(Ok(()), |entry| Err(io::Error::other(entry.to_string())))
    }
}
