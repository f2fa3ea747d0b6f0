//! Tells a client that connects to the port for nodes, in its own protocol, which port it needs.

use std::io;

use qwerq_proto::{ErrorCode, Opcode, encode_frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::frames::{Wire, broken, kind};

const ELSEWHERE: &str = "this port is for the nodes of a cluster; use --port for clients and \
    --metrics-port for HTTP";

/// The number of leading bytes that distinguish a node from a client.
const FIRST: usize = 6;

impl Wire {
    /// Answers and fails if the peer is a client. It leaves the received bytes in the buffer.
    pub(super) async fn reject_clients(&mut self) -> io::Result<()> {
        while self.received.len() < FIRST {
            if self.stream.read_buf(&mut self.received).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let Some(answer) = self.received.first_chunk().and_then(answer) else { return Ok(()) };
        self.send_frame(&answer).await?;
        self.stream.shutdown().await?;
        Err(broken("a client connected to the cluster peer port"))
    }
}

/// Returns the reply for a client that begins with these bytes, or `None` if the peer may be a
/// node.
fn answer(first: &[u8; FIRST]) -> Option<Vec<u8>> {
    match first {
        [.., kind::HELLO, b'{'] => None,
        [opcode, 0 | 1, 0, 0, ..] if *opcode == Opcode::Hello as u8 => {
            let mut frame = Vec::new();
            encode_frame(&mut frame, Opcode::Error, None, &ErrorCode::Unsupported.with(ELSEWHERE));
            Some(frame)
        }
        [b'A'..=b'Z', b'A'..=b'Z', b'A'..=b'Z', ..] => {
            let length = ELSEWHERE.len() + 1;
            let head = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n\
                Connection: close\r\n";
            Some(format!("{head}Content-Length: {length}\r\n\r\n{ELSEWHERE}\n").into_bytes())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::frames::{begin, end};
    use super::*;

    #[test]
    fn node_hello_of_any_length_is_not_mistaken_for_a_client() {
        for length in 2..2_000 {
            let mut frame = Vec::new();
            begin(&mut frame, kind::HELLO);
            frame.push(b'{');
            frame.resize(5 + length, b' ');
            let frame = end(frame).expect("a short one");
            assert!(answer(frame.first_chunk().expect("long enough")).is_none(), "{length}");
        }
        assert!(answer(b"GET / ").is_some_and(|answer| answer.starts_with(b"HTTP/1.1 400")));
        assert!(
            answer(&[0x40, 1, 0, 0, 1, 90]).is_some_and(|answer| answer[0] == Opcode::Error as u8)
        );
    }
}
