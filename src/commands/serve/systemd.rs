//! Reports the broker's state to systemd, for a unit with `Type=notify`. `sd_notify(3)` describes
//! the protocol.

use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// How long a notice waits while the socket's queue is full.
const SEND_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends a notice such as `READY=1`, if systemd has asked for notices. The broker goes on if that
/// fails.
pub(super) fn notify(notice: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else {
        return;
    };
    if let Err(error) = send(&socket, notice) {
        tracing::warn!(?socket, %error, "cannot send {notice} to systemd; check that the broker \
            may use the socket of NOTIFY_SOCKET");
    }
}

fn send(socket: &OsStr, notice: &str) -> io::Result<()> {
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_TIMEOUT))?;
    sender.send_to_addr(notice.as_bytes(), &address(socket)?).map(drop)
}

/// `@` begins a name in Linux's abstract namespace. Everything else is a path.
fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}
