//! Collects what clients log, so that tests can read it and their output stays clean.

use std::sync::{Mutex, Once};
use std::thread::{self, ThreadId};

/// The lines of all tests, each with the thread that wrote it.
pub(crate) static LINES: Mutex<Vec<(ThreadId, String)>> = Mutex::new(Vec::new());

/// With this variable set, clients log to stderr.
pub(crate) const NO_SUBSCRIBER: &str = "QWERQ_TEST_NO_SUBSCRIBER";

struct Lines;

impl std::io::Write for Lines {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        LINES.lock().unwrap().push((thread::current().id(), String::from_utf8_lossy(line).into()));
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Sets the subscriber before a client exists. It is global: `tracing` caches whether anybody
/// listens, for all threads.
pub(crate) fn listen() {
    static ONCE: Once = Once::new();
    if std::env::var_os(NO_SUBSCRIBER).is_none() {
        let subscriber = tracing_subscriber::fmt().with_env_filter("info,qwerq::delivery=debug");
        ONCE.call_once(|| subscriber.with_ansi(false).with_writer(|| Lines).init());
    }
}
