//! Runs the broker under test inside this process to simulate a slower disk, for which `serve` has
//! no flag.
//!
//! The broker has its own runtime on the broker's core. Dropping it stops it and removes its
//! directory.

use std::sync::mpsc;
use std::thread::JoinHandle;

use qwerq_broker::front_end::{FrontEnd, HTTP};
use qwerq_broker::{Addresses, Config, ServeError};
use tokio::sync::oneshot;

use crate::process::Launch;
use qwerq_cli_support::failure::Failure;

/// A running broker.
pub(crate) struct InProcessBroker {
    addresses: Addresses,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<Result<(), Failure>>>,
    _data: tempfile::TempDir,
}

impl InProcessBroker {
    /// Starts a broker on an empty directory and waits until it is ready.
    pub(crate) fn start(launch: &Launch) -> Result<InProcessBroker, Failure> {
        let data = launch.data_directory()?;
        let data_dir = data.path().display().to_string();
        let flags = [
            ("durability", &*launch.durability),
            ("port", "0"),
            ("metrics-port", "0"),
            ("data-dir", &data_dir),
        ];
        let config = Config { sync_delay: launch.disk_delay, ..(launch.server.config)(&flags)? };
        let front_ends = (launch.server.front_ends)(&config);
        let (ready, is_ready) = mpsc::channel();
        let (stop, stopped) = oneshot::channel();
        let thread = launch
            .cores
            .on_broker_core(|| std::thread::spawn(move || run(config, front_ends, ready, stopped)));
        match is_ready.recv() {
            Ok(addresses) => Ok(InProcessBroker {
                addresses,
                stop: Some(stop),
                thread: Some(thread),
                _data: data,
            }),
            Err(mpsc::RecvError) => Err(match thread.join() {
                Ok(Err(failure)) => failure,
                _ => Failure::failed("the broker exited before it was ready"),
            }),
        }
    }

    /// Returns the `127.0.0.1:port` address for clients.
    pub(crate) fn address(&self) -> String {
        self.addresses.broker.to_string()
    }

    /// Returns the `127.0.0.1:port` address for HTTP.
    pub(crate) fn http_address(&self) -> String {
        self.addresses.front_end(HTTP).expect("every broker serves HTTP").to_string()
    }
}

fn run(
    config: Config,
    front_ends: Vec<FrontEnd>,
    ready: mpsc::Sender<Addresses>,
    stopped: oneshot::Receiver<()>,
) -> Result<(), Failure> {
    let failed =
        |error: &dyn std::fmt::Display| Failure::failed(format!("the broker failed: {error}"));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| failed(&error))?;
    let on_ready = move |addresses| {
        // The receiver may have stopped waiting.
        let _ = ready.send(addresses);
    };

    // A dropped sender also stops the broker.
    let stop = async { drop(stopped.await) };
    let served: Result<(), ServeError> =
        runtime.block_on(qwerq_broker::serve(config, front_ends, on_ready, stop));
    runtime.shutdown_background();
    served.map_err(|error| failed(&error))
}

impl Drop for InProcessBroker {
    fn drop(&mut self) {
        drop(self.stop.take());
        // The measurements are complete, so the thread's result is irrelevant.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
