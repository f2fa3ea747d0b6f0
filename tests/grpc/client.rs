//! A blocking gRPC client on plain HTTP/2, which can also misbehave.

use std::net::SocketAddr;

use bytes::Bytes;
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use http::{HeaderMap, Request};
use prost::Message;
use qwerq_grpc::rpc::queue_taken::Job;
use qwerq_grpc::rpc::{self, PublishOptions, QueueMessage, TakeRequest};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};

use crate::Order;
use crate::support::patience::awaited;

pub(crate) const INVALID_ARGUMENT: u32 = 3;
pub(crate) const NOT_FOUND: u32 = 5;
pub(crate) const PERMISSION_DENIED: u32 = 7;
pub(crate) const UNAVAILABLE: u32 = 14;
pub(crate) const UNAUTHENTICATED: u32 = 16;

/// A failed call.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) code: u32,
    /// The trailer `qwerq-error`.
    pub(crate) error: String,
    /// The percent-encoded message.
    pub(crate) message: String,
}

impl Status {
    pub(crate) fn kind(&self) -> (u32, &str) {
        (self.code, &self.error)
    }
}

/// A call whose response has not been read. Dropping it cancels the call.
pub(crate) struct Started {
    response: ResponseFuture,
    pub(crate) body: SendStream<Bytes>,
}

/// One connection.
pub(crate) struct Grpc {
    runtime: Runtime,
    sender: SendRequest<Bytes>,
    /// The package of the service below `qwerq`, such as `q_orders.c_active`.
    pub(crate) service: String,
    /// The metadata of each call.
    pub(crate) metadata: Vec<(&'static str, String)>,
}

/// Returns a message with its five-byte prefix.
pub(crate) fn framed(is_compressed: bool, message: &[u8]) -> Bytes {
    let length = u32::try_from(message.len()).expect("it is below 4 GiB").to_be_bytes();
    [&[u8::from(is_compressed)][..], &length, message].concat().into()
}

pub(crate) fn order(id: &str, options: PublishOptions) -> QueueMessage {
    let body = Order { id: id.to_owned(), seconds: 60 }.encode_to_vec();
    QueueMessage { body: Some(body.into()), options: Some(Box::new(options)) }
}

pub(crate) fn lease_of(job: &Job) -> rpc::Leases {
    rpc::Leases { leases: vec![delivery_of(job).lease.clone()] }
}

pub(crate) fn delivery_of(job: &Job) -> &rpc::Delivery {
    job.delivery.as_ref().expect("each job has one")
}

impl Grpc {
    pub(crate) fn connect(address: SocketAddr, service: &str) -> Grpc {
        Grpc::connect_with(&h2::client::Builder::new(), address, service)
    }

    /// Connects a client whose flow control admits no byte of a response's body.
    pub(crate) fn connect_without_window(address: SocketAddr, service: &str) -> Grpc {
        Grpc::connect_with(h2::client::Builder::new().initial_window_size(0), address, service)
    }

    fn connect_with(settings: &h2::client::Builder, address: SocketAddr, service: &str) -> Grpc {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let sender = runtime.block_on(async {
            let socket = TcpStream::connect(address).await.expect("the port is open");
            socket.set_nodelay(true).expect("a socket has this option");
            let (sender, connection) = settings.handshake(socket).await.expect("HTTP/2");
            tokio::spawn(connection);
            sender
        });
        Grpc { runtime, sender, service: service.to_owned(), metadata: Vec::new() }
    }

    /// Sends the headers of a call. `method` is one of the queue's service, or a whole path.
    pub(crate) fn open(&self, method: &str) -> Started {
        let path = match method.contains('/') {
            true => method.to_owned(),
            false => format!("qwerq.{}.Orders/{method}", self.service),
        };
        let mut request = Request::post(format!("http://any.example/{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        for (name, value) in &self.metadata {
            request = request.header(*name, value);
        }
        let ready = self.runtime.block_on(awaited("a stream is free", self.sender.clone().ready()));
        let sent =
            ready.expect("it is open").send_request(request.body(()).expect("a head"), false);
        let (response, body) = sent.expect("the connection is open");
        Started { response, body }
    }

    /// Sends a whole call, whose body has its prefix already.
    pub(crate) fn start_raw(&self, method: &str, body: Bytes) -> Started {
        let mut started = self.open(method);
        // The broker may have refused the call after its headers.
        let _ = started.body.send_data(body, true);
        started
    }

    pub(crate) fn start(&self, method: &str, request: &impl Message) -> Started {
        self.start_raw(method, framed(false, &request.encode_to_vec()))
    }

    /// Waits for the reply of a call.
    pub(crate) fn finish<Reply: Message + Default>(
        &self,
        started: Started,
    ) -> Result<Reply, Status> {
        let read = async {
            let (head, mut body) = started.response.await.expect("a response").into_parts();
            if head.headers.contains_key("grpc-status") {
                assert!(body.is_end_stream(), "a failure has only trailers, so stubs can retry it");
                return Err(status_in(&head.headers));
            }
            let mut reply = Vec::new();
            while let Some(part) = body.data().await {
                let part = part.expect("the stream is intact");
                body.flow_control().release_capacity(part.len()).expect("it was received");
                reply.extend_from_slice(&part);
            }
            let trailers = body.trailers().await.expect("the stream is intact").expect("trailers");
            match status_in(&trailers) {
                Status { code: 0, .. } => Ok(Reply::decode(&reply[5..]).expect("the reply type")),
                status => Err(status),
            }
        };
        self.runtime.block_on(awaited("the call is answered", read))
    }

    pub(crate) fn call<Reply: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<Reply, Status> {
        self.finish(self.start(method, request))
    }

    pub(crate) fn publish(&self, id: &str) -> Result<rpc::Published, Status> {
        self.call("Publish", &order(id, PublishOptions::default()))
    }

    /// Takes the messages that are ready.
    pub(crate) fn take(&self, request: TakeRequest) -> Result<Vec<Job>, Status> {
        let request = TakeRequest { wait_ms: Some(0), ..request };
        self.call::<rpc::QueueTaken>("Take", &request).map(|taken| taken.jobs)
    }

    #[track_caller]
    pub(crate) fn take_one(&self) -> Job {
        let request = TakeRequest { wait_ms: Some(60_000), ..TakeRequest::default() };
        self.call::<rpc::QueueTaken>("Take", &request).expect("a Take works").jobs.remove(0)
    }

    /// Calls a method that settles leases, and returns those that were lost.
    #[track_caller]
    pub(crate) fn settle(&self, method: &str, request: &impl Message) -> Vec<String> {
        self.call::<rpc::Settled>(method, request).expect("a lost lease is no error").lost
    }
}

fn status_in(headers: &HeaderMap) -> Status {
    let text = |name| headers.get(name).map_or("", |it| it.to_str().expect("ASCII")).to_owned();
    let code = text("grpc-status").parse().expect("a status");
    Status { code, error: text("qwerq-error"), message: text("grpc-message") }
}
