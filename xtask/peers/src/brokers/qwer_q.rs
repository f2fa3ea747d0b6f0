//! QWER-Q: a queue with a contract, used as `qwer-q bench` uses it.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use bytes::Bytes;
use prost::Message as _;
use qwerq::prost_types::field_descriptor_proto::{Label, Type};
use qwerq::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
};
use qwerq::{Client, ConsumeOptions, Message, NewSchema, Publisher, QueueOptions, Reconnect};

use super::{Broker, GROUP, PREFETCH, QUEUE, Receipt, Replicated};
use crate::server::isolated;

pub struct QwerQ {
    client: Client,
    publisher: Publisher,
}

impl Broker for QwerQ {
    const READY: &str = "is ready: broker";

    const DEDUPLICATES: bool = true;

    fn server(program: &Path, folder: &Path, [port, ..]: [u16; 3]) -> Result<Command> {
        let mut server = isolated(program, folder);
        server.args([
            "serve",
            "--bind",
            "127.0.0.1",
            "--port",
            &port.to_string(),
            "--metrics-port",
            "0",
        ]);
        server.args(["--data-dir", "data", "--durability", "fsync"]);
        Ok(server)
    }

    async fn connect(port: u16) -> Result<QwerQ> {
        let builder = Client::builder(format!("127.0.0.1:{port}"))
            .token("")
            .publish_window(8_192)
            .reconnect(Reconnect::never());
        let client = builder.connect().await?;
        Ok(QwerQ { publisher: client.publisher(QUEUE), client })
    }

    async fn create_queue(&self) -> Result<()> {
        let options = QueueOptions {
            max_messages: Some(1 << 40),
            max_bytes: Some(1 << 50),
            ..QueueOptions::default()
        };
        self.client.create_queue(QUEUE, options).await?;
        let schema = NewSchema {
            queue: QUEUE.into(),
            descriptor_set: contract(),
            message_type: "Order".into(),
            ..NewSchema::default()
        };
        self.client.register_schema(schema).await?;
        Ok(())
    }

    async fn publish(&self, payload: &Bytes, count: u32) -> Result<Receipt> {
        Ok(self.submit((0..count).map(|_| Message::new(payload.clone()))).await)
    }

    async fn publish_keyed(&self, payload: &Bytes, keys: Vec<String>) -> Result<Receipt> {
        let message = |key: String| Message::new(payload.clone()).idempotency_key(key);
        Ok(self.submit(keys.into_iter().map(message)).await)
    }

    async fn consume(&self, settled: impl Fn(usize, Receipt)) -> Result<()> {
        let mut subscription = self
            .client
            .consume(QUEUE, ConsumeOptions::new().group(GROUP).prefetch(PREFETCH.into()))
            .await?;
        let mut batch = Vec::new();
        while let Some(count) = subscription.next_batch(&mut batch).await.transpose()? {
            let last = batch.pop().expect("a batch is not empty");
            batch.drain(..).try_for_each(|delivery| delivery.ack())?;
            settled(count, Box::pin(async { Ok(last.ack_confirmed().await?) }));
        }
        Ok(())
    }

    async fn backlog(&self) -> Result<usize> {
        Ok(self.client.queue_info(QUEUE).await?.depth.try_into()?)
    }

    async fn delete_queue(&self) -> Result<()> {
        Ok(self.client.delete_queue(QUEUE).await?)
    }

    async fn close(self) -> Result<()> {
        Ok(self.client.close().await?)
    }
}

impl Replicated for QwerQ {
    fn node(
        program: &Path,
        folder: &Path,
        port: u16,
        index: usize,
        node_ports: &[u16],
    ) -> Result<Command> {
        let address = |index: usize| format!("127.0.0.1:{}", node_ports[index]);
        let mut node = QwerQ::server(program, folder, [port, 0, 0])?;
        node.args(["--cluster-node-id", &(index + 1).to_string()]);
        node.args(["--cluster-bind", &address(index)]);
        if index == 0 {
            let peers = format!("2={},3={}", address(1), address(2));
            node.args(["--cluster-bootstrap", "--cluster-peers", &peers]);
        }
        Ok(node)
    }

    async fn check_formed(port: u16) -> Result<()> {
        let broker = QwerQ::connect(port).await?;
        let status = broker.client.cluster_status().await?;
        let voters = status.members.iter().filter(|member| member.voter).count();
        ensure!(voters == 3, "{voters} nodes vote");
        broker.close().await
    }
}

impl QwerQ {
    async fn submit(&self, messages: impl Iterator<Item = Message>) -> Receipt {
        let receipt = self.publisher.submit_many(messages).await;
        Box::pin(async { Ok(receipt.await.into_iter().try_for_each(|result| result.map(drop))?) })
    }
}

/// The descriptors of the loads' `Order`.
fn contract() -> Bytes {
    let fields = [
        ("id", Type::String),
        ("customer", Type::String),
        ("quantity", Type::Uint64),
        ("price", Type::Double),
        ("created_at", Type::Fixed64),
        ("note", Type::String),
    ];
    let fields = fields.into_iter().zip(1..).map(|((name, kind), number)| FieldDescriptorProto {
        name: Some(name.into()),
        number: Some(number),
        label: Some(Label::Optional.into()),
        r#type: Some(kind.into()),
        ..FieldDescriptorProto::default()
    });
    let file = FileDescriptorProto {
        name: Some("order.proto".into()),
        syntax: Some("proto3".into()),
        message_type: vec![DescriptorProto {
            name: Some("Order".into()),
            field: fields.collect(),
            ..DescriptorProto::default()
        }],
        ..FileDescriptorProto::default()
    };
    FileDescriptorSet { file: vec![file] }.encode_to_vec().into()
}
