//! Serves HTTP connections, with timeouts and graceful shutdown. `limiter.rs` limits their number,
//! and the router produces the responses.

use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::response::Response;
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper::{HeaderMap, Request};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use qwerq_broker::front_end::{Acceptor, Port, Tls, set_notsent_lowat, speaks_tls};
use qwerq_proto::{ErrorCode, wire};
use tokio::io::{AsyncRead, AsyncWrite, Interest};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::connection::{Connection, Socket};
use super::half_close::{LongPoll, Probing};
use super::limiter::{Limiter, Slot};

/// How long a client may take to send the head of its next request. This is also the idle timeout.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a client may take to send its first byte, and to finish the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a request head, in bytes.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// How long an idle connection may take to close gracefully after it is signalled.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// What a front end serves on its port.
pub struct Site {
    /// How the log refers to its clients, such as `HTTP clients`.
    pub clients: &'static str,
    /// Handles the requests.
    pub router: Router,
    /// Builds the response to a request that the server refuses before routing it.
    pub refuse: fn(&HeaderMap, wire::Error) -> Response,
    /// Maximum number of concurrent connections.
    pub connections_max: usize,
    /// The paths of health probes, which are served even beyond that limit.
    pub probes: &'static [&'static str],
}

/// The sender of a request, stored as a request extension. A WebSocket keeps its peer until it
/// closes, so it still counts towards the connection limit.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Its address and port.
    pub address: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    stream: Arc<TcpStream>,
    state: Arc<Connection>,
    long_poll: Arc<LongPoll>,
    slot: Arc<Slot>,
    probes: &'static [&'static str],
    refuse: fn(&HeaderMap, wire::Error) -> Response,
}

impl Peer {
    /// The descriptor of the connection's socket. It is valid while this value lives.
    #[must_use]
    pub fn descriptor(&self) -> RawFd {
        self.stream.as_raw_fd()
    }

    /// Sets up the socket for HTTP.
    fn socket(&self) -> Socket {
        // Responses are written in one piece, so Nagle's algorithm would only delay them.
        if let Err(error) = self.stream.set_nodelay(true) {
            tracing::debug!(target: "qwerq_broker::http::server", %error, "TCP_NODELAY is not available");
        }
        set_notsent_lowat(&self.stream);
        Socket::new(Arc::clone(&self.stream), Arc::clone(&self.state))
    }

    /// Checks that the memory limit leaves enough to read a body of this length.
    pub(crate) async fn check_headroom(&self, body_bytes: u64) -> Result<(), wire::Error> {
        self.state.check_headroom(body_bytes).await
    }

    /// Reserves memory for a body of this length, waiting if necessary.
    pub(crate) async fn reserve(&self, body_bytes: u64) {
        self.state.reserve(body_bytes).await;
    }

    /// After the body has arrived, releases the unused part of its reservation and reserves memory
    /// for its entries. Fails if parsing the body would exceed the memory limit.
    pub(crate) async fn body_read(
        &self,
        body_bytes: usize,
        entries_memory: u64,
    ) -> Result<(), wire::Error> {
        self.state.body_read(body_bytes as u64, entries_memory).await
    }

    /// Releases the memory that the request does not need while it waits for another client.
    pub fn waits(&self, body_bytes: usize) {
        self.state.waits(body_bytes as u64);
    }

    /// Awaits a future that depends on another client, unless this client disconnects first.
    /// Closing only the sending side does not count as a disconnect. The request must already have
    /// been read completely.
    ///
    /// # Errors
    /// Returns `cancelled` if the client disconnects.
    pub async fn while_there<T>(
        peer: Option<&Peer>,
        answer: impl Future<Output = T>,
    ) -> Result<T, wire::Error> {
        let Some(peer) = peer else { return Ok(answer.await) };
        let _wait = peer.long_poll.begin();
        tokio::select! {
            biased;
            answer = answer => Ok(answer),
            _ = peer.stream.ready(Interest::ERROR) => Err(ErrorCode::Cancelled.with("the client has closed its connection")),
        }
    }
}

/// Returns the name that identifies a client in a contract's client list: its User-Agent, or else
/// `unnamed`.
#[must_use]
pub fn client_name(headers: &HeaderMap, unnamed: &str) -> String {
    const CHARS_MAX: usize = 64;
    let agent = headers
        .get(header::USER_AGENT)
        .and_then(|agent| agent.to_str().ok())
        .filter(|agent| !agent.is_empty());
    agent.unwrap_or(unnamed).chars().take(CHARS_MAX).collect()
}

