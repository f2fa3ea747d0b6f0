//! Hooks against a scripted broker: when they are called, what they add, and what their results
//! mean.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]

use std::sync::{Arc, Mutex};

use crate::support::{broker, connect, message, refused};
use qwerq::proto::{ErrorCode, Opcode, wire};
use qwerq::{
    App, Client, Ctx, Failure, HandlerFuture, Hooks, Message, Next, PublishEnd, Publishing, Raw,
};

/// Writes down what it is called for.
#[derive(Clone)]
struct Notes {
    name: &'static str,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Notes {
    fn add(&self, text: &str) {
        self.lines.lock().unwrap().push(format!("{} {text}", self.name));
    }

    fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.lines.lock().unwrap())
    }
}

fn notes() -> (Notes, Notes) {
    let lines = Arc::default();
    (Notes { name: "a", lines: Arc::clone(&lines) }, Notes { name: "b", lines })
}

impl Hooks for Notes {
    fn publish(&self, publishing: &mut Publishing<'_>) -> Option<PublishEnd> {
        self.add(&format!("begins {}", publishing.queue()));
        publishing.set_header("by", self.name);
        publishing.set_header(self.name, "yes");
        let notes = self.clone();
        Some(Box::new(move |result| {
            notes.add(if result.is_ok() { "ends stored" } else { "ends refused" })
        }))
    }

    fn handle<'a>(&'a self, ctx: &'a Ctx, next: Next<'a>) -> HandlerFuture<'a> {
        Box::pin(async move {
            self.add(&format!("handles {}", ctx.seq()));
            let result = match ctx.seq() {
                // Seen before.
                2 => Ok(()),
                3 => next.run().await.map_err(|failure| Failure::reject(failure.reason())),
                _ => next.run().await,
            };
            self.add("has handled");
            result
        })
    }
}

#[tokio::test(start_paused = true)]
async fn hooks_run_around_every_publish_the_first_ones_outermost() {
    let (a, b) = notes();
    let (dial, broker) = broker();
    let (client, mut peer, _broker) =
        connect(Client::builder("test").dial(dial).hooks(a.clone()).hooks(b), broker).await;
    let publisher = client.publisher("orders");
    let own = || message("x").header("a", "mine");
    for way in 0..4 {
        let (publisher, message) = (publisher.clone(), own());
        let publishing = tokio::spawn(async move {
            match way {
                0 => publisher.publish(message).await.map(drop),
                1 => publisher.try_submit(message).unwrap().unwrap().await.map(drop),
                2 => publisher.publish_all([message]).await.map(drop).map_err(Into::into),
                _ => publisher.publish_atomic([message]).await.map(drop),
            }
        });
        let (id, publish) = peer.publish().await;
        peer.publish_ack(id, 0, 1).await;
        publishing.await.unwrap().unwrap();
        assert_eq!(
            a.take(),
            ["a begins orders", "b begins orders", "b ends stored", "a ends stored"],
            "{way}"
        );
        let headers: Vec<_> = publish.items[0]
            .headers
            .iter()
            .map(|header| (header.name.as_str(), header.value.as_str()))
            .collect();
        assert_eq!(headers, [("a", "mine"), ("by", "b"), ("b", "yes")], "{way}");
    }
}

#[tokio::test(start_paused = true)]
async fn hooks_see_failed_publishes() {
    let (a, _) = notes();
    let (dial, broker) = broker();
    let (client, mut peer, _broker) =
        connect(Client::builder("test").dial(dial).hooks(a.clone()), broker).await;
    let publisher = client.publisher("orders");
    let publishing = tokio::spawn({
        let publisher = publisher.clone();
        async move { publisher.publish(message("x")).await }
    });
    let (id, _) = peer.publish().await;
    let full = wire::Error {
        code: ErrorCode::QueueFull as u32,
        name: "queue-full".to_owned(),
        ..wire::Error::default()
    };
    peer.send(Opcode::PublishAck, id, &crate::support::publish_ack(vec![refused(full)])).await;
    publishing.await.unwrap().unwrap_err();
    let huge = || Message::new(vec![0; 17 << 20]);
    publisher.publish(huge()).await.unwrap_err();
    publisher.publish_atomic([huge()]).await.unwrap_err();
    assert_eq!(a.take(), ["a begins orders", "a ends refused"].repeat(3));
}

#[qwerq::consumer("notes")]
async fn read(_note: Raw, ctx: Ctx) -> Result<(), Failure> {
    if ctx.seq() == 1 { Ok(()) } else { Err(Failure::retry("bad")) }
}

#[tokio::test(start_paused = true)]
async fn hooks_run_around_handlers_and_decide_what_follows() {
    let (a, _) = notes();
    let (dial, broker) = broker();
    let (client, mut peer, _broker) =
        connect(Client::builder("test").dial(dial).hooks(a.clone()), broker).await;
    let app = tokio::spawn(App::new(client).worker(read).run_until(std::future::pending()));
    let subscription = peer.consume_ack().await.subscription;
    for (seq, opcode) in
        [(1, Opcode::Ack), (2, Opcode::Ack), (3, Opcode::Reject), (4, Opcode::Nack)]
    {
        peer.deliver(subscription, [seq]).await;
        let (_, settled) = peer.expect::<wire::Settle>(opcode).await;
        assert_eq!(crate::support::seqs(&settled), [seq]);
        assert_eq!(a.take(), [format!("a handles {seq}"), "a has handled".to_owned()]);
    }
    app.abort();
}
