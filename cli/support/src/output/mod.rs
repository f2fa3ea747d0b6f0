//! Writes JSON, text and tables to stdout, and detects terminal width and colour support.
//!
//! Everything else goes to stderr. A failed write becomes a [`Failure`], but a closed pipe does not
//! stop a command unless it opts in with [`Output::until_closed`].
//!
//! Output can contain names, reasons and errors supplied by clients, so all text output escapes
//! control characters ([`printable`]). Only [`Output::json`] and the byte methods write their input
//! unchanged.

pub mod annotation;
pub mod log;
pub mod message_json;
mod pipe;
pub mod progress;
pub mod search;
pub mod secrets;
pub mod table;

use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write};
use std::sync::LazyLock;

use qwerq_proto::printable;
use rustix::termios::tcgetwinsize;
use serde::Serialize;

use crate::failure::Failure;
use pipe::DiscardIfClosed;
pub use pipe::{is_stdout_closed, stdout_closed};

/// Buffered stdout. Call [`Output::flush`] to make the output visible.
pub struct Output {
    out: io::BufWriter<Box<dyn Write + Send + Sync>>,
}

impl Output {
    /// Discards the output once its reader has exited, so that `qwer-q apply | head` finishes its
    /// work and returns its real exit code.
    pub fn stdout() -> Output {
        Output::new(DiscardIfClosed(io::stdout()))
    }

    /// Stops the command with exit code 0 once its reader has exited. Use it only where nothing
    /// remains to be changed or checked, as in `peek`.
    pub fn until_closed() -> Output {
        Output::new(io::stdout())
    }

    /// Writes to stderr instead, for a command that shows another command's output as its log.
    pub fn stderr() -> Output {
        Output::new(DiscardIfClosed(io::stderr()))
    }

    fn new(stream: impl Write + Send + Sync + 'static) -> Output {
        Output { out: io::BufWriter::with_capacity(64 * 1024, Box::new(stream)) }
    }

    /// Writes `object` as one line of JSON.
    pub fn json(&mut self, object: &impl Serialize) -> Result<(), Failure> {
        serde_json::to_writer(&mut self.out, object)
            .map_err(|error| Failure::stdout(&io::Error::from(error)))?;
        self.bytes(b"\n")
    }

    /// Writes one line of text. A newline in `text` is shown as `\n`.
    pub fn line(&mut self, text: impl AsRef<str>) -> Result<(), Failure> {
        self.bytes_line(&*printable::line(text.as_ref()))
    }

    /// Writes several lines of text, such as a diff. Names in `text` must be [`printable::line`]s
    /// already, or they can add lines.
    pub fn lines(&mut self, text: &str) -> Result<(), Failure> {
        self.bytes_line(printable::lines(text))
    }

    /// Writes `bytes` unescaped, followed by a newline.
    pub fn bytes_line(&mut self, bytes: impl AsRef<[u8]>) -> Result<(), Failure> {
        self.bytes(bytes.as_ref())?;
        self.bytes(b"\n")
    }

    /// Writes `bytes` unescaped.
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.out.write_all(bytes).map_err(|error| Failure::stdout(&error))
    }

    pub fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(|error| Failure::stdout(&error))
    }
}

/// Adds a field to a REST object, for values that the REST API omits or reports in the enclosing
/// page.
pub fn with_field(
    object: &impl Serialize,
    name: &str,
    value: impl Into<serde_json::Value>,
) -> serde_json::Value {
    let mut object = serde_json::json!(object);
    object[name] = value.into();
    object
}

/// Prints one line of text to stdout and flushes it.
pub fn say(text: impl AsRef<str>) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.line(text)?;
    output.flush()
}

/// Prepares a JSON line for output without `--json`. On a terminal, also escapes the control
/// characters that JSON permits, without changing any value.
pub fn json_for_stdout(json: String) -> String {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());

    if *IS_TERMINAL { printable::line(&json).into_owned() } else { json }
}

/// Appends JSON, and escapes DEL and all characters beyond ASCII.
pub fn push_as_ascii(out: &mut String, json: &str) {
    if json.is_ascii() && !json.contains('\u{7f}') {
        out.push_str(json);
        return;
    }
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..0x7f) => out.push(char::from(byte)),
            _ => write!(out, "\\u{unit:04x}").expect("a string grows"),
        }
    }
}

/// Whether stdout may carry colour: a terminal, and the user has not set `NO_COLOR`.
pub fn colour() -> bool {
    io::stdout().is_terminal() && !no_color()
}

/// Returns the terminal width, or `None` if stdout is not a terminal.
pub fn columns() -> Option<usize> {
    let stdout = io::stdout();
    if !stdout.is_terminal() {
        return None;
    }
    // A terminal whose size was never set reports 0.
    tcgetwinsize(&stdout).ok().map(|size| usize::from(size.ws_col)).filter(|columns| *columns > 0)
}

/// Whether stderr, where logs go, may carry colour.
pub fn colour_on_stderr() -> bool {
    io::stderr().is_terminal() && !no_color()
}

fn no_color() -> bool {
    std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
}

/// Prints an informational line to stderr.
pub fn note(text: impl AsRef<str>) {
    log::note(&printable::line(text.as_ref()));
}

/// Prints several lines to stderr, such as [`Failure::report`]. As for [`Output::lines`], names in
/// `text` must be one line each.
pub fn note_lines(text: impl AsRef<str>) {
    log::note(&printable::lines(text.as_ref()));
}

/// Prints a prompt to stderr, without a trailing newline.
pub fn prompt(question: &str) -> io::Result<()> {
    write!(io::stderr(), "{} ", printable::line(question))
}
