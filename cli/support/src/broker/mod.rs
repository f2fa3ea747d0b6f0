//! Reaching a broker: the flags that client commands have for it, and what a failed connection
//! looks like to the user.
//!
//! The protocol is the crate `qwerq`'s; this file turns its errors into [`Failure`]s.

pub mod address;
pub mod contract;
pub mod http;
pub mod predefined;
pub mod records;
pub mod setup;
pub mod suggestion;

use std::future::Future;
use std::io;
use std::path::PathBuf;

use clap::Args;
use qwerq::{Client, ClientBuilder, Reconnect};
use qwerq_broker::troubles::shell_word;
use qwerq_proto::secret::Secret;
use qwerq_proto::{COMMAND_LINE, ErrorCode, name};
use qwerq_tls::{CertificateRefused, FileError};

use crate::failure::Failure;
use crate::input::text;

const DEFAULT_BROKER: &str = "localhost:9876";

/// Which broker, and who we are.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Broker")]
pub struct BrokerArgs {
    /// Address of the broker; qwerqs://HOST:PORT for TLS. For a cluster, some of its nodes,
    /// separated by commas
    #[arg(short, long, value_name = "HOST:PORT", env = "QWERQ_BROKER", default_value = DEFAULT_BROKER, hide_env_values = true,
          value_parser = address::brokers)]
    broker: String,
    /// Token, if the broker needs one
    #[arg(long, value_name = "TOKEN", env = "QWERQ_AUTH_TOKEN", hide_env_values = true)]
    auth_token: Option<Secret>,
    /// PEM file with the authority that signed the broker's certificate; without it, the system's
    /// authorities are trusted [env: QWERQ_TLS_CA]
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Name in the broker's certificate, if it is not the host of the address
    #[arg(long, value_name = "NAME")]
    tls_server_name: Option<String>,
}

impl BrokerArgs {
    /// How to connect, for callers that have more to say.
    pub fn builder(&self) -> ClientBuilder {
        self.builder_for(&self.broker)
    }

    /// The same for another address than the one that was given.
    pub fn builder_for(&self, address: &str) -> ClientBuilder {
        let mut builder = Client::builder(address)
            .name(COMMAND_LINE)
            .version(env!("CARGO_PKG_VERSION"))
            .reconnect(Reconnect::never());
        // A command reports failures in its own words.
        builder = builder.log_to_stderr(false);
        if self.broker.split(',').any(|address| address::bare(address).1) {
            builder = builder.tls();
        }
        if let Some(file) = &self.tls_ca {
            builder = builder.tls_ca(file);
        }
        if let Some(name) = &self.tls_server_name {
            builder = builder.tls_server_name(name);
        }
        builder.token(
            self.auth_token.as_ref().map(|token| text::token(token.expose())).unwrap_or_default(),
        )
    }

    /// Connects once; a broker that is not there is exit code 3.
    pub async fn connect(&self) -> Result<Client, Failure> {
        Ok(self.builder().connect().await?)
    }

    /// No broker at that address (any more): exit code 3.
    pub fn unreachable(&self, what: &str) -> Failure {
        let failure = Failure::unreachable(what).context(format!("broker: {}", self.broker));
        failure.next_step("start one with `qwer-q serve`, or give another address with --broker")
    }

    /// A command that the broker suggests, with the flags that lead it to the same broker from this
    /// shell. It never shows the token.
    pub fn for_same_broker(&self, command: &str) -> String {
        let implied = std::env::var("QWERQ_BROKER").unwrap_or_else(|_| DEFAULT_BROKER.to_owned());
        let flags = [
            (
                "--broker",
                (address::brokers(&implied).as_ref() != Ok(&self.broker))
                    .then(|| self.broker.clone()),
            ),
            ("--tls-ca", self.tls_ca.as_ref().map(|file| file.display().to_string())),
            ("--tls-server-name", self.tls_server_name.clone()),
        ];
        let given = flags
            .into_iter()
            .filter(|_| !command.ends_with("--help"))
            .filter_map(|(flag, value)| Some((flag, value?)));
        given.fold(command.to_owned(), |command, (flag, value)| {
            format!("{command} {flag} {}", shell_word(&value))
        })
    }

