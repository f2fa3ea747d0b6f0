//! Whether a client has a connection.

/// The state of a client's connection. See [`Client::state`](crate::Client::state).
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
