//! A minimal log server used as a baseline: it receives messages over TCP, appends and syncs them,
//! and replies with a count.
//!
//! It has no queues, ids, contracts or frames, so it is the most that a broker with the same commit
//! could reach here.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use crate::cores::Cores;
use crate::load::Until;
use crate::machine::Probe;

/// Size of a reply, which is the number of appended messages.
const COUNT_BYTES: usize = 4;

/// Maximum bytes in one append.
const APPENDED_BYTES_MAX: usize = 4 << 20;

/// The results of one run.
pub(crate) struct Appended {
    pub(crate) messages: u64,
    /// Number of appends. Each one is followed by a sync.
    pub(crate) commits: u64,
    pub(crate) elapsed: Duration,
}

impl Appended {
    pub(crate) fn per_second(&self) -> f64 {
        self.messages as f64 / self.elapsed.as_secs_f64()
    }

    pub(crate) fn mean_batch(&self) -> f64 {
        self.messages as f64 / self.commits as f64
    }
}

/// Sends messages of `payload_bytes`, at most `window` of them in flight, to a log on the broker's
/// core.
pub(crate) fn run(
    cores: Cores,
    log: Probe,
    payload_bytes: usize,
    window: usize,
    until: Until,
) -> io::Result<Appended> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let logging = cores.on_broker_core(|| {
        std::thread::spawn(move || append_all(&listener.accept()?.0, log, payload_bytes))
    });
    let stream = TcpStream::connect(address)?;
    let started = Instant::now();
    let messages = send(&stream, payload_bytes, window, until)?;
    let elapsed = started.elapsed();
    drop(stream);
    let commits =
        logging.join().map_err(|_| io::Error::other("the thread of the log panicked"))??;
    Ok(Appended { messages, commits, elapsed })
}

/// Returns how many messages were sent, all of them acknowledged.
fn send(
    mut stream: &TcpStream,
    payload_bytes: usize,
    window: usize,
    until: Until,
) -> io::Result<u64> {
    stream.set_nodelay(true)?;
    let messages = vec![0x5a; window * payload_bytes];
    let mut sent = 0;
    let mut in_flight = 0;
    let started = Instant::now();
    loop {
        let room = window - in_flight;
        let due = match until {
            Until::Elapsed(time) if started.elapsed() < time => room,
            Until::Elapsed(_) => 0,
            Until::Messages(all) => usize::try_from(all - sent).map_or(room, |left| left.min(room)),
        };
        stream.write_all(&messages[..due * payload_bytes])?;
        sent += due as u64;
        in_flight += due;
        if in_flight == 0 {
            return Ok(sent);
        }
        let mut count = [0; COUNT_BYTES];
        stream.read_exact(&mut count)?;
        in_flight -= u32::from_le_bytes(count) as usize;
    }
}

/// Appends incoming data until the sender disconnects, and returns the number of appends.
fn append_all(mut stream: &TcpStream, mut log: Probe, payload_bytes: usize) -> io::Result<u64> {
    stream.set_nodelay(true)?;
    let mut buffer = vec![0; APPENDED_BYTES_MAX.max(payload_bytes)];
    let mut filled = 0;
    let mut commits = 0;
    loop {
        let read = stream.read(&mut buffer[filled..])?;
        if read == 0 {
            return Ok(commits);
        }
        filled += read;
        let count = filled / payload_bytes;
        if count > 0 {
            let whole = count * payload_bytes;
            log.append(&buffer[..whole])?;
            commits += 1;
            stream.write_all(&u32::try_from(count).expect("a buffer holds fewer").to_le_bytes())?;
            buffer.copy_within(whole..filled, 0);
            filled -= whole;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_sent_message_is_appended_and_acknowledged() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for (payload_bytes, window, messages) in [(16, 1, 3), (300, 64, 1_000), (5 << 20, 2, 5)] {
            let log = Probe::new(directory.path(), payload_bytes, Duration::ZERO).expect("a file");
            let run = run(Cores::Shared, log, payload_bytes, window, Until::Messages(messages))
                .expect("a run");
            assert_eq!(run.messages, messages);
            assert!(
                run.commits > 0 && run.mean_batch() <= window as f64,
                "{payload_bytes} B: {} commits",
                run.commits
            );
        }
        assert_eq!(
            std::fs::read_dir(directory.path()).expect("a directory").count(),
            0,
            "the log's file is gone"
        );
    }
}
