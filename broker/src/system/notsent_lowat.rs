//! Limits and measures a socket's send queue. So the bytes that a client does not read wait in the
//! outbox, where they are counted.

use std::os::fd::RawFd;

use tokio::net::TcpStream;

/// Sets `TCP_NOTSENT_LOWAT` to 256 KiB.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub fn set_notsent_lowat(socket: &TcpStream) {
    const UNSENT_BYTES: u32 = 256 << 10;
    if let Err(error) = socket2::SockRef::from(socket).set_tcp_notsent_lowat(UNSENT_BYTES) {
        tracing::debug!(%error, "TCP_NOTSENT_LOWAT is not available");
    }
}

/// Other systems keep smaller buffers.
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
pub fn set_notsent_lowat(_: &TcpStream) {}

/// Returns the bytes written to a socket that its peer has not acknowledged, or 0 if the system
/// does not report them.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) fn unacknowledged_bytes(socket: RawFd) -> u64 {
    let mut bytes: libc::c_int = 0;
    #[expect(
        unsafe_code,
        reason = "no crate has a safe form; the call writes one int and changes nothing, whatever \
            the descriptor is"
    )]
    let result = unsafe { libc::ioctl(socket, libc::TIOCOUTQ, &raw mut bytes) };
    if result == 0 { u64::try_from(bytes).unwrap_or(0) } else { 0 }
}

/// On other systems a byte counts as received when it is written.
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
pub(crate) fn unacknowledged_bytes(_: RawFd) -> u64 {
    0
}
