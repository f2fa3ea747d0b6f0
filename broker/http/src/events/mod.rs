//! `/api/v1/ws`: the broker's state as JSON, once a second, for the dashboard and other clients.
//! docs/reference/events.md is the reference.
//!
//! One task samples the broker for all clients, and only while there are any. Each client gets only
//! the newest sample, so a slow reader misses ticks and costs no memory. See `feed.rs`, `rates.rs`
//! and `view.rs`.

mod feed;
mod rates;
mod view;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::response::Response;
use qwerq_broker::front_end::{Caller, LocalSession};
use qwerq_proto::{ErrorCode, op, wire};
use qwerq_web::peer::Peer;
use tokio::time::timeout;

use super::HttpState;
use super::login;
pub(super) use feed::Feed;
use feed::Sample;
use view::{Event, GroupView, Watch};

/// Maximum size of a client's message, in bytes.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// How long a client may take to read one event.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// Opens the stream of events.
pub(super) async fn events(
    State(state): State<HttpState>,
    Extension(caller): Extension<Arc<Caller>>,
    peer: Option<Extension<Peer>>,
    login: Option<Extension<login::LoginEnd>>,
    upgrade: WebSocketUpgrade,
) -> Response {
    upgrade.max_message_size(REQUEST_BYTES_MAX).max_frame_size(REQUEST_BYTES_MAX).on_upgrade(
        |socket| async move {
            // An error only means that the client has disconnected.
            let _ = Watcher::new(socket, state, caller).run(login.map(|Extension(end)| end)).await;
            // Holding the peer until now counts the WebSocket towards the connection limit.
            drop(peer);
        },
    )
}

/// The connection has ended.
struct Disconnected;

/// One client.
struct Watcher {
    socket: WebSocket,
    state: HttpState,
    caller: Arc<Caller>,
    watch: Watch,
    /// A session for data that the samples lack, opened on first use.
    session: Option<LocalSession>,
}

impl Watcher {
    fn new(socket: WebSocket, state: HttpState, caller: Arc<Caller>) -> Watcher {
        Watcher { socket, state, caller, watch: Watch::default(), session: None }
    }

    async fn run(mut self, login: Option<login::LoginEnd>) -> Result<(), Disconnected> {
        let mut logged_out = pin!(async {
            match login {
                Some(end) => end.reached().await,
                None => std::future::pending().await,
            }
        });
        let mut drains = pin!(self.state.broker.drains());
        let mut samples = self.state.feed.subscribe(&self.state.broker);
        let mut has_snapshot = false;
        loop {
            tokio::select! {
                biased;
                () = &mut drains => {
                    let close = CloseFrame { code: close_code::AWAY, reason: "the broker is shutting down".into() };
                    return self.send(Message::Close(Some(close))).await;
                }
                () = &mut logged_out => return self.refuse().await,
                message = self.socket.recv() => match message {
                    Some(Ok(Message::Text(text))) => {
                        self.request(text.as_str()).await?;
                        // The client sees the result of its request at once.
                        if has_snapshot {
                            let sample = samples.borrow().clone();
                            self.send_sample(sample.as_ref(), true).await?;
                        }
                    }
                    Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
                    Some(Ok(Message::Binary(_))) => self.send_error("event subscriptions must be sent as text messages").await?,
                    Some(Ok(Message::Close(_)) | Err(_)) | None => return Err(Disconnected),
                },
                changed = samples.changed() => {
                    changed.map_err(|_| Disconnected)?;
                    let sample = samples.borrow_and_update().clone();
                    self.send_sample(sample.as_ref(), !has_snapshot).await?;
                    has_snapshot |= sample.is_some();
                }
            }
        }
    }

    /// Closes the connection of a client whose token or login has ended.
    async fn refuse(&mut self) -> Result<(), Disconnected> {
        let close =
            CloseFrame { code: close_code::POLICY, reason: ErrorCode::Unauthorized.name().into() };
        self.send(Message::Close(Some(close))).await.and(Err(Disconnected))
    }

    /// Handles a request. An invalid one gets an error and changes nothing.
    async fn request(&mut self, text: &str) -> Result<(), Disconnected> {
        match Watch::parse(text) {
            Ok(watch) => {
                self.watch = watch;
                Ok(())
            }
            Err(error) => self.send_error(&error).await,
        }
    }

    async fn send_error(&mut self, message: &str) -> Result<(), Disconnected> {
        self.event(&Event::Error { message }).await
    }

    async fn send_sample(
        &mut self,
        sample: Option<&Arc<Sample>>,
        is_snapshot: bool,
    ) -> Result<(), Disconnected> {
        let Some(sample) = sample.map(|sample| sample.seen_by(&self.caller.principal)) else {
            return Ok(());
        };
        for change in &sample.changes {
            if !is_snapshot {
                self.event(&Event::Schema {
                    queue: &change.queue,
                    version: change.version,
                    before: change.before,
                })
                .await?;
            }
        }

        let mut groups = Vec::new();
        for queue in self.watch.with_groups().to_vec() {
            if let Some(of_queue) = self.groups(&queue).await {
                groups.push((queue, of_queue));
            }
        }

        let state = view::State::of(&sample, &self.watch, groups);
        let event = if is_snapshot { Event::Snapshot(state) } else { Event::Tick(state) };
        self.event(&event).await
    }

    /// Fetches a queue's groups with an ordinary request. Returns `None` if there is no such queue.
    async fn groups(&mut self, queue: &str) -> Option<Vec<GroupView>> {
        let session = match &mut self.session {
            Some(session) => session,
            none => none.insert(self.state.session(Arc::clone(&self.caller), "dashboard")),
        };
        let asked = wire::QueueName { name: queue.to_owned() };
        let info = session.ask(op::QueueInfo, &asked).await.ok()?;
        Some(info.groups.into_iter().map(GroupView::from).collect())
    }

    async fn event(&mut self, event: &Event<'_>) -> Result<(), Disconnected> {
        if self.caller.principal.check().is_err() {
            return self.refuse().await;
        }
        let text =
            serde_json::to_string(event).expect("an event is made of text, numbers and lists");
        self.send(Message::Text(text.into())).await
    }

    async fn send(&mut self, message: Message) -> Result<(), Disconnected> {
        match timeout(SEND_TIMEOUT, self.socket.send(message)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Disconnected),
        }
    }
}

/// The value of the watch channel, which is `None` until the first sample.
type LatestSample = Option<Arc<Sample>>;
