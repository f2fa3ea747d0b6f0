//! Writes lines to stdout and tracks how many were read, so that `consume --ack | head -1`
//! consumes only one message.
//!
//! The pipe buffer is shrunk so that it is writable only after the reader has drained it, which
//! prevents reading ahead. For files, terminals and pipes that cannot be resized, a line counts as
//! read once it is written.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::{Errno, ioctl_fionread, retry_on_intr, write};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::failure::Failure;

/// Bytes that a writable pipe accepts without blocking. Also the size of the shrunken pipe.
const PAGE_BYTES: usize = 4096;

/// Number of lines after which the pipe's size is restored, because waiting for the reader after
/// each line is slow on a busy machine. From then on, the reader may read ahead by one buffer.
const SINGLE_LINES: u32 = 1_000;

/// How long to wait for the reader to read a line before writing more. Some readers only read after
/// the command has exited.
const READER_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval at which to check how much a slow reader has read.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The same interval, when the command is about to exit.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Writes lines to stdout, and tracks how much the reader has read.
pub(super) struct Lines {
    pipe: Option<Pipe>,
    /// Whether the command is about to exit. Lines are then written without waiting for the reader.
    is_ending: Rc<Cell<bool>>,
    /// Total bytes written.
    written: u64,
}

struct Pipe {
    stdout: AsyncFd<io::Stdout>,
    /// The pipe's original size, while it is shrunk.
    original_size: Option<i32>,
    written_at: Instant,
    lines: u32,
}

impl Lines {
    pub(super) fn new() -> Lines {
        let pipe = if is_stdout_a_pipe() { events_of_stdout() } else { None };
        let pipe = pipe.map(|stdout| Pipe {
            stdout,
            original_size: size::make_small(),
            written_at: Instant::now(),
            lines: 0,
        });
        Lines { pipe, is_ending: Rc::default(), written: 0 }
    }

    /// Waits until more may be written: the reader has drained the pipe, or has taken so long that
    /// the pipe's size is restored. Cancel safe.
    pub(super) async fn wait_writable(&mut self) -> Result<(), Failure> {
        let Some(pipe) = &mut self.pipe else { return Ok(()) };
        if pipe.original_size.is_some() && self.is_ending.get() {
            pipe.restore();
        }
        if pipe.original_size.is_some() {
            match timeout_at(pipe.written_at + READER_TIMEOUT, pipe.wait_writable()).await {
                Ok(result) => return result,
                Err(_) => pipe.restore(),
            }
        }
        pipe.wait_writable().await
    }

    /// Writes a line, waiting if the pipe is full. Cancellation may leave a partial line.
    pub(super) async fn write(&mut self, line: &str) -> Result<(), Failure> {
        let line = format!("{line}\n");
        for mut part in line.as_bytes().chunks(PAGE_BYTES) {
            while !part.is_empty() {
                // Shutdown may begin during the wait, so check again periodically.
                loop {
                    if let Ok(result) = timeout(POLL_INTERVAL, self.wait_writable()).await {
                        break result?;
                    }
                }
                match write(io::stdout(), part) {
                    Ok(length) => {
                        part = &part[length..];
                        self.written += length as u64;
                        if let Some(pipe) = &mut self.pipe {
                            pipe.written_at = Instant::now();
                        }
                    }
                    Err(Errno::INTR) => {}
                    Err(Errno::AGAIN) => sleep(Duration::from_millis(1)).await,
                    Err(error) => return Err(Failure::stdout(&error.into())),
                }
            }
        }

        if let Some(pipe) = &mut self.pipe {
            pipe.lines = pipe.lines.saturating_add(1);
            if pipe.lines == SINGLE_LINES {
                pipe.restore();
            }
        }
        Ok(())
    }

    /// Returns a flag that stops the wait for a slow reader. It may be set while a write is
    /// blocked.
    pub(super) fn is_ending(&self) -> Rc<Cell<bool>> {
        Rc::clone(&self.is_ending)
    }

    /// Returns the number of bytes written.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Returns the number of bytes that the reader has read.
    pub(super) fn taken(&self) -> u64 {
        let unread = self.pipe.as_ref().and_then(|_| ioctl_fionread(io::stdout()).ok());
        self.written.saturating_sub(unread.unwrap_or_default())
    }

    /// Waits until the reader has read more, or until it is time to check again. Cancel safe.
    pub(super) async fn progress(&mut self) -> Result<(), Failure> {
        if let Some(pipe) = self.pipe.as_ref().filter(|pipe| pipe.original_size.is_none()) {
            pause(pipe.written_at.elapsed()).await;
        }
        self.wait_writable().await
    }

