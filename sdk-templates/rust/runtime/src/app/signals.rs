//! Ctrl-C and SIGTERM handling. The listener is installed once, before consuming starts, because
//! recreating it in a loop could miss a signal.

use std::io;
use std::process;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::client::Client;
use crate::shared::Command;
use crate::shared::shutdown::Close;
use crate::shared::state::ConnectionState;

/// A SIGTERM this soon after another signal is a duplicate. `timeout` and some shells send it
/// twice, and process managers send it after Ctrl-C.
const SAME_SIGNAL: Duration = Duration::from_secs(1);

/// Exit codes by shell convention: 128 plus the signal number.
const INTERRUPTED: i32 = 130;
#[cfg(unix)]
const TERMINATED: i32 = 143;

/// The signals that ask a process to end.
#[cfg(unix)]
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
    terminations: Terminations,
}

#[cfg(unix)]
impl Signals {
    /// Starts listening, which disables the default process termination.
    pub(crate) fn listen() -> io::Result<Signals> {
        use tokio::signal::unix::{SignalKind, signal};
        let interrupt = signal(SignalKind::interrupt())?;
        let terminate = signal(SignalKind::terminate())?;
        Ok(Signals { interrupt, terminate, terminations: Terminations::default() })
    }

    /// Waits for the next signal and returns its exit code.
    pub(crate) async fn next(&mut self) -> i32 {
        loop {
            tokio::select! {
                _ = self.interrupt.recv() => {
                    self.terminations.follow(Instant::now());
                    return INTERRUPTED;
                }
                _ = self.terminate.recv() => if self.terminations.counts(Instant::now()) {
                    return TERMINATED;
                },
            }
        }
    }
}

/// The signal that asks a process to end.
#[cfg(windows)]
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: tokio::signal::windows::CtrlC,
}

#[cfg(windows)]
impl Signals {
    /// Starts listening, which disables the default process termination.
    pub(crate) fn listen() -> io::Result<Signals> {
        Ok(Signals { interrupt: tokio::signal::windows::ctrl_c()? })
    }

    /// Waits for the next signal and returns its exit code.
    pub(crate) async fn next(&mut self) -> i32 {
        let _ = self.interrupt.recv().await;
        INTERRUPTED
    }
}

/// Filters out duplicate SIGTERMs.
#[cfg_attr(windows, expect(dead_code, reason = "there is no SIGTERM"))]
#[derive(Debug, Default)]
struct Terminations {
    last: Option<Instant>,
}

#[cfg_attr(windows, expect(dead_code, reason = "there is no SIGTERM"))]
impl Terminations {
    /// There was another signal.
    fn follow(&mut self, now: Instant) {
        self.last = Some(now);
    }

    fn counts(&mut self, now: Instant) -> bool {
        let counts = self.last.is_none_or(|last| now.duration_since(last) >= SAME_SIGNAL);
        if counts {
            self.last = Some(now);
        }
        counts
    }
}

impl Client {
    /// Calls [`Client::close`] on Ctrl-C or SIGTERM, which ends manual consumer loops.
    ///
    /// A second signal returns unsettled messages to the queue and exits the process. Two SIGTERMs
    /// within a second count as one.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// # use qwerq::{Client, ConsumeOptions};
    /// let client = Client::connect("localhost:9876").await?;
    /// client.close_on_signals()?;
    /// let mut orders = client.consume("orders", ConsumeOptions::new()).await?;
    /// while let Some(order) = orders.next().await {
    ///     order?.ack()?;
    /// }
    /// client.close().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails if the signal handlers cannot be installed.
    pub fn close_on_signals(&self) -> io::Result<()> {
        let mut signals = Signals::listen()?;
        let client = Arc::downgrade(self.shared());
        let grace = self.shared().settings.grace;
        let mut connection = self.shared().connection.subscribe();
        // It must not keep a client alive that nobody uses.
        let close = move |grace| {
            client.upgrade().is_some_and(|shared| {
                shared.command(Command::Close(Close { grace, reply: None })).is_ok()
            })
        };
        tokio::spawn(async move {
            let mut code = signals.next().await;
            if close(grace) {
                code = signals.next().await;
                close(Duration::ZERO);
                tokio::select! {
                    _ = connection.wait_for(|state| *state == ConnectionState::Closed) => {}
                    _ = signals.next() => {}
                }
            }
            process::exit(code);
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_sigterms_within_a_second_count_as_one() {
        let began = Instant::now();
        let mut terminations = Terminations::default();
        let counts = [0, 5, 999, 1_000, 1_500, 2_000]
            .map(|ms| terminations.counts(began + Duration::from_millis(ms)));
        assert_eq!(counts, [true, false, false, true, false, true]);
        terminations.follow(began + Duration::from_millis(5_000));
        assert!(!terminations.counts(began + Duration::from_millis(5_900)));
    }
}
