//! Whether a client has a connection.

use crate::client::Client;

/// The state of a client's connection. See [`Client::state`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ConnectionState {
    /// The client is connected to the broker.
    Connected,
    /// The connection was lost and the client is reconnecting.
    Reconnecting,
    /// The client was closed or has stopped trying to reconnect.
    Closed,
}

impl Client {
    /// Returns the current connection state. A new client starts out connected.
    #[must_use]
    pub fn state(&self) -> ConnectionState {
        *self.shared().connection.borrow()
    }
}
