//! Reads stdin ahead on a dedicated thread. Unpublished input is bounded both in lines and in
//! bytes.

use std::io::{self, Read};
use std::sync::Arc;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, fstat};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::json_texts::{Form, JsonTexts};
use super::text;

/// Maximum number of lines read ahead of the publisher.
pub const LINES_AHEAD: usize = 1024;

/// Maximum bytes of lines that are read but not yet processed. A single line may use all of it.
const BYTES_AHEAD: u32 = 64 << 20;

/// Returns whether stdin is certain to end: it is a file, or a pipe whose writer has closed it.
pub fn is_stdin_finite() -> bool {
    let stdin = io::stdin();
    if let Ok(stat) = fstat(&stdin)
        && FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile
    {
        return true;
    }

    let mut polled = [PollFd::new(&stdin, PollFlags::IN)];
    poll(&mut polled, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })).is_ok()
        && polled[0].revents().contains(PollFlags::HUP)
}

/// A line that is not blank, or a JSON value that begins on it.
pub struct Line {
    /// The 1-based line number.
    pub number: u64,
    pub text: io::Result<String>,
    pub permit: ReadAheadPermit,
}

impl Line {
    /// Frees the line's share of the budget, so that the next line is read while this one is kept.
    #[must_use]
    pub fn without_permit(self) -> Line {
        Line { permit: ReadAheadPermit { _bytes: None }, ..self }
    }
}

/// A line's share of the read-ahead memory budget, released on drop.
pub struct ReadAheadPermit {
    _bytes: Option<OwnedSemaphorePermit>,
}

/// Reads `input` on a background thread, and sends each line or other unit that `form` selects. The
/// thread ends with the input, or when the receiver is dropped.
pub fn texts(
    input: impl Read + Send + 'static,
    form: Form,
    bytes_max: usize,
) -> mpsc::Receiver<Line> {
    lines_within(BYTES_AHEAD, input, form, bytes_max)
}

fn lines_within(
    bytes_ahead: u32,
    input: impl Read + Send + 'static,
    form: Form,
    bytes_max: usize,
) -> mpsc::Receiver<Line> {
    let (sender, lines) = mpsc::channel(LINES_AHEAD);
    let runtime = Handle::current();
    std::thread::spawn(move || {
        let permit = Arc::new(Semaphore::new(bytes_ahead as usize));
        for (number, text) in
            JsonTexts::new((1..).zip(text::Lines::new(input, bytes_max)), form, bytes_max)
        {
            let is_broken =
                text.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::InvalidData);
            let bytes = text.as_ref().map_or(0, String::len);
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(bytes_ahead);
            let permit = ReadAheadPermit {
                _bytes: runtime.block_on(Arc::clone(&permit).acquire_many_owned(bytes)).ok(),
            };
            if sender.blocking_send(Line { number, text, permit }).is_err() || is_broken {
                return;
            }
        }
    });
    lines
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn lines_are_numbered_and_blank_ones_skipped() {
        let mut lines = texts(&b"one\r\n\n  \n\xff\nfive"[..], Form::Lines, 100);
        let mut seen = Vec::new();
        while let Some(line) = lines.recv().await {
            seen.push((line.number, line.text.ok()));
        }
        assert_eq!(seen, [(1, Some("one".into())), (4, None), (5, Some("five".into()))]);
    }

    #[tokio::test]
    async fn reading_ahead_stops_at_the_byte_budget() {
        let mut lines =
            lines_within(10, &b"12345\n12345\n1\n123456789012345\nlast"[..], Form::Lines, 100);
        let first = lines.recv().await.expect("there is room");
        let second = lines.recv().await.expect("there is room");
        assert!(
            timeout(Duration::from_millis(100), lines.recv()).await.is_err(),
            "two lines take all of it"
        );
        drop(first);
        assert_eq!(lines.recv().await.expect("there is room again").number, 3);
        drop(second);
        // A line that exceeds the whole budget is read once nothing else is held.
        assert_eq!(lines.recv().await.expect("it is alone").number, 4);
        assert_eq!(lines.recv().await.expect("the long one is gone").number, 5);
    }
}
