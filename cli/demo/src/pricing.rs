//! The shop's pricing service, which answers calls. It has its own thread, so that a visitor's call
//! does not wait for the shop's next step.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use prost::Message;
use qwerq_proto::{Opcode, wire};

use crate::connection::Connection;

/// The queue of the rpc `GetQuote`.
pub(crate) const QUEUE: &str = "pricing.get_quote";

const UNIT_PRICE_CENTS: i64 = 495;

/// The timeout of the shop's own calls, which hold up its step.
const CALL_TIMEOUT_MS: u64 = 5_000;

#[derive(Message)]
struct QuoteRequest {
    #[prost(string, tag = "1")]
    sku: String,
    #[prost(uint32, tag = "2")]
    quantity: u32,
}

#[derive(Message)]
struct Quote {
    #[prost(int64, tag = "1")]
    total_cents: i64,
}

/// A running responder. It disconnects when dropped.
pub(crate) struct Responder {
    socket: TcpStream,
    thread: JoinHandle<io::Result<()>>,
}

impl Responder {
    /// Connects and subscribes. The responder receives every call that is made after this returns.
    pub(crate) fn start(broker: SocketAddr, contract: Bytes) -> io::Result<Responder> {
        let mut connection = Connection::open(broker, "pricing-0")?;
        let serve = wire::Consume {
            subscription: 1,
            queue: QUEUE.to_owned(),
            role: wire::Role::Serve.into(),
            contract,
            ..wire::Consume::default()
        };
        connection.ask(Opcode::Consume, &serve)?;

        let socket = connection.socket()?;
        let builder = thread::Builder::new().name("pricing".to_owned());
        let thread = builder.spawn(move || answer_calls(connection))?;
        Ok(Responder { socket, thread })
    }

    pub(crate) fn is_connected(&self) -> bool {
        !self.thread.is_finished()
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        // This ends the thread's read. The broker may have closed the connection already.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}

/// Builds a call that asks for the price of one item.
pub(crate) fn call(sku: &str, contract: Bytes) -> wire::Call {
    wire::Call {
        queue: QUEUE.to_owned(),
        payload: QuoteRequest { sku: sku.to_owned(), quantity: 1 }.encode_to_vec().into(),
        timeout_ms: CALL_TIMEOUT_MS,
        contract,
        ..wire::Call::default()
    }
}

fn answer_calls(mut connection: Connection) -> io::Result<()> {
    loop {
        for call in connection.receive_calls()? {
            let request = QuoteRequest::decode(call.payload)?;
            let quote = Quote { total_cents: UNIT_PRICE_CENTS * i64::from(request.quantity) };
            connection.respond(&wire::CallResponse {
                call_id: call.call_id,
                payload: quote.encode_to_vec().into(),
                ..wire::CallResponse::default()
            });
        }
    }
}
