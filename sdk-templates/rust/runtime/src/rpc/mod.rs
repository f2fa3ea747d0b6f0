//! The values that a call carries: its metadata, its reply and its errors. `call` sends and serves
//! calls.

pub(crate) mod error;
pub(crate) mod status;

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::message::Headers;

/// The longest that the broker lets a call wait.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The metadata of a call, passed to its handler with the request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallInfo {
    /// The request's headers.
    pub headers: Headers,
    /// The version of the contract that the request was accepted under; 0 on a queue without one.
    pub schema_version: u32,
    /// When the caller stops waiting.
    pub deadline: Instant,
}

impl CallInfo {
    /// Returns the time left until the caller's deadline.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// The answer to a call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replied {
    /// The reply's payload.
    pub payload: Bytes,
    /// The reply's headers.
    pub headers: Headers,
    /// The version of the contract that accepted the reply; 0 on a queue without one.
    pub schema_version: u32,
}
