//! Serves HTTP connections, with timeouts and graceful shutdown. `limiter.rs` limits their number,
//! and the site's handler produces the responses.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use hyper::HeaderMap;
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use qwerq_broker::front_end::{Acceptor, Port, Task, Tls, set_notsent_lowat, speaks_tls};
use qwerq_proto::{ErrorCode, wire};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::connection::{Connection, ResponseBody, Socket};
use super::half_close::Probing;
use super::http2;
use super::limiter::Limiter;
use super::peer::Peer;
use super::streams::Pools;

/// How long a client may take to send the head of its next request. This is also the idle timeout.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a client may take to send its first byte, and to finish the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a request head, in bytes.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// How long an idle connection may take to close gracefully after it is signalled.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Produces the responses of a port.
pub trait Handler: Send + Sync {
    /// Responds to a request from `peer`.
    fn handle(self: Arc<Self>, peer: Peer, request: Request) -> Task<Response>;
}

/// What a front end serves on its port.
#[derive(Clone)]
pub struct Site {
    /// How the log refers to its clients, such as `HTTP clients`.
    pub clients: &'static str,
    /// Handles the requests.
    pub handler: Arc<dyn Handler>,
    /// Builds the response to a request that the server refuses before routing it.
    pub refuse: fn(&HeaderMap, wire::Error) -> Response,
    /// Maximum number of concurrent connections.
    pub connections_max: usize,
    /// The paths of health probes, which are served even beyond that limit.
    pub probes: &'static [&'static str],
    /// Whether clients may use HTTP/2. Such a site has no probes.
    pub has_http2: bool,
}

