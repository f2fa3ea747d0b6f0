//! Backpressure for publishers: limits unconfirmed messages and bytes, and queues waiters in order.

use tokio::sync::{Semaphore, TryAcquireError};

use crate::error::Error;

#[derive(Debug)]
pub(crate) struct Window {
    messages: Semaphore,
    messages_max: u32,
    bytes: Semaphore,
    bytes_max: u32,
}

impl Window {
    pub(crate) fn new(messages: usize, bytes: usize) -> Window {
        let clamp =
            |n: usize| u32::try_from(n.min(Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX >> 3);
        let messages_max = clamp(messages);
        let bytes_max = clamp(bytes);
        Window {
            messages: Semaphore::new(messages_max as usize),
            messages_max,
            bytes: Semaphore::new(bytes_max as usize),
            bytes_max,
        }
    }

    /// The most messages that may be taken at once.
    pub(crate) fn messages_max(&self) -> u32 {
        self.messages_max
    }

    /// The most payload bytes that may be taken at once.
    pub(crate) fn bytes_max(&self) -> u32 {
        self.bytes_max
    }

    /// Returns a payload's cost in bytes, capped at the window size.
    pub(crate) fn cost(&self, payload_bytes: usize) -> u32 {
        u32::try_from(payload_bytes).unwrap_or(u32::MAX).min(self.bytes_max)
    }

    /// Acquires capacity, waiting in FIFO order.
    pub(crate) async fn take(&self, messages: u32, bytes: u32) -> Result<(), Error> {
        if self.try_take(messages, bytes)? {
            return Ok(());
        }
        let messages = self.messages.acquire_many(messages).await.map_err(|_| Error::Closed)?;
        let bytes = self.bytes.acquire_many(bytes).await.map_err(|_| Error::Closed)?;
        messages.forget();
        bytes.forget();
        Ok(())
    }

    /// Acquires capacity if it is available now.
    pub(crate) fn try_take(&self, messages: u32, bytes: u32) -> Result<bool, Error> {
        let messages = match self.messages.try_acquire_many(messages) {
            Ok(permit) => permit,
            Err(TryAcquireError::NoPermits) => return Ok(false),
            Err(TryAcquireError::Closed) => return Err(Error::Closed),
        };
        match self.bytes.try_acquire_many(bytes) {
            Ok(permit) => permit.forget(),
            Err(TryAcquireError::NoPermits) => return Ok(false),
            Err(TryAcquireError::Closed) => return Err(Error::Closed),
        }
        messages.forget();
        Ok(true)
    }

    /// Releases capacity.
    pub(crate) fn give(&self, messages: usize, bytes: usize) {
        self.bytes.add_permits(bytes);
        self.messages.add_permits(messages);
    }

    /// From now on every taker gets [`Error::Closed`].
    pub(crate) fn close(&self) {
        self.messages.close();
        self.bytes.close();
    }
}
