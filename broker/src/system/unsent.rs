//! What a client does not read waits in the outbox, where it is counted, and not in the system's memory.

use tokio::net::TcpStream;

/// Has the system keep little that was not sent yet.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub fn keep_little_unsent(socket: &TcpStream) {
    const UNSENT_BYTES: u32 = 256 << 10;
    if let Err(error) = socket2::SockRef::from(socket).set_tcp_notsent_lowat(UNSENT_BYTES) {
        tracing::debug!(%error, "TCP_NOTSENT_LOWAT is not available");
    }
}

/// Other systems keep smaller buffers.
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
pub fn keep_little_unsent(_: &TcpStream) {}
