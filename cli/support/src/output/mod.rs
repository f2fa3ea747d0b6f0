//! What goes to stdout: lines of JSON, text and tables; and what stdout is: whether it may carry
//! colour, how wide it is.
//!
//! Everything else goes to stderr. A failed write becomes a [`Failure`], a closed pipe a silent
//! one.
//!
//! Sentences and cells hold names, reasons and errors that clients have chosen. So everything that
//! prints text for people spells out its control characters ([`printable`]), and a command need not
//! think of it. Only [`Output::json`] and the methods for bytes change nothing.

pub mod annotation;
pub mod keys;
pub mod log;
pub mod message_json;
pub mod progress;
pub mod search;
pub mod secrets;
pub mod table;

use std::io::{self, IsTerminal, Write};

use qwerq_proto::printable;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use rustix::termios::tcgetwinsize;
use serde::Serialize;
use tokio::sync::oneshot;

use crate::failure::Failure;

/// Buffered stdout; call [`Output::flush`] when what was written must be seen.
pub struct Output {
    out: io::BufWriter<io::Stdout>,
}

impl Output {
    pub fn stdout() -> Output {
        Output { out: io::BufWriter::with_capacity(64 * 1024, io::stdout()) }
    }

    /// One JSON object as one line.
    pub fn json(&mut self, object: &impl Serialize) -> Result<(), Failure> {
        serde_json::to_writer(&mut self.out, object)
            .map_err(|error| Failure::stdout(&io::Error::from(error)))?;
        self.bytes(b"\n")
    }

    /// One line for people. A line end in `text` is shown as `\n`.
    pub fn line(&mut self, text: impl AsRef<str>) -> Result<(), Failure> {
        self.bytes_line(&*printable::line(text.as_ref()))
    }

    /// Several lines for people, such as a diff. Names in `text` must be [`printable::line`]s
    /// already, or they can add lines.
    pub fn lines(&mut self, text: &str) -> Result<(), Failure> {
        self.bytes_line(printable::lines(text))
    }

    /// A payload, a contract or JSON as it is, and a line end.
    pub fn bytes_line(&mut self, bytes: impl AsRef<[u8]>) -> Result<(), Failure> {
        self.bytes(bytes.as_ref())?;
        self.bytes(b"\n")
    }

    /// A payload or a contract as it is.
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.out.write_all(bytes).map_err(|error| Failure::stdout(&error))
    }

    pub fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(|error| Failure::stdout(&error))
    }
}

/// An object of REST with one more field. REST has that fact in the page around the object, or does
/// not need it.
pub fn with_field(
    object: &impl Serialize,
    name: &str,
    value: impl Into<serde_json::Value>,
) -> serde_json::Value {
    let mut object = serde_json::json!(object);
    object[name] = value.into();
    object
}

/// Prints one line of text, which is all that a command has to say.
pub fn say(text: impl AsRef<str>) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.line(text)?;
    output.flush()
}

/// A line of JSON that a command prints without `--json`. For a terminal it also escapes the
/// controls that JSON lets stand, so the values stay the same.
pub fn json_for_stdout(json: String) -> String {
    if json.contains(printable::is_control) && io::stdout().is_terminal() {
        printable::line(&json).into_owned()
    } else {
        json
    }
}

/// Completes when whoever read our stdout has gone, with the failure that says so. Without it a
/// command that waits for messages would learn of that only when it writes the next one.
pub async fn stdout_closed() -> Failure {
    let (gone, closed) = oneshot::channel();
    std::thread::spawn(move || {
        let stdout = io::stdout();
        // No event is asked for, so only an error or a hang-up ends the poll; a file or a terminal
        // has neither.
        if retry_on_intr(|| poll(&mut [PollFd::new(&stdout, PollFlags::empty())], None)).is_ok() {
            // The command may have ended by itself.
            let _ = gone.send(());
        }
    });
    match closed.await {
        Ok(()) => Failure::stdout(&io::Error::from(io::ErrorKind::BrokenPipe)),
        Err(_) => std::future::pending().await,
    }
}

/// Whether stdout may carry colour: a terminal, and the user has not set `NO_COLOR`.
pub fn colour() -> bool {
    io::stdout().is_terminal() && !no_color()
}

/// How many columns a line has on stdout; `None` if it is no terminal, and lines may have any
/// length.
pub fn columns() -> Option<usize> {
    let stdout = io::stdout();
    if !stdout.is_terminal() {
        return None;
    }
    // A terminal that was never told its size says 0.
    tcgetwinsize(&stdout).ok().map(|size| usize::from(size.ws_col)).filter(|columns| *columns > 0)
}

/// Whether stderr, where logs go, may carry colour.
pub fn colour_on_stderr() -> bool {
    io::stderr().is_terminal() && !no_color()
}

fn no_color() -> bool {
    std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
}

/// One line on stderr that is neither result nor failure.
pub fn note(text: impl AsRef<str>) {
    log::note(&printable::line(text.as_ref()));
}

/// Several lines on stderr, such as [`Failure::report`]. As for [`Output::lines`], names in `text`
/// must be one line each.
pub fn note_lines(text: impl AsRef<str>) {
    log::note(&printable::lines(text.as_ref()));
}

/// A question on stderr, whose answer is typed in the same line.
pub fn prompt(question: &str) -> io::Result<()> {
    write!(io::stderr(), "{} ", printable::line(question))
}
