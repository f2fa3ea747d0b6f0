//! Waiting with a timeout. A test describes what it waits for, and fails with that description
//! after a minute without progress.
//!
//! Only idle time counts toward the minute, and the timeout is suspended while a build tool runs
//! for a test. A slow machine therefore does not reach it.

use std::collections::HashMap;
use std::fs;
use std::future::poll_fn;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::task::Poll;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::time::Instant;

/// Whether any wait in this process has timed out.
static HAS_TIMED_OUT: AtomicBool = AtomicBool::new(false);

/// Returns how long a wait may go without progress. After the first timeout the run has failed
/// anyway, so later waits are shorter and report other failures sooner.
fn timeout() -> Duration {
    Duration::from_secs(if HAS_TIMED_OUT.load(Ordering::Relaxed) { 10 } else { 60 })
}

/// Returns whether a descendant of this process is a build tool, which can be silent for a long
/// time.
fn is_building() -> bool {
    // Parses the id, name and parent of a process from `7 (go) S 1 ...`.
    let facts = |text: String| -> Option<(u32, (String, u32))> {
        let (id, rest) = text.split_once(" (")?;
        let (name, rest) = rest.rsplit_once(") ")?;
        Some((id.parse().ok()?, (name.to_owned(), rest.split(' ').nth(1)?.parse().ok()?)))
    };
    let folders = fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes: HashMap<_, _> = folders
        .filter_map(|folder| facts(fs::read_to_string(folder.path().join("stat")).ok()?))
        .collect();
    let parent = |id: &u32| processes.get(id).map(|(_, parent)| *parent);
    let is_ours = |id: u32| {
        std::iter::successors(Some(id), parent).any(|ancestor| ancestor == std::process::id())
    };
    processes.iter().any(|(id, (name, _))| is_ours(*id) && is_build_tool(*id, name))
}

/// Whether the process with this id and name is a compiler or a package manager.
fn is_build_tool(id: u32, name: &str) -> bool {
    if ["cargo", "go"].contains(&name) || name.starts_with("npm") {
        return true;
    }
    // Tools that run in an interpreter can only be recognised by their arguments.
    let command = fs::read_to_string(format!("/proc/{id}/cmdline")).unwrap_or_default();
    let mut names = command.split('\0').take(3).filter_map(|argument| argument.rsplit('/').next());
    names.any(|name| ["pip", "venv", "mypy", "tsc"].contains(&name))
}

/// Fails the test because the wait for `what` has timed out.
#[track_caller]
pub fn timed_out(what: &str) -> ! {
    HAS_TIMED_OUT.store(true, Ordering::Relaxed);
    panic!("waited in vain until {what}");
}

/// Waits until `condition` holds. `what` describes it in the failure message.
#[track_caller]
pub fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let mut wait = Wait::default();
    while !condition() {
        if !wait.keep_waiting(0) {
            timed_out(what);
        }
    }
}

/// Like [`until`], for an async condition.
pub async fn until_awaited(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let mut wait = Wait::default();
    while !condition().await {
        let Some(pause) = wait.pause(0) else { timed_out(what) };
        tokio::time::sleep(pause).await;
    }
}

/// Waits until `count` reaches `wanted`. Each change of the count resets the timeout.
#[track_caller]
pub fn until_count(what: &str, wanted: u64, mut count: impl FnMut() -> u64) {
    let mut wait = Wait::default();
    loop {
        let counted = count();
        if counted >= wanted {
            return;
        }
        if !wait.keep_waiting(counted) {
            timed_out(&format!("{what}: {counted} of {wanted}"));
        }
    }
}

/// Awaits a future, such as a whole test. Each wakeup resets the timeout.
pub async fn awaited<T>(what: &str, wanted: impl Future<Output = T>) -> T {
    let mut wanted = pin!(wanted);
    let mut silence = pin!(tokio::time::sleep(timeout()));
    poll_fn(|context| {
        // Check before polling: a slow poll, such as one that compiles a program, is not idle time.
        let was_silent = silence.is_elapsed();
        if let Poll::Ready(value) = wanted.as_mut().poll(context) {
            return Poll::Ready(value);
        }
        if was_silent && !is_building() {
            timed_out(what);
        }
        silence.as_mut().reset(Instant::now() + timeout());
        // Register the waker for the new deadline.
        let _ = silence.as_mut().poll(context);
        Poll::Pending
    })
    .await
}

