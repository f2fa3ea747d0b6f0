//! Handles a pipe whose reader has exited, as `head` does after its last line.

use std::io::{self, Write};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use tokio::sync::oneshot;

use crate::failure::Failure;

/// A stream on which a write to a closed pipe succeeds. Other errors, such as a full disk, remain.
pub(super) struct DiscardIfClosed<W>(pub(super) W);

impl<W: Write> Write for DiscardIfClosed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.write(bytes) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(bytes.len()),
            written => written,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self.0.flush() {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            flushed => flushed,
        }
    }
}

/// Returns whether the reader of stdout has exited.
pub fn is_stdout_closed() -> bool {
    closes_within(Some(&Timespec { tv_sec: 0, tv_nsec: 0 }))
}

/// Completes when the reader closes stdout, and returns the corresponding failure. Without it a
/// command that waits for messages would learn of that only when it writes the next one.
pub async fn stdout_closed() -> Failure {
    let (gone, closed) = oneshot::channel();
    std::thread::spawn(move || {
        if closes_within(None) {
            // The command may have finished already.
            let _ = gone.send(());
        }
    });
    match closed.await {
        Ok(()) => Failure::stdout(&io::Error::from(io::ErrorKind::BrokenPipe)),
        Err(_) => std::future::pending().await,
    }
}

fn closes_within(timeout: Option<&Timespec>) -> bool {
    let stdout = io::stdout();
    // With no events requested, only an error or a hang-up ends the poll. A file or a terminal
    // reports neither.
    retry_on_intr(|| poll(&mut [PollFd::new(&stdout, PollFlags::empty())], timeout))
        .is_ok_and(|ready| ready > 0)
}