/// Serves HTTP to at most `connections_max` clients at a time until the port stops. Then it answers
/// the requests in progress and returns. A client that stalls in the middle of a request can delay
/// the return, so the broker limits its wait.
pub async fn serve(port: Port, Site { clients, router, refuse, connections_max, probes }: Site) {
    let Port { listener, descriptors, tls, budget, stop: mut shutdown } = port;
    let mut limiter = Limiter::new(
        Acceptor::new(&listener, clients, None),
        descriptors,
        clients,
        connections_max,
        !probes.is_empty(),
    );
    let refusing =
        Router::new().fallback(async move |headers: HeaderMap| tls_required(&headers, refuse));
    let (stop, stopped) = watch::channel(false);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            (socket, address, slot) = limiter.next() => {
                let state = Arc::new(Connection::new(limiter.idle(), &budget));
                if slot.is_overflow() {
                    // It holds no slot, so it is not listed as idle: closing it would free nothing.
                    state.begin();
                }
                let stream = Arc::new(socket);
                let long_poll = Arc::default();
                let slot = Arc::new(slot);
                let peer = Peer { address, is_encrypted: false, stream, state, long_poll, slot, probes, refuse };
                let router = router.clone();
                let stopped = stopped.clone();
                match tls.clone() {
                    None => connections.spawn(serve_plain(peer, router, stopped)),
                    Some(tls) => connections.spawn(serve_either(peer, tls, router, refusing.clone(), stopped)),
                };
            }
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
            () = &mut shutdown => break,
        }
    }

    drop(limiter);
    drop(listener);
    stop.send_replace(true);
    while connections.join_next().await.is_some() {}
}

async fn serve_plain(peer: Peer, router: Router, stopped: watch::Receiver<bool>) {
    let socket = peer.socket();
    serve_stream(peer, socket, router, stopped).await;
}

/// Serves a TLS client, or a plaintext client if TLS is optional. Otherwise `refusing` answers the
/// plaintext client.
async fn serve_either(
    mut peer: Peer,
    tls: Arc<Tls>,
    router: Router,
    refusing: Router,
    stopped: watch::Receiver<bool>,
) {
    let until = Instant::now() + HANDSHAKE_TIMEOUT;
    let state = Arc::clone(&peer.state);
    let handshake = async {
        match speaks_tls(&peer.stream, until).await? {
            true => tls.accept(peer.socket(), until).await.map(Some),
            false => Ok(None),
        }
    };

    // The connection has no request yet, so it closes when others need its slot.
    let handshake = tokio::select! {
        handshake = handshake => handshake,
        () = state.close.notified() => return,
        () = peer.slot.evicted() => return,
    };
    match handshake {
        Ok(Some(stream)) => {
            peer.is_encrypted = true;
            serve_stream(peer, stream, router, stopped).await;
        }
        Ok(None) if tls.is_optional() => serve_plain(peer, router, stopped).await,
        Ok(None) => serve_plain(peer, refusing, stopped).await,
        Err(error) => {
            tracing::debug!(target: "qwerq_broker::http::server", %error, "an HTTP connection could not be opened")
        }
    }
}

