//! Compares the SQS API with REST: each connection sends ten messages, receives ten and deletes
//! them, again and again.
//!
//! Both sides have the same broker, new queues with the same options, the same text as payload, and
//! connections that stay open. The client is written by hand, because an SDK would take more time
//! than the broker.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::figure::Figures;
use crate::load::{Load, Pace};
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

/// How long the broker may take for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// An SDK signs each request. The broker reads the key id and the region from this header.
const SIGNED: &str = "Authorization: AWS4-HMAC-SHA256 \
    Credential=bench/20260101/us-east-1/sqs/aws4_request, SignedHeaders=host, Signature=0";

#[derive(Clone, Copy)]
enum Api {
    Rest,
    Sqs,
}

impl Bench {
    pub(crate) async fn sqs(&self, figures: &mut Figures) -> Result<(), Failure> {
        let broker = BrokerProcess::start_with(&self.launch, vec!["--sqs-port=0".to_owned()])?;
        let (target, load) = (Target::of(&broker), short(&self.load));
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
            figures.add("sqs.rest.per_s", rest, "msg/s");
            figures.add("sqs.per_s", sqs, "msg/s");
            ratios.push(sqs / rest);
        }
        figures.add("sqs.over_rest", median(ratios), "x");
        Ok(())
    }
}

/// Messages a second that all connections of the load send, receive and delete.
async fn per_second(api: Api, address: &str, load: &Load) -> io::Result<f64> {
    let queues = load.queue_names().into_iter().cycle().take(load.connections);
    let clients =
        queues.map(|queue| Client::connect(api, address, queue)).collect::<io::Result<Vec<_>>>()?;
    let (began, mut running) = (Instant::now(), JoinSet::new());
    for client in clients {
        let (text, pace) = ("x".repeat(load.payload_bytes.min(PAYLOAD_BYTES_MAX)), load.pace());
        running.spawn_blocking(move || client.run(&text, pace));
    }
    let messages = running.join_all().await.into_iter().sum::<io::Result<u64>>()?;
    Ok(messages as f64 / began.elapsed().as_secs_f64())
}

/// One connection that uses one queue.
struct Client {
    api: Api,
    address: String,
    queue: String,
    stream: BufReader<TcpStream>,
}

/// What both APIs answer to a receive. SQS leaves out an empty list.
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

/// SQS answers with status 200 also if entries of a batch have failed. REST does not.
#[derive(Deserialize)]
struct BatchResult {
    #[serde(default, rename = "Failed")]
    failed: Vec<Value>,
}

impl Client {
    fn connect(api: Api, address: &str, queue: String) -> io::Result<Client> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        Ok(Client {
            api,
            address: address.to_owned(),
            queue,
            stream: BufReader::with_capacity(64 << 10, stream),
        })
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
        self.post(
            &format!("/api/v1/queues/{}/{route}", self.queue),
            "Content-Type: application/json",
            body,
        )
    }

    fn sqs<T: DeserializeOwned>(&mut self, action: &str, mut parameters: Value) -> io::Result<T> {
        parameters["QueueUrl"] =
            format!("http://{}/000000000000/{}", self.address, self.queue).into();
        self.post(
            "/",
            &format!(
                "Content-Type: application/x-amz-json-1.0\r\nX-Amz-Target: \
            AmazonSQS.{action}\r\n{SIGNED}"
            ),
            &parameters,
        )
    }

    /// A batch whose entries each have one parameter.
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

    fn post<T: DeserializeOwned>(
        &mut self,
        path: &str,
        headers: &str,
        body: &Value,
    ) -> io::Result<T> {
        let body = serde_json::to_string(body)?;
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: {}\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}",
            self.address,
            body.len()
        );
        self.stream.get_mut().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if self.stream.read_line(&mut head)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let length =
            head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut answer =
            vec![0; length.ok_or_else(|| io::Error::other("the response has no Content-Length"))?];
        self.stream.read_exact(&mut answer)?;
        if !head.starts_with("HTTP/1.1 200 ") {
            return Err(io::Error::other(String::from_utf8_lossy(&answer)));
        }
        Ok(serde_json::from_slice(&answer)?)
    }
}
