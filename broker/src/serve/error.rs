//! The errors that end `serve`.

use std::net::SocketAddr;

use tokio::sync::oneshot;

use crate::config::Config;
use crate::shard::{Fault, StartError, Unsaved};

use super::no_access::NoAccess;

/// The reason why the broker failed to start, or stopped.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// A port cannot be bound.
    #[error("cannot listen on {address}; {}", listen_advice(.source, .flag))]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The flag that changes it.
        flag: &'static str,
        /// The system's reason.
        source: std::io::Error,
    },
    /// A certificate or key cannot be used.
    #[error("cannot set up TLS")]
    Tls(#[from] qwerq_tls::FileError),
    /// The data directory's content cannot be used.
    #[error("cannot start on the data directory {}: {source}", directory.display())]
    Start {
        /// The directory.
        directory: std::path::PathBuf,
        /// The reason.
        source: Box<StartError>,
    },
    /// This user lacks the permissions for the data directory.
    #[error("cannot start on the data directory {}: {refused}", directory.display())]
    NoAccess {
        /// The directory.
        directory: std::path::PathBuf,
        /// Which file, and what to do.
        refused: NoAccess,
    },
    /// The broker had to stop. It has acknowledged nothing that is not durable.
    #[error("the broker had to stop")]
    Fault(#[source] Box<Fault>),
    /// The system refused a thread, or a task died.
    #[error("the broker failed to start or keep running its {what}")]
    Lost {
        /// What is missing.
        what: &'static str,
    },
}

fn listen_advice(error: &std::io::Error, port_flag: &str) -> String {
    if error.kind() == std::io::ErrorKind::AddrNotAvailable {
        return "bind to an IP address of this machine, or to 0.0.0.0 in a container".to_owned();
    }
    format!("is another broker running? Choose another port with {port_flag}")
}

/// Explains why the shard could not open the data directory.
pub(super) fn not_started(config: &Config, error: StartError) -> ServeError {
    let directory = config.data_dir.clone();
    match NoAccess::of(&directory, &error) {
        Some(refused) => ServeError::NoAccess { directory, refused },
        None => ServeError::Start { directory, source: Box::new(error) },
    }
}

/// Explains why the shard has ended without being asked to.
pub(super) fn failed(
    config: &Config,
    outcome: Result<Result<Option<Unsaved>, Fault>, oneshot::error::RecvError>,
) -> ServeError {
    match outcome {
        Ok(Err(Fault::Restart(source))) => not_started(config, *source),
        Ok(Err(fault)) => ServeError::Fault(Box::new(fault)),
        Ok(Ok(_)) | Err(_) => ServeError::Lost { what: "shard thread" },
    }
}