    /// Whether a token was given.
    pub fn has_token(&self) -> bool {
        self.auth_token.is_some()
    }

    /// The addresses that were given, one by one.
    pub fn addresses(&self) -> Vec<String> {
        self.broker.split(',').map(|address| address::bare(address).0.to_owned()).collect()
    }

    /// Whether several nodes were given, as those of a cluster are.
    pub fn is_a_list(&self) -> bool {
        self.broker.contains(',')
    }
}

/// What a command that goes on for long does about a lost connection.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Broker")]
pub struct ReconnectArgs {
    /// How often to try again after a lost connection; 20 attempts take about a minute
    #[arg(long, value_name = "N", default_value_t = 20)]
    reconnect_attempts: u32,
}

impl ReconnectArgs {
    pub fn policy(&self) -> Reconnect {
        Reconnect { attempts: Some(self.reconnect_attempts), ..Reconnect::default() }
    }

    pub fn is_never(&self) -> bool {
        self.reconnect_attempts == 0
    }
}

/// Runs a client command's future on this thread.
pub fn block_on<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?;
    let outcome = runtime.block_on(command);
    // A name that is still being looked up holds nobody up.
    runtime.shutdown_background();
    outcome
}

/// A value parser for queue and group names.
pub fn valid_name(text: &str) -> Result<String, String> {
    if name::is_valid(text) {
        return Ok(text.to_owned());
    }
    Err(format!(
        "a name is 1 to {} of A-Z a-z 0-9 . _ - and does not start with . _ or -",
        name::NAME_BYTES_MAX
    ))
}

/// What the client says about a request to `queue`, for the user.
pub fn failure(error: qwerq::Error, queue: Option<&str>) -> Failure {
    if let Some(refusal) = error.refusal() {
        return Failure::refused(refusal, queue);
    }
    match error {
        qwerq::Error::Connect(connect) => {
            if let Some(refused) = certificate_refused(&connect.source) {
                let failure =
                    Failure::unreachable(format!("{} {}", refused.subject, refused.reason));
                return failure
                    .context(format!("broker: {}", connect.addr))
                    .next_step(&refused.remedy);
            }
            if let Some(file) = unusable_file(&connect.source) {
                return Failure::usage(file.to_string()).next_step(
                    "give a PEM file with the authority that signed the broker's certificate",
                );
            }
            let no_leader =
                connect.tried.iter().any(|tried| tried.contains(ErrorCode::NotLeader.name()));
            let (cause, next) = match no_leader {
                true => (
                    "cannot reach a node that leads",
                    "try again in a few seconds; `qwer-q cluster status` shows who leads and who \
                     answers",
                ),
                false => (
                    "cannot reach a broker",
                    "start one with `qwer-q serve`, or give another address with --broker",
                ),
            };
            let failure = Failure::unreachable(format!("{cause} at {}", connect.addr));
            let tried = connect.tried.iter().map(|tried| format!("tried: {tried}"));
            tried.fold(failure, Failure::context).next_step(next)
        }
        qwerq::Error::Protocol(what) => Failure::failed(format!("protocol error: {what}"))
            .next_step(format!(
                "check the address: clients use port {} by default, and port {} is for HTTP",
                qwerq_proto::BROKER_PORT,
                qwerq_proto::HTTP_PORT
            )),
        other => Failure::failed(other.to_string()),
    }
}

/// The certificate that was not trusted, if that is what a connection failed with.
fn certificate_refused(error: &io::Error) -> Option<&CertificateRefused> {
    error.get_ref()?.downcast_ref()
}

/// The file of certificates that cannot be used, if that is why nobody was connected to.
fn unusable_file(error: &io::Error) -> Option<&FileError> {
    error.get_ref()?.downcast_ref()
}

impl From<qwerq::Error> for Failure {
    fn from(error: qwerq::Error) -> Failure {
        failure(error, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked_before_anything_is_sent() {
        assert!(valid_name("orders.created").is_ok());
        assert!(valid_name("../etc").is_err());
    }
}
