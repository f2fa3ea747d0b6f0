//! The `--bind` flag of `demo` and `dev`, whose brokers have no authentication.
//!
//! The flag has no environment variable. `QWERQ_BIND` is meant for `serve`, and must not expose
//! these brokers by accident.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use clap::Args;

use crate::output;

#[derive(Debug, Args)]
pub struct BindArg {
    /// Address to listen on; use 0.0.0.0 in a container. Clients need no token
    #[arg(long = "bind", value_name = "ADDRESS", default_value = "127.0.0.1")]
    pub address: String,
}

/// Returns the address at which a client on this machine reaches a listener.
pub fn reachable(listener: SocketAddr) -> SocketAddr {
    if !listener.ip().is_unspecified() {
        return listener;
    }
    match listener {
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, listener.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, listener.port()).into(),
    }
}

/// Prints a note if other machines may be able to reach the listener.
pub fn note_if_exposed(listener: SocketAddr) {
    if !listener.ip().is_loopback() {
        output::note(
            "note: this broker has no authentication, so keep its ports private, for example with \
             `docker run -p 127.0.0.1:PORT:PORT`",
        );
    }
}