    /// Waits until the reader has read all lines or exited. Returns `true` if it left lines unread.
    /// Cancel safe.
    pub(super) async fn abandoned(&self) -> bool {
        while let Some(pipe) = &self.pipe
            && self.taken() < self.written
        {
            if pipe.events(PollFlags::empty()).is_ok_and(|events| events.contains(PollFlags::ERR)) {
                return true;
            }
            sleep(EXIT_POLL_INTERVAL).await;
        }
        false
    }

    pub(super) fn is_piped(&self) -> bool {
        self.pipe.is_some()
    }

    /// Returns whether the pipe has its full size, so that unread lines can accumulate in it.
    pub(super) fn is_read_late(&self) -> bool {
        self.pipe.as_ref().is_some_and(|pipe| pipe.original_size.is_none())
    }
}

/// Sleeps between polls, because no event signals that a large pipe is empty. The pauses start
/// short and double, since the next message of an ordering key is delivered only after this one is
/// settled.
async fn pause(waited: Duration) {
    /// Below this, sleep on the thread. tokio's timers have millisecond resolution, and most
    /// readers are faster.
    const SHORT: Duration = Duration::from_micros(500);
    if waited < SHORT {
        std::thread::sleep(waited);
        tokio::task::yield_now().await;
    } else {
        sleep(waited.min(POLL_INTERVAL)).await;
    }
}

pub(super) fn is_stdout_a_pipe() -> bool {
    fstat(io::stdout()).is_ok_and(|facts| FileType::from_raw_mode(facts.st_mode) == FileType::Fifo)
}

fn events_of_stdout() -> Option<AsyncFd<io::Stdout>> {
    // SAFETY: nothing in this process closes or replaces stdout.
    #[expect(
        unsafe_code,
        reason = "tokio has no safe way to wait for a descriptor that it does not own"
    )]
    let events = unsafe { AsyncFd::register_with_interest(io::stdout(), Interest::WRITABLE) };
    events.ok()
}

impl Pipe {
    async fn wait_writable(&self) -> Result<(), Failure> {
        loop {
            let mut ready =
                self.stdout.writable().await.map_err(|error| Failure::stdout(&error))?;
            // The readiness may be stale: the event came before the last write.
            let now =
                self.events(PollFlags::OUT).map_err(|error| Failure::stdout(&error.into()))?;
            if now.contains(PollFlags::ERR) {
                return Err(Failure::stdout(&io::ErrorKind::BrokenPipe.into()));
            }
            if now.contains(PollFlags::OUT) {
                return Ok(());
            }
            ready.clear_ready();
        }
    }

    /// Polls the pipe for `events` and errors without blocking.
    fn events(&self, events: PollFlags) -> Result<PollFlags, Errno> {
        let mut now = [PollFd::new(self.stdout.get_ref(), events)];
        retry_on_intr(|| poll(&mut now, Some(&Timespec::default())))?;
        Ok(now[0].revents())
    }

    /// Restores the pipe's original size.
    fn restore(&mut self) {
        if let Some(bytes) = self.original_size.take() {
            size::set(bytes);
        }
    }
}

/// Restores the size, because other programs may write to the pipe after this command.
impl Drop for Pipe {
    fn drop(&mut self) {
        self.restore();
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod size {
    use super::PAGE_BYTES;

    /// Shrinks the stdout pipe to one page. Returns its previous size, or `None` on failure.
    pub(super) fn make_small() -> Option<i32> {
        // SAFETY: the call takes no pointers; it reads a number that belongs to the pipe.
        #[expect(unsafe_code, reason = "rustix has it behind a feature that nothing else needs")]
        let original_size = unsafe { libc::fcntl(libc::STDOUT_FILENO, libc::F_GETPIPE_SZ) };
        let small = i32::try_from(PAGE_BYTES).expect("a page is small");
        (original_size > 0 && set(small)).then_some(original_size)
    }

    /// Sets the pipe's size, and returns whether that succeeded. It fails if the pipe holds more
    /// data.
    pub(super) fn set(bytes: i32) -> bool {
        // SAFETY: the call takes no pointers, and keeps the pipe's contents.
        #[expect(unsafe_code, reason = "rustix has it behind a feature that nothing else needs")]
        let set = unsafe { libc::fcntl(libc::STDOUT_FILENO, libc::F_SETPIPE_SZ, bytes) };
        set >= 0
    }
}

/// Other systems cannot resize a pipe.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
mod size {
    pub(super) fn make_small() -> Option<i32> {
        None
    }

    pub(super) fn set(_: i32) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quick_reader_waits_for_no_timer() {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let mut paused = std::pin::pin!(pause(Duration::from_micros(20)));
        assert!(paused.as_mut().poll(&mut context).is_pending(), "other tasks get their turn");
        assert!(paused.poll(&mut context).is_ready());
    }
}
