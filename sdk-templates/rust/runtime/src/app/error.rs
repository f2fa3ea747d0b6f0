//! Startup and runtime errors of an app.

use std::io;

use crate::error::Error;
use crate::worker::MissingState;

/// The error that stopped an [`App`](crate::App) or prevented it from starting.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppError {
    /// The app has no workers and no services.
    #[error(
        "the app has nothing to do; give it a consumer with `.worker(..)` or a service with \
         `.service(..)`"
    )]
    Empty,
    /// A handler requires a state type that was not registered with the app.
    #[error("worker {worker} cannot run: {missing}")]
    MissingState {
        /// The path of the worker's function.
        worker: &'static str,
        /// The missing state type.
        missing: MissingState,
    },
    /// Two state values of the same type were registered, which is ambiguous.
    #[error("the app was given two states of type {0}; wrap one of them in a type of its own")]
    StateTwice(&'static str),
    /// A worker could not subscribe, or its subscription ended.
    #[error("worker {worker} of queue {queue}: {source}")]
    Worker {
        /// The path of the worker's function.
        worker: &'static str,
        /// The worker's queue.
        queue: &'static str,
        /// The underlying client error.
        source: Error,
    },
    /// A service could not subscribe to a method's calls, or its subscription ended.
    #[error("service {service} on queue {queue}: {source}")]
    Service {
        /// The service's name.
        service: &'static str,
        /// The method's queue.
        queue: &'static str,
        /// The underlying client error.
        source: Error,
    },
    /// The signal handlers could not be installed.
    #[error("cannot listen for signals: {0}; run the app with `run_until` instead")]
    Signals(#[source] io::Error),
    /// The connection was lost during shutdown. The last messages handled may be redelivered.
    #[error(
        "the last messages were handled, but the broker did not confirm them and may redeliver \
         them: {0}"
    )]
    Close(#[source] Error),
}
