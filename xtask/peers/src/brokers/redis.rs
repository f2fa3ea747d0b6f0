//! Redis: a stream with a consumer group, and `appendfsync always`.
//!
//! A batch is a pipeline between `MULTI` and `EXEC`. Redis syncs after each read from the socket
//! that changed data, so a plain pipeline costs several syncs, and a transaction one.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use bytes::Bytes;
use redis::aio::MultiplexedConnection;
use redis::io::tcp::TcpSettings;
use redis::streams::StreamInfoGroupsReply;
use redis::{AsyncConnectionConfig, Client, IntoConnectionInfo, Value, cmd, pipe};
use tokio::sync::oneshot;

use super::{Broker, GROUP, PREFETCH, QUEUE, Receipt};
use crate::server::isolated;

pub struct Redis(MultiplexedConnection);

/// The reply to `XREADGROUP`: streams, each with the ids and fields of its entries.
type Streams = Option<Vec<(Value, Vec<(String, Value)>)>>;

impl Redis {
    /// Changes when the server on `port` syncs.
    pub async fn set_appendfsync(port: u16, policy: &str) -> Result<()> {
        Ok(cmd("CONFIG")
            .arg(&["SET", "appendfsync", policy])
            .exec_async(&mut Redis::connect(port).await?.0)
            .await?)
    }
}

impl Broker for Redis {
    const READY: &str = "Ready to accept connections";

    fn server(program: &Path, folder: &Path, [port, ..]: [u16; 3]) -> Result<Command> {
        let mut server = isolated(program, folder);
        server.args([
            "--bind",
            "127.0.0.1",
            "--port",
            &port.to_string(),
            "--appendonly",
            "yes",
            "--appendfsync",
            "always",
        ]);
        // Snapshots and rewrites of the log would take the server's only core.
        server.args(["--save", "", "--auto-aof-rewrite-percentage", "0"]);
        Ok(server)
    }

    async fn connect(port: u16) -> Result<Redis> {
        let address = ("127.0.0.1", port)
            .into_connection_info()?
            .set_tcp_settings(TcpSettings::default().set_nodelay(true));
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        Ok(Redis(
            Client::open(address)?.get_multiplexed_async_connection_with_config(&config).await?,
        ))
    }

    async fn create_queue(&self) -> Result<()> {
        Ok(cmd("XGROUP")
            .arg(&["CREATE", QUEUE, GROUP, "0", "MKSTREAM"])
            .exec_async(&mut self.0.clone())
            .await?)
    }

    async fn publish(&self, payload: &Bytes, count: u32) -> Result<Receipt> {
        let (mut batch, mut connection) = (pipe(), self.0.clone());
        if count > 1 {
            batch.atomic();
        }
        for _ in 0..count {
            batch.cmd("XADD").arg(&[QUEUE, "*", "p"]).arg(&payload[..]).ignore();
        }
        Ok(Box::pin(async move { Ok(batch.exec_async(&mut connection).await?) }))
    }

    /// One pipeline acknowledges a batch and reads the next, so both share a sync.
    async fn consume(&self, settled: impl Fn(usize, Receipt)) -> Result<()> {
        let (mut connection, mut ids) = (self.0.clone(), Vec::<String>::new());
        loop {
            let (mut request, (confirm, confirmed)) = (pipe(), oneshot::channel());
            if !ids.is_empty() {
                settled(ids.len(), Box::pin(async { Ok(confirmed.await?) }));
                request.cmd("XACK").arg(&[QUEUE, GROUP]).arg(&ids).ignore();
            }
            request.cmd("XREADGROUP").arg(&["GROUP", GROUP, "consumer", "COUNT"]).arg(PREFETCH);
            if ids.is_empty() {
                request.arg(&["BLOCK", "0"]);
            }
            let (streams,): (Streams,) =
                request.arg(&["STREAMS", QUEUE, ">"]).query_async(&mut connection).await?;
            // Nobody listens if nothing was acknowledged.
            let _ = confirm.send(());
            ids = streams
                .into_iter()
                .flatten()
                .flat_map(|(_, entries)| entries)
                .map(|(id, _)| id)
                .collect();
        }
    }

    async fn backlog(&self) -> Result<usize> {
        let reply: StreamInfoGroupsReply =
            cmd("XINFO").arg(&["GROUPS", QUEUE]).query_async(&mut self.0.clone()).await?;
        reply
            .groups
            .first()
            .and_then(|group| Some(group.lag? + group.pending))
            .context("Redis does not tell the group's lag")
    }

    async fn delete_queue(&self) -> Result<()> {
        Ok(cmd("DEL").arg(QUEUE).exec_async(&mut self.0.clone()).await?)
    }
}
