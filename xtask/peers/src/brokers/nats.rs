//! NATS: a JetStream stream in files with `sync_interval: always`, and a pull consumer.
//!
//! The server syncs once for each ordinary publish, however many are in flight. The messages of an
//! atomic batch share their syncs.

use std::cell::Cell;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, anyhow};
use async_nats::header::{
    NATS_BATCH_COMMIT, NATS_BATCH_COMMIT_FINAL, NATS_BATCH_ID, NATS_BATCH_SEQUENCE, NATS_MESSAGE_ID,
};
use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::stream::{Config, StorageType};
use async_nats::jetstream::{self, Context};
use async_nats::{Client, HeaderMap};
use bytes::Bytes;
use futures_util::StreamExt;

use super::{Broker, GROUP, PREFETCH, QUEUE, Receipt, Replicated};
use crate::server::isolated;

pub struct Nats {
    client: Client,
    jetstream: Context,
    batches: Cell<u64>,
}

impl Broker for Nats {
    const READY: &str = "Server is ready";

    const BATCH_MAX: u32 = 1_000;

    const DEDUPLICATES: bool = true;

    fn server(program: &Path, folder: &Path, [port, ..]: [u16; 3]) -> Result<Command> {
        let mut server = isolated(program, folder);
        let config = format!(
            "listen: \"127.0.0.1:{port}\"\njetstream {{ store_dir: \"data\", sync_interval: \
             always }}\n"
        );
        std::fs::write(folder.join("nats.conf"), config)?;
        server.args(["--config", "nats.conf"]);
        Ok(server)
    }

    async fn connect(port: u16) -> Result<Nats> {
        let client = async_nats::connect(format!("127.0.0.1:{port}")).await?;
        let mut jetstream = jetstream::new(client.clone());
        jetstream.set_timeout(Duration::from_secs(30));
        Ok(Nats { client, jetstream, batches: Cell::new(0) })
    }

    async fn create_queue(&self) -> Result<()> {
        let is_replicated = self.client.server_info().cluster.is_some();
        let config = Config {
            name: QUEUE.into(),
            num_replicas: if is_replicated { 3 } else { 1 },
            storage: StorageType::File,
            allow_atomic_publish: true,
            ..Config::default()
        };
        self.jetstream.create_stream(config).await?;
        if is_replicated {
            self.lead_here().await?;
        }
        Ok(())
    }

    async fn publish(&self, payload: &Bytes, count: u32) -> Result<Receipt> {
        self.publish_batch(payload, vec![HeaderMap::new(); count as usize]).await
    }

    async fn publish_keyed(&self, payload: &Bytes, keys: Vec<String>) -> Result<Receipt> {
        let headers = |key: String| {
            let mut headers = HeaderMap::new();
            headers.insert(NATS_MESSAGE_ID, key);
            headers
        };
        self.publish_batch(payload, keys.into_iter().map(headers).collect()).await
    }

    async fn consume(&self, settled: impl Fn(usize, Receipt)) -> Result<()> {
        let consumer = self.consumer().await?;
        let mut batches = consumer
            .stream()
            .max_messages_per_batch(PREFETCH.into())
            .messages()
            .await?
            .ready_chunks(PREFETCH.into());
        while let Some(batch) = batches.next().await {
            let mut batch = batch.into_iter().collect::<Result<Vec<_>, _>>()?;
            let (count, last) = (batch.len(), batch.pop().expect("a chunk is not empty"));
            settled(
                count,
                Box::pin(async move { last.double_ack().await.map_err(|error| anyhow!(error)) }),
            );
        }
        Ok(())
    }

    async fn backlog(&self) -> Result<usize> {
        let mut consumer = self.consumer().await?;
        let info = consumer.info().await?;
        Ok(usize::try_from(info.num_pending)? + info.num_ack_pending)
    }

    async fn delete_queue(&self) -> Result<()> {
        Ok(self.jetstream.delete_stream(QUEUE).await.map(drop)?)
    }
}

impl Replicated for Nats {
    fn node(
        program: &Path,
        folder: &Path,
        port: u16,
        index: usize,
        node_ports: &[u16],
    ) -> Result<Command> {
        let routes: Vec<_> =
            node_ports.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
        let mut node = Nats::server(program, folder, [port, 0, 0])?;
        node.args(["--server_name", &format!("node-{index}"), "--cluster_name", "peers"]);
        node.args(["--cluster", &routes[index], "--routes", &routes.join(",")]);
        Ok(node)
    }

    async fn check_formed(port: u16) -> Result<()> {
        let mut broker = Nats::connect(port).await?;
        broker.jetstream.set_timeout(Duration::from_secs(2));
        broker.create_queue().await?;
        broker.delete_queue().await
    }
}

impl Nats {
    /// Makes the connected server the stream's leader, which saves each publish a hop.
    async fn lead_here(&self) -> Result<()> {
        let own = self.client.server_info().server_name;
        loop {
            let stream = self.jetstream.get_stream(QUEUE).await?;
            let cluster = stream.cached_info().cluster.as_ref();
            match cluster.and_then(|cluster| cluster.leader.as_ref()) {
                Some(leader) if *leader == own => return Ok(()),
                Some(_) => {
                    let subject = format!("$JS.API.STREAM.LEADER.STEPDOWN.{QUEUE}");
                    let placement = format!(r#"{{"placement":{{"preferred":"{own}"}}}}"#);
                    self.client.request(subject, placement.into()).await?;
                }
                None => {}
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Publishes one message for each set of headers. Several form an atomic batch.
    async fn publish_batch(&self, payload: &Bytes, mut batch: Vec<HeaderMap>) -> Result<Receipt> {
        if let [_, .., last] = &mut batch[..] {
            last.insert(NATS_BATCH_COMMIT, NATS_BATCH_COMMIT_FINAL);
            let id = self.batches.replace(self.batches.get() + 1).to_string();
            for (headers, number) in batch.iter_mut().zip(1_u32..) {
                headers.insert(NATS_BATCH_ID, id.as_str());
                headers.insert(NATS_BATCH_SEQUENCE, number.to_string());
            }
        }

        let last = batch.pop().expect("a batch is not empty");
        for headers in batch {
            self.client.publish_with_headers(QUEUE, headers, payload.clone()).await?;
        }
        let acknowledgement =
            self.jetstream.publish_with_headers(QUEUE, last, payload.clone()).await?;
        Ok(Box::pin(async { Ok(acknowledgement.await.map(drop)?) }))
    }

    /// Creates the consumer unless it is there. An ack settles all messages up to its own.
    async fn consumer(&self) -> Result<PullConsumer> {
        let config = pull::Config {
            durable_name: Some(GROUP.into()),
            ack_policy: AckPolicy::All,
            max_ack_pending: PREFETCH.into(),
            ..pull::Config::default()
        };
        Ok(self.jetstream.create_consumer_on_stream(config, QUEUE).await?)
    }
}
