//! RabbitMQ: a quorum queue, which syncs before it confirms. Confirms are awaited while further
//! messages are sent.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use lapin::options::{BasicAckOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection, Queue};

use super::{Broker, GROUP, PREFETCH, QUEUE, Receipt};
use crate::server::isolated;

const PERSISTENT: u8 = 2;

pub struct RabbitMq {
    connection: Connection,
    channel: Channel,
}

impl Broker for RabbitMq {
    const READY: &str = "Server startup complete";

    fn server(
        program: &Path,
        folder: &Path,
        [port, epmd, distribution]: [u16; 3],
    ) -> Result<Command> {
        let programs = program.parent().context("the server is in a folder")?;
        let config = format!(
            "listeners.tcp.default = 127.0.0.1:{port}\ndistribution.listener.interface = \
             127.0.0.1\n"
        );
        std::fs::write(folder.join("rabbitmq.conf"), config)?;
        // Erlang would start its port mapper as a daemon that outlives the server. This one is in
        // the server's process group.
        let mut server = isolated("/bin/sh", folder);
        server.args(["-c", "epmd & exec \"$0\""]).arg(program);
        server.env("PATH", format!("{}:/usr/bin:/bin", programs.display())).env("LANG", "C.UTF-8");
        server.env("ERL_EPMD_ADDRESS", "127.0.0.1").env("ERL_EPMD_PORT", epmd.to_string());
        server.env("ERL_AFLAGS", "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}");
        // The syslog library opens a UDP socket during the start, although nothing logs to it.
        server.env(
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
            "-syslog protocol {rfc3164,udp,[{ip,{127,0,0,1}}]}",
        );
        server
            .env("RABBITMQ_NODENAME", "peers@localhost")
            .env("RABBITMQ_DIST_PORT", distribution.to_string())
            .env("RABBITMQ_LOGS", "-");
        for (name, file) in [
            ("RABBITMQ_CONFIG_FILE", "rabbitmq.conf"),
            ("RABBITMQ_CONF_ENV_FILE", "rabbitmq-env.conf"),
            ("RABBITMQ_ADVANCED_CONFIG_FILE", "advanced.config"),
            ("RABBITMQ_ENABLED_PLUGINS_FILE", "plugins"),
            ("RABBITMQ_MNESIA_BASE", "data"),
            ("RABBITMQ_LOG_BASE", "log"),
        ] {
            server.env(name, folder.join(file));
        }
        Ok(server)
    }

    async fn connect(port: u16) -> Result<RabbitMq> {
        let connection =
            Connection::connect(&format!("amqp://127.0.0.1:{port}/%2f"), Default::default())
                .await?;
        let channel = connection.create_channel().await?;
        channel.confirm_select(Default::default()).await?;
        Ok(RabbitMq { connection, channel })
    }

    async fn create_queue(&self) -> Result<()> {
        self.declare().await.map(drop)
    }

    async fn publish(&self, payload: &Bytes, count: u32) -> Result<Receipt> {
        let properties = BasicProperties::default().with_delivery_mode(PERSISTENT);
        let publish = |_| {
            self.channel.basic_publish(
                "".into(),
                QUEUE.into(),
                Default::default(),
                payload,
                properties.clone(),
            )
        };
        // Each of these ends when its frames are written. Awaited together, they share writes.
        let confirms = try_join_all((0..count).map(publish)).await?;
        Ok(Box::pin(async {
            for confirm in confirms {
                ensure!(confirm.await?.is_ack(), "RabbitMQ refused a message");
            }
            Ok(())
        }))
    }

    /// AMQP 0-9-1 does not confirm an ack.
    async fn consume(&self, settled: impl Fn(usize, Receipt)) -> Result<()> {
        self.channel.basic_qos(PREFETCH, Default::default()).await?;
        let consumer = self
            .channel
            .basic_consume(QUEUE.into(), GROUP.into(), Default::default(), FieldTable::default())
            .await?;
        let mut batches = consumer.ready_chunks(PREFETCH.into());
        while let Some(batch) = batches.next().await {
            let batch = batch.into_iter().collect::<Result<Vec<_>, _>>()?;
            batch
                .last()
                .expect("a chunk is not empty")
                .ack(BasicAckOptions { multiple: true })
                .await?;
            settled(batch.len(), Box::pin(async { Ok(()) }));
        }
        Ok(())
    }

    /// Messages that a consumer has count only after its connection is closed.
    async fn backlog(&self) -> Result<usize> {
        Ok(self.declare().await?.message_count().try_into()?)
    }

    async fn delete_queue(&self) -> Result<()> {
        Ok(self.channel.queue_delete(QUEUE.into(), Default::default()).await.map(drop)?)
    }

    async fn close(self) -> Result<()> {
        Ok(self.connection.close(200, "done".into()).await?)
    }
}

impl RabbitMq {
    async fn declare(&self) -> Result<Queue> {
        let mut arguments = FieldTable::default();
        arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        Ok(self
            .channel
            .queue_declare(QUEUE.into(), QueueDeclareOptions::durable(), arguments)
            .await?)
    }
}
