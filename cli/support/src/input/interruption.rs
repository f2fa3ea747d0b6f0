//! Signals that end what runs until it is told to stop: `serve`, `consume` and `bench`. Those who
//! heed the first one may take their time; the second one ends the process at once. Two SIGTERM
//! within a second are one, as in the clients: `timeout` and some shells send two.
//!
//! They have a thread of their own, so that they are heard whatever the command is at.

use std::future::Future;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::output;

/// The signals that ask a command to end.
const ENDING: [SignalKind; 2] = [SignalKind::terminate(), SignalKind::interrupt()];

/// A SIGTERM that follows another signal so soon says nothing new.
const SAME_SIGNAL: Duration = Duration::from_secs(1);

/// How long the last line may take to be written.
const LAST_WORDS: Duration = Duration::from_millis(300);

/// Whether the user has asked the command to end.
#[derive(Debug, Clone)]
pub struct Interruption(watch::Receiver<bool>);

impl Interruption {
    /// Catches SIGTERM and Ctrl-C from now on.
    pub fn catch() -> Interruption {
        Interruption::by(&ENDING, Vec::new(), None)
    }

    /// The same for a command that may hang, since nobody answers it or nobody reads what it
    /// prints: then it ends all the same, with `why`.
    pub fn catch_within(patience: Duration, why: &'static str) -> Interruption {
        Interruption::by(&ENDING, Vec::new(), Some((patience, why)))
    }

    /// Catches the signals that end the process in order, and others that only have something said.
    /// `overdue`: how long the end may take, and what is said if it takes longer.
    pub fn by(
        ending: &[SignalKind],
        noted: Vec<(SignalKind, fn())>,
        overdue: Option<(Duration, &'static str)>,
    ) -> Interruption {
        let (tell, interrupted) = watch::channel(false);
        let (ready, is_ready) = sync_channel(1);
        let mut told = interrupted.clone();
        let ending = ending.to_vec();
        let listen = move || {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build()
            else {
                return;
            };
            runtime.block_on(async move {
                let listen = |kinds: Vec<SignalKind>| kinds.into_iter().map(signal).collect::<Result<Vec<Signal>, _>>();
                let (kinds, notes): (Vec<_>, Vec<_>) = noted.into_iter().unzip();
                let (Ok(mut signals), Ok(mut noted)) = (listen(ending.clone()), listen(kinds)) else { return };
                // Whoever waits for it knows that no signal is missed.
                let _ = ready.send(());
                let mut interrupted: Option<Instant> = None;
                let is_overdue = async {
                    match overdue {
                        Some((patience, why)) => {
                            // The first one starts the clock.
                            let _ = told.wait_for(|told| *told).await;
                            tokio::time::sleep(patience).await;
                            why
                        }
                        None => std::future::pending().await,
                    }
                };
                let mut is_overdue = std::pin::pin!(is_overdue);
                loop {
                    tokio::select! {
                        at = any(&mut signals) => {
                            let is_same = ending[at] == SignalKind::terminate() && interrupted.is_some_and(|last| last.elapsed() < SAME_SIGNAL);
                            if !is_same && interrupted.replace(Instant::now()).is_some() {
                                end_at_once("interrupted again: the process ends at once");
                            }
                            tell.send_replace(true);
                        }
                        at = any(&mut noted) => notes[at](),
                        why = &mut is_overdue => end_at_once(why),
                    }
                }
            });
        };
        let spawned = std::thread::Builder::new().name("signals".to_owned()).spawn(listen);
        if spawned.is_err() || is_ready.recv().is_err() {
            output::note("warning: signals cannot be handled here; only a kill ends this process");
        }
        Interruption(interrupted)
    }

    /// Completes once the user has asked the command to end.
    pub async fn happened(&self) {
        let mut interrupted = self.0.clone();
        if interrupted.wait_for(|interrupted| *interrupted).await.is_err() {
            // No signal is caught.
            std::future::pending().await
        }
    }
}

fn end_at_once(why: &'static str) -> ! {
    // Whoever should read this may hang, too.
    let (said, is_said) = sync_channel(1);
    let say = move || {
        output::note(why);
        output::log::flush();
        let _ = said.send(());
    };
    if std::thread::Builder::new().name("last words".to_owned()).spawn(say).is_ok() {
        let _ = is_said.recv_timeout(LAST_WORDS);
    }
    std::process::exit(1)
}

/// Completes at the next of these signals, and says which one it was.
async fn any(signals: &mut [Signal]) -> usize {
    std::future::poll_fn(|context| {
        let heard = signals.iter_mut().position(|signal| signal.poll_recv(context).is_ready());
        heard.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
    })
    .await
}

/// Completes at SIGTERM or Ctrl-C, which are caught from now on.
pub fn interruption() -> impl Future<Output = ()> {
    let interruption = Interruption::catch();
    async move { interruption.happened().await }
}
