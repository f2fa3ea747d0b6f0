//! Lets signals end a command that runs as process 1, as in a container without `--init`.
//!
//! The kernel drops a signal to process 1 unless that process has a handler for it. So `docker stop`
//! would wait for its timeout, and Ctrl-C would do nothing. Commands that shut down gracefully have
//! handlers of their own; see [`interruption`](super::interruption).

use std::sync::mpsc::sync_channel;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::interruption::{any, is_caught};

/// The signals with which users and container engines end a process. SIGHUP stays ignored:
/// `docker run` forwards it when a login ends, and a relay or consumer must outlive that.
const ENDING_SIGNALS: [SignalKind; 3] =
    [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::quit()];

/// If this is process 1, makes each signal that the command does not catch end the process.
///
/// Process 1 cannot be killed by its own signal either. It exits with 128 plus the signal's number,
/// which is what a shell reports for a killed process.
pub fn end_on_signals() {
    if std::process::id() != 1 {
        return;
    }

    let (ready, is_ready) = sync_channel(1);
    let listen = move || -> std::io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        runtime.block_on(async {
            let signals: Result<Vec<Signal>, _> = ENDING_SIGNALS.into_iter().map(signal).collect();
            let mut signals = signals?;
            let _ = ready.send(());
            loop {
                let received = ENDING_SIGNALS[any(&mut signals).await];
                if !is_caught(received) {
                    std::process::exit(128 + received.as_raw_value());
                }
            }
        })
    };

    // Without the handlers the command still works, so a failure is not reported.
    if std::thread::Builder::new().name("process 1".to_owned()).spawn(listen).is_ok() {
        let _ = is_ready.recv();
    }
}