/// Receives the next value from another thread, or returns `None` if all senders are gone.
#[track_caller]
pub fn next<T>(what: &str, values: &Receiver<T>) -> Option<T> {
    const POLL: Duration = Duration::from_secs(1);
    let mut wait = Wait::default();
    loop {
        match values.recv_timeout(POLL) {
            Ok(value) => return Some(value),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) if wait.idles(POLL) => {}
            Err(RecvTimeoutError::Timeout) => timed_out(what),
        }
    }
}

/// Connects to a broker, with a write timeout in case the broker stops reading.
pub fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).expect("the broker listens");
    stream.set_nodelay(true).and_then(|()| stream.set_write_timeout(Some(timeout()))).expect("TCP");
    stream
}

/// Tracks how long a wait has gone without progress.
#[derive(Default)]
pub struct Wait {
    idle: Duration,
    progress: u64,
}

impl Wait {
    /// Sleeps before the next check, or returns false if the wait has timed out. A change of
    /// `progress` resets the timeout.
    pub fn keep_waiting(&mut self, progress: u64) -> bool {
        self.pause(progress).map(std::thread::sleep).is_some()
    }

    /// Returns the delay before the next check, or `None` if the wait has timed out.
    fn pause(&mut self, progress: u64) -> Option<Duration> {
        const SHORTEST: Duration = Duration::from_micros(50);
        const LONGEST: Duration = Duration::from_millis(250);
        if std::mem::replace(&mut self.progress, progress) != progress {
            self.idle = Duration::ZERO;
        }
        // Most conditions hold almost at once, so start with short pauses and back off.
        let pause = (self.idle / 8).clamp(SHORTEST, LONGEST);
        self.idles(pause).then_some(pause)
    }

    /// Adds idle time. Returns false if the wait has timed out.
    fn idles(&mut self, time: Duration) -> bool {
        // Check throughout the wait. A single check at its end would count a build that has just
        // finished as silence.
        const BUILD_CHECK_SECONDS: u64 = 5;
        let checks_before = self.idle.as_secs() / BUILD_CHECK_SECONDS;
        self.idle += time;
        if self.idle.as_secs() / BUILD_CHECK_SECONDS > checks_before && is_building() {
            self.idle = Duration::ZERO;
        }
        self.idle < timeout()
    }

    /// Waits until the stream has data or is closed. Returns false on timeout.
    pub fn until_readable(&mut self, stream: &impl AsFd) -> bool {
        const LOOK: Duration = Duration::from_millis(100);
        while !is_readable(stream, LOOK) {
            if !self.idles(LOOK) {
                return false;
            }
        }
        true
    }
}

/// Returns whether the stream has data or is closed within `time`. An interrupted poll returns
/// false.
pub fn is_readable(stream: &impl AsFd, time: Duration) -> bool {
    let timeout = Timespec::try_from(time).expect("a short time");
    poll(&mut [PollFd::new(stream, PollFlags::IN)], Some(&timeout)).is_ok_and(|ready| ready > 0)
}

/// A stream that fails the test if a read times out.
pub struct TimeoutReader<S> {
    /// Describes the awaited data in the failure message.
    what: &'static str,
    stream: S,
}

impl<S> TimeoutReader<S> {
    pub fn new(what: &'static str, stream: S) -> TimeoutReader<S> {
        TimeoutReader { what, stream }
    }
}

impl<S: Read + AsFd> Read for TimeoutReader<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !Wait::default().until_readable(&self.stream) {
            timed_out(self.what);
        }
        self.stream.read(buffer)
    }
}

impl<S: Write> Write for TimeoutReader<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
