//! Signal handling for long-running commands such as `serve`, `consume` and `bench`. The first
//! signal starts a graceful shutdown, and the second exits immediately. As in the clients, two
//! SIGTERMs within a second count as one, because `timeout` and some shells send two.
//!
//! Signals are handled on a dedicated thread, so they are noticed even while the command is
//! blocked.

use std::future::Future;
use std::sync::mpsc::sync_channel;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::output;

/// The signals that start a graceful shutdown.
const SHUTDOWN_SIGNALS: [SignalKind; 2] = [SignalKind::terminate(), SignalKind::interrupt()];

/// A SIGTERM within this interval of another signal is treated as a duplicate.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(1);

/// How long to wait for the final log line before exiting.
const FINAL_LOG_TIMEOUT: Duration = Duration::from_millis(300);

/// The signals that the command handles itself.
static CAUGHT: Mutex<Vec<SignalKind>> = Mutex::new(Vec::new());

/// Tracks whether a shutdown signal has been received.
#[derive(Debug, Clone)]
pub struct Interruption(watch::Receiver<bool>);

impl Interruption {
    /// Catches SIGTERM and Ctrl-C from now on.
    pub fn catch() -> Interruption {
        Interruption::by(&SHUTDOWN_SIGNALS, Vec::new(), None)
    }

    /// Like [`Self::catch`], but prints `why` and exits if shutdown takes longer than `timeout`.
    pub fn catch_within(timeout: Duration, why: &'static str) -> Interruption {
        Interruption::by(&SHUTDOWN_SIGNALS, Vec::new(), Some((timeout, why)))
    }

    /// Installs handlers for shutdown signals and for signals that are only logged. `overdue` holds
    /// the shutdown timeout and the message to print when it expires.
    pub fn by(
        ending: &[SignalKind],
        noted: Vec<(SignalKind, fn())>,
        overdue: Option<(Duration, &'static str)>,
    ) -> Interruption {
        let (notify, interrupted) = watch::channel(false);
        let (ready, is_ready) = sync_channel(1);
        let mut is_interrupted = interrupted.clone();
        let ending = ending.to_vec();
        let listen = move || {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build()
            else {
                return;
            };
            runtime.block_on(async move {
                let listen = |kinds: Vec<SignalKind>| kinds.into_iter().map(signal).collect::<Result<Vec<Signal>, _>>();
                let (kinds, notes): (Vec<_>, Vec<_>) = noted.into_iter().unzip();
                let caught = [ending.as_slice(), &kinds].concat();
                let (Ok(mut signals), Ok(mut noted)) = (listen(ending.clone()), listen(kinds)) else { return };
                CAUGHT.lock().unwrap_or_else(PoisonError::into_inner).extend(caught);
                // Tell the caller that the signal handlers are installed.
                let _ = ready.send(());
                let mut interrupted: Option<Instant> = None;
                let is_overdue = async {
                    match overdue {
                        Some((timeout, why)) => {
                            // The timeout starts at the first signal.
                            let _ = is_interrupted.wait_for(|is_interrupted| *is_interrupted).await;
                            tokio::time::sleep(timeout).await;
                            why
                        }
                        None => std::future::pending().await,
                    }
                };
                let mut is_overdue = std::pin::pin!(is_overdue);
                loop {
                    tokio::select! {
                        at = any(&mut signals) => {
                            let is_same = ending[at] == SignalKind::terminate() && interrupted.is_some_and(|last| last.elapsed() < DUPLICATE_WINDOW);
                            if !is_same && interrupted.replace(Instant::now()).is_some() {
                                exit_immediately("interrupted again: exiting immediately");
                            }
                            notify.send_replace(true);
                        }
                        at = any(&mut noted) => notes[at](),
                        why = &mut is_overdue => exit_immediately(why),
                    }
                }
            });
        };
        let spawned = std::thread::Builder::new().name("signals".to_owned()).spawn(listen);
        if spawned.is_err() || is_ready.recv().is_err() {
            output::note(
                "warning: cannot install signal handlers; this process must be killed to \
                stop it",
            );
        }
        Interruption(interrupted)
    }

    /// Completes once the user has asked the command to end.
    pub async fn happened(&self) {
        let mut interrupted = self.0.clone();
        if interrupted.wait_for(|interrupted| *interrupted).await.is_err() {
            // The signal handlers could not be installed, so no signal will arrive.
            std::future::pending().await
        }
    }
}

/// Returns whether an [`Interruption`] handles this signal.
pub(super) fn is_caught(kind: SignalKind) -> bool {
    CAUGHT.lock().unwrap_or_else(PoisonError::into_inner).contains(&kind)
}

fn exit_immediately(why: &'static str) -> ! {
    // Writing to stderr may block too.
    let (logged, is_logged) = sync_channel(1);
    let log_reason = move || {
        output::note(why);
        output::log::flush();
        let _ = logged.send(());
    };
    if std::thread::Builder::new().name("last words".to_owned()).spawn(log_reason).is_ok() {
        let _ = is_logged.recv_timeout(FINAL_LOG_TIMEOUT);
    }
    std::process::exit(1)
}

/// Waits for the next of these signals, and returns its index.
pub(super) async fn any(signals: &mut [Signal]) -> usize {
    std::future::poll_fn(|context| {
        let received = signals.iter_mut().position(|signal| signal.poll_recv(context).is_ready());
        received.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
    })
    .await
}

/// Completes at SIGTERM or Ctrl-C, which are caught from now on.
pub fn interruption() -> impl Future<Output = ()> {
    let interruption = Interruption::catch();
    async move { interruption.happened().await }
}