/// Serves HTTP to at most `connections_max` clients at a time until the port stops. Then it answers
/// the requests in progress and returns. A client that stalls in the middle of a request can delay
/// the return, so the broker limits its wait.
pub async fn serve(port: Port, site: Site) {
    let Port { listener, descriptors, tls, budget, stop: mut shutdown } = port;
    let Site { clients, connections_max, probes, .. } = site;
    let mut limiter = Limiter::new(
        Acceptor::new(&listener, clients, None),
        descriptors,
        clients,
        connections_max,
        !probes.is_empty(),
    );
    let pools = Arc::new(Pools::new(connections_max));
    let (stop, stopped) = watch::channel(false);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            (socket, address, slot) = limiter.next() => {
                let state = Connection::new(limiter.idle(), &budget);
                if slot.is_overflow() {
                    // It holds no slot, so it is not listed as idle: closing it would free nothing.
                    state.begin();
                }
                let peer = Peer::new(socket, address, slot, state, Arc::clone(&pools));
                let site = site.clone();
                let stopped = stopped.clone();
                match tls.clone() {
                    None => connections.spawn(serve_plain(peer, site, stopped)),
                    Some(tls) => connections.spawn(serve_either(peer, tls, site, stopped)),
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

/// Sets up a connection's socket for HTTP.
fn socket_of(Peer { link, .. }: &Peer) -> Socket {
    // Responses are written in one piece, so Nagle's algorithm would only delay them.
    if let Err(error) = link.stream.set_nodelay(true) {
        tracing::debug!(target: "qwerq_broker::http::server", %error, "TCP_NODELAY is not available");
    }
    set_notsent_lowat(&link.stream);
    Socket::new(Arc::clone(&link.stream), Arc::clone(&link.state))
}

async fn serve_plain(peer: Peer, site: Site, stopped: watch::Receiver<bool>) {
    let socket = socket_of(&peer);
    if !site.has_http2 {
        return serve_stream(peer, socket, site, stopped).await;
    }

    // Without TLS, a client of HTTP/2 begins with a preface, which looks like the method `PRI`.
    let mut start = [0; 3];
    tokio::select! {
        peeked = timeout(HEAD_TIMEOUT, peer.link.stream.peek(&mut start)) => {
            let Ok(Ok(_)) = peeked else { return };
        }
        () = peer.link.state.close.notified() => return,
    }
    match &start {
        b"PRI" => Box::pin(http2::serve(peer, socket, site, stopped)).await,
        _ => serve_stream(peer, socket, site, stopped).await,
    }
}

/// Serves a TLS client, or a plaintext client if TLS is optional. Otherwise it refuses the requests
/// of a plaintext client.
async fn serve_either(mut peer: Peer, tls: Arc<Tls>, site: Site, stopped: watch::Receiver<bool>) {
    let until = Instant::now() + HANDSHAKE_TIMEOUT;
    let protocols: &[&[u8]] = if site.has_http2 { &[b"h2", b"http/1.1"] } else { &[] };
    let handshake = async {
        match speaks_tls(&peer.link.stream, until).await? {
            true => tls.accept_for(protocols, socket_of(&peer), until).await.map(Some),
            false => Ok(None),
        }
    };

    // The connection has no request yet, so it closes when others need its slot.
    let handshake = tokio::select! {
        handshake = handshake => handshake,
        () = peer.link.state.close.notified() => return,
        () = peer.link.slot.evicted() => return,
    };
    match handshake {
        Ok(Some(stream)) => {
            peer.is_encrypted = true;
            match stream.get_ref().1.alpn_protocol() {
                Some(b"h2") => Box::pin(http2::serve(peer, stream, site, stopped)).await,
                _ => serve_stream(peer, stream, site, stopped).await,
            }
        }
        Ok(None) if tls.is_optional() => serve_plain(peer, site, stopped).await,
        Ok(None) => {
            let handler = Arc::new(TlsRequired(site.refuse));
            serve_plain(peer, Site { handler, ..site }, stopped).await;
        }
        Err(error) => {
            tracing::debug!(target: "qwerq_broker::http::server", %error, "an HTTP connection could not be opened")
        }
    }
}

/// Refuses every plain request on a port that requires TLS.
struct TlsRequired(fn(&HeaderMap, wire::Error) -> Response);

impl Handler for TlsRequired {
    fn handle(self: Arc<Self>, _: Peer, request: Request) -> Task<Response> {
        let error = ErrorCode::TlsRequired
            .with("this port speaks TLS only; begin the address with https:// or wss://");
        let mut response = (self.0)(request.headers(), error);
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        Box::pin(std::future::ready(response))
    }
}

/// Starts a request. One on a connection in the overflow pool first waits for a slot, unless it is
/// a probe.
fn respond(
    site: &Site,
    peer: &Peer,
    request: Request,
) -> impl Future<Output = Result<Response<ResponseBody>, Infallible>> + use<> {
    let link = Arc::clone(&peer.link);
    link.state.begin();
    let handler = Arc::clone(&site.handler);
    let response = if !link.slot.is_overflow() || site.probes.contains(&request.uri().path()) {
        handler.handle(peer.clone(), request)
    } else {
        Box::pin(handle_with_slot(site.clone(), peer.clone(), request))
    };

    async move {
        let mut response = response.await;
        if link.slot.is_overflow() {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response.map(|body| link.state.answer(body)))
    }
}

async fn handle_with_slot(site: Site, peer: Peer, request: Request) -> Response {
    if peer.link.slot.enter().await {
        return site.handler.handle(peer, request).await;
    }
    let text = "all connections of the broker are in use; try again, or raise its \
        --http-connections and its open file limit";
    (site.refuse)(request.headers(), ErrorCode::Overloaded.with(text).retry_after_ms(1_000))
}

/// Serves HTTP on a stream.
async fn serve_stream<S>(peer: Peer, stream: S, site: Site, mut stopped: watch::Receiver<bool>)
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let link = Arc::clone(&peer.link);
    let stream = Probing::new(stream, Arc::clone(&link.long_poll));
    let with_peer =
        service_fn(move |request: Request<Incoming>| respond(&site, &peer, request.map(Body::new)));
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
        never = link.sessions.expire() => match never {},
        () = link.slot.evicted() => Ok(()),
        () = link.state.close.notified() => {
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
    use std::net::SocketAddr;

    use axum::response::IntoResponse;
    use qwerq_broker::front_end::{Budget, Descriptors};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Reads the body, and responds with `here`.
    struct Stub;

    impl Handler for Stub {
        fn handle(self: Arc<Self>, _: Peer, request: Request) -> Task<Response> {
            Box::pin(async {
                crate::body::collect(request.into_body(), 4).await.unwrap();
                "here".into_response()
            })
        }
    }

    /// Starts a stub server that runs until the test ends.
    async fn served(connections_max: usize) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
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
                handler: Arc::new(Stub),
                refuse: |_, _| Response::default(),
                connections_max,
                probes: &[],
                has_http2: false,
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