/// The response to every plain request on a port that requires TLS.
fn tls_required(headers: &HeaderMap, refuse: fn(&HeaderMap, wire::Error) -> Response) -> Response {
    let mut response = refuse(
        headers,
        ErrorCode::TlsRequired
            .with("this port speaks TLS only; begin the address with https:// or wss://"),
    );
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Serves HTTP on a stream.
async fn serve_stream<S>(peer: Peer, stream: S, router: Router, mut stopped: watch::Receiver<bool>)
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let state = Arc::clone(&peer.state);
    let slot = Arc::clone(&peer.slot);
    let stream = Probing::new(stream, Arc::clone(&peer.long_poll));
    let router = TowerToHyperService::new(router);
    let with_peer = service_fn(move |mut request: Request<Incoming>| {
        peer.state.begin();
        request.extensions_mut().insert(peer.clone());
        let router = router.clone();
        let peer = peer.clone();
        async move {
            let is_probe = peer.probes.contains(&request.uri().path());
            let mut response = if is_probe || peer.slot.enter().await {
                router.call(request).await?
            } else {
                let text = "all connections of the broker are in use; try again, or raise its \
                    --http-connections and its open file limit";
                (peer.refuse)(
                    request.headers(),
                    ErrorCode::Overloaded.with(text).retry_after_ms(1_000),
                )
            };
            if peer.slot.is_overflow() {
                response
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, std::convert::Infallible>(response.map(|body| peer.state.answer(body)))
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX)
        .half_close(true)
        .serve_connection(TokioIo::new(stream), with_peer)
        .with_upgrades();
    let mut connection = pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = async { drop(stopped.wait_for(|stopped| *stopped).await) } => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
        () = slot.evicted() => Ok(()),
        () = state.close.notified() => {
            connection.as_mut().graceful_shutdown();
            timeout(SHUTDOWN_TIMEOUT, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(target: "qwerq_broker::http::server", %error, "an HTTP connection failed");
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::{get, post};
    use qwerq_broker::front_end::{Budget, Descriptors};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Starts a stub server that runs until the test ends.
    async fn served(connections_max: usize) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new()
            .route("/", get(|| async { "here" }))
            .route("/", post(|body: String| async { body }));
        let descriptors = Descriptors::of_process();
        let budget = Arc::new(Budget::new(64 << 20));
        let port = Port {
            listener,
            descriptors,
            tls: None,
            budget,
            stop: Box::pin(std::future::pending()),
        };
        tokio::spawn(serve(
            port,
            Site {
                clients: "tests",
                router,
                refuse: |_, _| Response::default(),
                connections_max,
                probes: &[],
            },
        ));
        address
    }

    async fn send(socket: &mut TcpStream, text: &str) {
        socket.write_all(text.as_bytes()).await.unwrap();
    }

    /// Reads one response whose body is `here`.
    async fn answered(socket: &mut TcpStream) {
        let mut answer = Vec::new();
        while !answer.ends_with(b"here") {
            assert_ne!(
                socket.read_buf(&mut answer).await.unwrap(),
                0,
                "{}",
                String::from_utf8_lossy(&answer)
            );
        }
    }

    const REQUEST: &str = "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n";

    #[tokio::test]
    async fn an_idle_connection_is_closed_when_others_need_its_slot() {
        let address = served(2).await;
        let mut inside = [
            TcpStream::connect(address).await.unwrap(),
            TcpStream::connect(address).await.unwrap(),
        ];
        for socket in &mut inside {
            send(socket, REQUEST).await;
            answered(socket).await;
        }

        let mut outside = TcpStream::connect(address).await.unwrap();
        send(&mut outside, REQUEST).await;
        answered(&mut outside).await;
        let [mut first, mut second] = inside;
        assert_eq!(first.read(&mut [0; 1]).await.unwrap(), 0, "it has been idle for longest");
        send(&mut second, REQUEST).await;
        answered(&mut second).await;
    }

    #[tokio::test]
    async fn a_connection_with_a_request_stays_until_it_is_answered() {
        let address = served(1).await;
        let mut inside = TcpStream::connect(address).await.unwrap();
        send(
            &mut inside,
            "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\nExpect: \
            100-continue\r\n\r\n",
        )
        .await;

        // The server sends this when it begins to read the body.
        let mut go_on = [0; "HTTP/1.1 100 Continue\r\n\r\n".len()];
        inside.read_exact(&mut go_on).await.unwrap();
        let mut outside = TcpStream::connect(address).await.unwrap();
        send(&mut outside, REQUEST).await;
        send(&mut inside, "here").await;
        answered(&mut inside).await;
        answered(&mut outside).await;
    }

    #[tokio::test]
    async fn half_closed_client_receives_its_response() {
        let address = served(1).await;
        let mut socket = TcpStream::connect(address).await.unwrap();
        send(&mut socket, REQUEST).await;
        socket.shutdown().await.unwrap();
        answered(&mut socket).await;
    }

    /// The paused clock jumps to the next timer whenever all tasks are idle, so this test does not
    /// wait.
    #[tokio::test(start_paused = true)]
    async fn incomplete_request_head_closes_the_connection() {
        let address = served(10).await;
        for said in ["", "GET / HTTP/1.1\r\nHost: local"] {
            let mut socket = TcpStream::connect(address).await.unwrap();
            send(&mut socket, said).await;
            let mut answer = String::new();
            socket.read_to_string(&mut answer).await.unwrap();
            assert!(!answer.contains("200 OK"), "{answer}");
        }
    }
}
