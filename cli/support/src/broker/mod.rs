//! Broker connection flags and connection errors, shared by client commands.
//!
//! The `qwerq` crate implements the protocol; this file turns its errors into [`Failure`]s.

pub mod address;
pub mod contract;
pub mod downloads;
pub mod http;
pub mod predefined;
pub mod records;
pub mod setup;
pub mod stored_types;
pub mod suggestion;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::task::{Context, Poll, ready};

use clap::Args;
use qwerq::{Client, ClientBuilder, Reconnect, Reveal};
use qwerq_proto::secret::Secret;
use qwerq_proto::{COMMAND_LINE, ErrorCode, name};
use qwerq_text::shell_word;
use qwerq_tls::{CertificateRefused, FileError};

use crate::failure::Failure;
use crate::input::token_file;

const DEFAULT_BROKER: &str = "localhost:9876";

/// Flags for connecting and authenticating to a broker.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Broker")]
pub struct BrokerArgs {
    /// Address of the broker; qwerqs://HOST:PORT for TLS. For a cluster, some of its nodes,
    /// separated by commas
    #[arg(short, long, value_name = "HOST:PORT", env = "QWERQ_BROKER", default_value = DEFAULT_BROKER, hide_env_values = true,
          value_parser = address::brokers)]
    broker: String,
    /// Access token, if the broker requires one [default: the file in QWERQ_AUTH_TOKEN_FILE]
    #[arg(long, value_name = "TOKEN", env = "QWERQ_AUTH_TOKEN", hide_env_values = true)]
    auth_token: Option<Secret>,
    /// PEM file with the CA that signed the broker's certificate; without it, the system's CAs are
    /// trusted [env: QWERQ_TLS_CA]
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Name to expect in the broker's certificate, if it differs from the host in the address
    #[arg(long, value_name = "NAME")]
    tls_server_name: Option<String>,
    /// Whether the broker runs in this process.
    #[arg(skip)]
    is_local: bool,
}

impl BrokerArgs {
    /// Targets the broker in this process, whatever the environment variables name.
    pub fn local(address: SocketAddr) -> BrokerArgs {
        BrokerArgs {
            broker: address.to_string(),
            auth_token: None,
            tls_ca: None,
            tls_server_name: None,
            is_local: true,
        }
    }

    /// Returns a client builder configured from the flags, for callers that set further options.
    pub fn builder(&self) -> ClientBuilder {
        self.builder_for(&self.broker)
    }

    /// Like [`Self::builder`], but connects to `address`.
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

        builder.token(self.token().as_ref().map_or("", Secret::expose))
    }

    fn token(&self) -> Option<Secret> {
        if self.is_local {
            return None;
        }
        token_file::given_or_fallback(self.auth_token.as_ref())
    }

    /// Connects without retrying. Fails with exit code 3 if the broker is unreachable.
    pub async fn connect(&self) -> Result<Client, Failure> {
        Ok(self.builder().connect().await?)
    }

    /// Like [`Self::connect`], but may ask for the real values of masked fields.
    pub async fn connect_with(&self, reveal: impl Into<Reveal>) -> Result<Client, Failure> {
        Ok(self.builder().reveal(reveal.into()).connect().await?)
    }

    /// Like [`Self::connect`], but also accepts an older broker. Only the commands that an upgrade
    /// needs may use it.
    pub async fn connect_allowing_older(&self) -> Result<Client, Failure> {
        Ok(self.builder().allow_older_broker().connect().await?)
    }

    /// Returns the failure for an unreachable broker (exit code 3).
    pub fn unreachable(&self, what: &str) -> Failure {
        let failure = Failure::unreachable(what).context(format!("broker: {}", self.broker));
        failure.next_step("start one with `qwer-q serve`, or give another address with --broker")
    }

    /// Adds this invocation's connection flags to a suggested command, so that it targets the same
    /// broker. The token is never included.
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
        self.token().is_some()
    }

    /// Returns a queue if it exists and the token may look at it. A token searches the list of
    /// queues, because a denied `queue_info` would be recorded in the audit trail.
    pub async fn visible_queue(&self, client: &Client, name: &str) -> Option<qwerq::QueueInfo> {
        if !self.has_token() {
            return client.queue_info(name).await.ok();
        }
        client.list_queues().await.ok()?.into_iter().find(|queue| queue.name == name)
    }

    /// Returns the individual addresses in `--broker`.
    pub fn addresses(&self) -> Vec<String> {
        self.broker.split(',').map(|address| address::bare(address).0.to_owned()).collect()
    }

    /// Returns whether `--broker` lists several addresses.
    pub fn is_a_list(&self) -> bool {
        self.broker.contains(',')
    }
}

/// The flag of the commands that show or select messages.
#[derive(Debug, Clone, Copy, Args)]
pub struct RevealArg {
    /// Use the real values of masked fields; needs the `manage` permission, and is audited
    #[arg(long)]
    reveal: bool,
}

impl From<RevealArg> for Reveal {
    fn from(arg: RevealArg) -> Reveal {
        if arg.reveal { Reveal::Always } else { Reveal::Never }
    }
}

/// Reconnect flags for long-running commands.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Broker")]
pub struct ReconnectArgs {
    /// Number of reconnect attempts after a lost connection; 20 attempts take about a minute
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
    let mut command = Box::pin(command);
    let mut outcome = None;
    poll_until_ready(&mut |context| {
        outcome = Some(ready!(command.as_mut().poll(context)));
        Poll::Ready(())
    })?;
    outcome.expect("the command has finished")
}

/// It is not generic, so that tokio's scheduler is compiled once and not for each command.
fn poll_until_ready(poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?;
    runtime.block_on(std::future::poll_fn(poll));
    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    Ok(())
}

/// A value parser for queue and group names.
pub fn valid_name(text: &str) -> Result<String, String> {
    if name::is_valid(text) {
        return Ok(text.to_owned());
    }
    Err(format!(
        "a name must be 1 to {} characters from A-Z a-z 0-9 . _ - and must not start with . _ or -",
        name::NAME_BYTES_MAX
    ))
}

/// Converts a client error from a request to `queue` into a user-facing failure.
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
                return Failure::usage(file.to_string())
                    .next_step("pass a PEM file with the CA that signed the broker's certificate");
            }
            let no_leader =
                connect.tried.iter().any(|tried| tried.contains(ErrorCode::NotLeader.name()));
            let (cause, next) = match no_leader {
                true => (
                    "cannot reach the cluster leader",
                    "try again in a few seconds; `qwer-q cluster status` shows the leader and the \
                     reachable nodes",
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

/// Returns the certificate error that caused a connection failure, if any.
fn certificate_refused(error: &io::Error) -> Option<&CertificateRefused> {
    error.get_ref()?.downcast_ref()
}

/// Returns the certificate file error that caused a connection failure, if any.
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
