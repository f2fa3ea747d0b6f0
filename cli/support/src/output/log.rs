//! Non-blocking logging for the broker and relay. Lines pass through a bounded queue to a writer
//! thread, and are dropped while the queue is full. The number of dropped lines is logged when
//! writing resumes.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use qwerq_proto::printable;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

use super::secrets;
use crate::failure::Failure;

/// Maximum bytes of queued lines.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// How long a flush waits for each line before it gives up on the reader.
const FLUSH_LINE_TIMEOUT: Duration = Duration::from_millis(500);

/// The process's log, once it has been started.
static LOG: OnceLock<Log> = OnceLock::new();

/// A log whose lines are written by a thread of its own.
#[derive(Debug, Clone)]
pub struct Log(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    lines: Mutex<Lines>,
    /// Notified when a line is queued or written.
    changed: Condvar,
    dropped: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct Lines {
    waiting: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Number of dropped lines that no notice has reported yet.
    missing: u64,
    /// Number of failed writes since the last successful one.
    lost: u64,
    /// Whether the writer thread is writing a line.
    writing: bool,
    written: u64,
}

impl Lines {
    /// Returns a notice with the number of dropped lines, if any.
    fn notice(&mut self) -> Option<Vec<u8>> {
        let missing = std::mem::take(&mut self.missing);
        (missing > 0).then(|| {
            format!("{missing} lines of the log are missing here: they could not be written\n")
                .into_bytes()
        })
    }

    fn push(&mut self, line: Vec<u8>) {
        self.bytes += line.len();
        self.waiting.push_back(line);
    }
}

impl Log {
    /// Starts the log writer thread.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn begin() -> io::Result<Log> {
        let log = Log::to(io::stderr())?;
        Ok(LOG.get_or_init(|| log).clone())
    }

    fn to(out: impl Write + Send + 'static) -> io::Result<Log> {
        let log = Log(Arc::default());
        let shared = Arc::clone(&log.0);
        std::thread::Builder::new().name("log".to_owned()).spawn(move || shared.write(out))?;
        Ok(log)
    }

    /// Returns the counter of dropped log lines.
    pub fn dropped(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.0.dropped)
    }

    fn line(&self, line: &[u8]) {
        let mut lines = self.0.lock();
        if lines.bytes + line.len() > WAITING_BYTES_MAX {
            lines.missing += 1;
            self.0.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        if let Some(notice) = lines.notice() {
            lines.push(notice);
        }
        lines.push(line.to_vec());
        self.0.changed.notify_all();
    }

    /// Waits for pending lines to be written, unless the reader has stalled.
    fn flush(&self) {
        let mut lines = self.0.lock();
        while lines.writing || !lines.waiting.is_empty() || lines.missing > 0 {
            let before = lines.written;
            let waited = self
                .0
                .changed
                .wait_timeout_while(lines, FLUSH_LINE_TIMEOUT, |lines| lines.written == before);
            let (now, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
            if timeout.timed_out() {
                return;
            }
            lines = now;
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Lines> {
        // A panic cannot leave this state inconsistent, so ignore poisoning.
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, mut out: impl Write) {
        loop {
            let mut lines = self.lock();
            let line = loop {
                match lines.waiting.pop_front() {
                    Some(line) => {
                        lines.bytes -= line.len();
                        break line;
                    }
                    None => match lines.notice() {
                        Some(notice) => break notice,
                        None => {
                            lines = self.changed.wait(lines).unwrap_or_else(PoisonError::into_inner)
                        }
                    },
                }
            };
            lines.writing = true;
            drop(lines);
            let written = out.write_all(&line);
            let mut lines = self.lock();

            // A full disk or closed pipe loses the line. The loss is reported with the next line.
            if written.is_err() {
                self.dropped.fetch_add(1, Ordering::Relaxed);
                lines.lost += 1;
            } else {
                lines.missing += std::mem::take(&mut lines.lost);
            }

            lines.writing = false;
            lines.written += 1;
            drop(lines);
            self.changed.notify_all();
        }
    }
}

/// Starts logging to stderr, filtered by `RUST_LOG`. The default is `info` and above, except for
/// openraft, whose relevant events the cluster logs itself.
pub fn to_stderr() -> Result<Log, Failure> {
    to_stderr_with("info,openraft=off")
}

/// Like [`to_stderr`], with another default filter.
pub fn to_stderr_with(default: &str) -> Result<Log, Failure> {
    let log =
        Log::begin().map_err(|error| Failure::failed(format!("cannot spawn a thread: {error}")))?;
    let filter = tracing_subscriber::EnvFilter::try_from_default_env()
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new(default));
    let lines = log.clone();
    let format = tracing_subscriber::fmt().fmt_fields(OneLine).with_ansi(super::colour_on_stderr());
    format.with_env_filter(filter).with_writer(move || lines.clone()).init();
    // The default panic hook writes directly to stderr, which may block.
    std::panic::set_hook(Box::new(|panic| tracing::error!("{panic}")));
    Ok(log)
}

/// Each write is treated as one line.
impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.line(secrets::hidden(&String::from_utf8_lossy(line)).as_bytes());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes the message and the fields of an event as one line, whatever a client has put into them.
pub struct OneLine;

impl<'writer> FormatFields<'writer> for OneLine {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable::line(&text))
    }
}

/// Writes a line that is not a log event, such as a fatal error. It goes through the log's queue if
/// there is one.
pub(super) fn note(text: &str) {
    let text = secrets::hidden(text);
    match LOG.get() {
        Some(log) => log.line(format!("{text}\n").as_bytes()),
        // If stderr is closed, there is nowhere to report the error.
        None => {
            let _ = writeln!(io::stderr(), "{text}");
        }
    }
}

/// Waits for pending log lines to be written, unless the reader has stalled. Call it before
/// exiting.
pub fn flush() {
    if let Some(log) = LOG.get() {
        log.flush();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::*;

    /// A log destination that blocks each write until the test releases it.
    struct Reader {
        let_go: Receiver<()>,
        read: Sender<String>,
    }

    impl Write for Reader {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.let_go.recv();
            let _ = self.read.send(String::from_utf8_lossy(bytes).into_owned());
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn an_event_is_one_line_whatever_its_fields_hold() {
        let (read, lines) = channel();
        let log = Log::to(Reader { let_go: channel().1, read }).expect("a thread");
        let subscriber = tracing_subscriber::fmt()
            .fmt_fields(OneLine)
            .with_ansi(false)
            .with_writer(move || log.clone())
            .finish();
        let name = "a\nWARN\u{202e}";
        tracing::subscriber::with_default(
            subscriber,
            || tracing::warn!(client = %name, "refused {name}"),
        );
        let line = lines.recv().expect("a line");
        assert!(line.ends_with("refused a\\nWARN\\u202e client=a\\nWARN\\u202e\n"), "{line:?}");
    }

    #[test]
    fn a_stalled_log_drops_and_counts_lines_without_blocking() {
        let (let_on, let_go) = channel();
        let (read, lines) = channel();
        let log = Log::to(Reader { let_go, read }).expect("a thread");
        let long = vec![b'x'; WAITING_BYTES_MAX / 4];
        for _ in 0..10 {
            log.line(&long);
        }

        // The flush returns even though the reader is stalled.
        log.flush();
        let dropped = log.dropped().load(Ordering::Relaxed);
        assert!((5..=6).contains(&dropped), "{dropped}");
        drop(let_on);
        log.flush();
        let read: Vec<String> = lines.try_iter().collect();
        assert!(
            read.concat().contains(&format!("{dropped} lines of the log are missing here")),
            "{} lines",
            read.len()
        );
    }
}
