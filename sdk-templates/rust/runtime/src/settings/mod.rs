//! The settings of a client: addresses, identity, publish window and timeouts. `client` connects with
//! them.

mod identity;

use std::path::PathBuf;
use std::time::Duration;

use qwerq_proto::mask::Reveal;
use qwerq_proto::secret::Secret;

use crate::codec::wire_time::YEAR;
use crate::hooks::{HookList, Hooks};
use crate::transport::addresses::{self, Seeds};
use crate::transport::dial::Dial;
use crate::transport::tls::Tls;

/// Configures and connects a [`Client`](crate::Client). Created by
/// [`Client::builder`](crate::Client::builder).
///
/// ```no_run
/// # async fn example() -> Result<(), qwerq::Error> {
/// use std::time::Duration;
///
/// let client = qwerq::Client::builder("localhost:9876")
///     .name("billing")
///     .wait(Duration::from_secs(30))
///     .connect()
///     .await?;
/// client.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct ClientBuilder {
    pub(crate) addresses: Seeds,
    pub(crate) token: Secret,
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) publish_window: usize,
    pub(crate) publish_window_bytes: usize,
    pub(crate) heartbeat: Option<Duration>,
    pub(crate) connect_timeout: Duration,
    pub(crate) wait: Duration,
    pub(crate) max_lease: Duration,
    pub(crate) grace: Duration,
    /// The policy that the program has set, if any.
    pub(crate) reconnect: Option<Reconnect>,
    pub(crate) dial: Dial,
    /// `None` for plaintext connections.
    pub(crate) tls: Option<Tls>,
    pub(crate) any_node: bool,
    pub(crate) reveal: Reveal,
    pub(crate) allows_older_broker: bool,
    pub(crate) hooks: HookList,
    pub(crate) log_to_stderr: bool,
}

/// The environment variable that holds the default token.
const TOKEN_SETTING: &str = "QWERQ_AUTH_TOKEN";

/// Reads the token from the environment, trimming any byte order mark or line ending left from a
/// file.
fn token_of_environment() -> Secret {
    std::env::var(TOKEN_SETTING).unwrap_or_default().trim_matches(['\u{feff}', '\r', '\n']).into()
}

/// The reconnect policy: exponential backoff with full jitter, so that clients do not all reconnect
/// at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reconnect {
    /// The upper bound of the first random delay. Defaults to 100 ms.
    pub first: Duration,
    /// The upper bound of all later delays. Defaults to 10 s.
    pub max: Duration,
    /// The number of consecutive failed attempts after which the client closes with
    /// [`Error::Connect`](crate::Error::Connect). Defaults to `None`, which retries forever.
    pub attempts: Option<u32>,
}

impl Default for Reconnect {
    fn default() -> Reconnect {
        Reconnect {
            first: Duration::from_millis(100),
            max: Duration::from_secs(10),
            attempts: None,
        }
    }
}

impl Reconnect {
    /// Returns a policy that closes the client when its connection is lost.
    #[must_use]
    pub fn never() -> Reconnect {
        Reconnect { attempts: Some(0), ..Reconnect::default() }
    }
}

impl ClientBuilder {
    pub(crate) fn new(address: String) -> ClientBuilder {
        let builder = ClientBuilder {
            addresses: Seeds::default(),
            token: token_of_environment(),
            name: identity::name(),
            version: identity::version(),
            publish_window: 1024,
            publish_window_bytes: 16 * 1024 * 1024,
            heartbeat: None,
            connect_timeout: Duration::from_secs(5),
            wait: Duration::ZERO,
            max_lease: Duration::from_secs(12 * 60 * 60),
            grace: Duration::from_secs(25),
            reconnect: None,
            dial: Dial::tcp(),
            tls: None,
            any_node: false,
            reveal: Reveal::Never,
            allows_older_broker: false,
            hooks: HookList::default(),
            log_to_stderr: true,
        };
        builder.address(address)
    }

    /// Adds the address of a cluster node, or a comma-separated list of them. Any reachable node
    /// redirects the client to the leader.
    #[must_use]
    pub fn address(mut self, address: impl Into<String>) -> ClientBuilder {
        for address in addresses::addresses(&address.into()) {
            match addresses::strip_tls_scheme(&address) {
                Some(bare) => {
                    self.addresses.0.push(bare.to_owned());
                    self = self.tls();
                }
                None => self.addresses.0.push(address),
            }
        }
        self
    }

    /// Enables TLS for all nodes, including redirect targets. A `qwerqs://` address has the same
    /// effect. Trusts the CAs in the file named by `QWERQ_TLS_CA`, or the system's CAs if that is
    /// unset.
    #[must_use]
    pub fn tls(mut self) -> ClientBuilder {
        self.tls.get_or_insert_default();
        self
    }

    /// Enables TLS and trusts only the certificates in this PEM file, which holds either the CA's
    /// certificate or the broker's own.
    #[must_use]
    pub fn tls_ca(mut self, file: impl Into<PathBuf>) -> ClientBuilder {
        self.tls.get_or_insert_default().ca = Some(file.into());
        self
    }

    /// Enables TLS and verifies the broker's certificate against `name`. Defaults to the host in
    /// the address.
    #[must_use]
    pub fn tls_server_name(mut self, name: impl Into<String>) -> ClientBuilder {
        self.tls.get_or_insert_default().server_name = Some(name.into());
        self
    }

    /// Stays connected to the first cluster node that answers instead of following it to the
    /// leader. A follower only answers requests about the cluster; see
    /// [`Client::cluster_status`](crate::Client::cluster_status).
    #[must_use]
    pub fn any_node(mut self) -> ClientBuilder {
        self.any_node = true;
        self
    }

    /// Asks for the real values of masked fields in peeks, dead letters and other inspections.
    /// They need the `manage` permission, and the audit trail records each use. Consumers and
    /// responders always get the real values.
    #[must_use]
    pub fn reveal(mut self, reveal: Reveal) -> ClientBuilder {
        self.reveal = reveal;
        self
    }

    /// Also connects to a broker with a lower protocol version, which ignores the fields that it
    /// does not know. It is for the commands that an upgrade needs.
    #[doc(hidden)]
    #[must_use]
    pub fn allow_older_broker(mut self) -> ClientBuilder {
        self.allows_older_broker = true;
        self
    }

    /// Sets the authentication token. Defaults to the `QWERQ_AUTH_TOKEN` environment variable.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> ClientBuilder {
        self.token = Secret::from(token.into());
        self
    }

    /// Sets the name that the broker shows for this client. Defaults to `OTEL_SERVICE_NAME` if set,
    /// otherwise to the executable's file name.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> ClientBuilder {
        self.name = name.into();
        self
    }

    /// Sets the version that the broker shows for this client, such as `env!("CARGO_PKG_VERSION")`.
    /// Defaults to `service.version` in `OTEL_RESOURCE_ATTRIBUTES`. The generated `connect`
    /// function falls back to the package version.
    #[must_use]
    pub fn version(mut self, version: impl Into<String>) -> ClientBuilder {
        self.version = version.into();
        self
    }

    /// Uses the package's version as the client version if the executable is named after the
    /// package. Called by generated code.
    #[doc(hidden)]
    #[must_use]
    pub fn package(mut self, name: Option<&str>, version: Option<&str>) -> ClientBuilder {
        if self.version.is_empty()
            && let Some(version) = version.filter(|_| name.is_some_and(identity::is_program))
        {
            self.version = version.to_owned();
        }
        self
    }

    /// Sets the maximum number of published messages awaiting confirmation. Further publishes wait.
    /// Defaults to 1,024.
    #[must_use]
    pub fn publish_window(mut self, messages: usize) -> ClientBuilder {
        self.publish_window = messages.max(1);
        self
    }

    /// Sets the maximum number of published payload bytes awaiting confirmation. Further publishes
    /// wait. Defaults to 16 MiB.
    #[must_use]
    pub fn publish_window_bytes(mut self, bytes: usize) -> ClientBuilder {
        self.publish_window_bytes = bytes.max(1);
        self
    }

    /// Sets how often an idle client sends a heartbeat. The broker's interval (10 s) is both the
    /// default and the maximum. Regardless of this setting, the client disconnects when the broker
    /// is silent for twice the broker's interval.
    #[must_use]
    pub fn heartbeat(mut self, interval: Duration) -> ClientBuilder {
        self.heartbeat = Some(interval);
        self
    }

    /// Sets the timeout for one connection attempt, including the handshake. Defaults to 5 s.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> ClientBuilder {
        self.connect_timeout = timeout;
        self
    }

    /// Sets how long the initial connect retries while no broker is reachable, so that services and
    /// the broker can start in any order. A refusal from the broker fails immediately. Defaults to
    /// a single attempt; [`App::connect`](crate::App::connect) waits 30 s.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> ClientBuilder {
        self.wait = wait.min(YEAR);
        self
    }

    /// Sets how long after delivery the client keeps renewing a lease. When the lease then expires,
    /// the message returns to the queue and an app cancels its handler. Defaults to 12 h.
    #[must_use]
    pub fn max_lease(mut self, limit: Duration) -> ClientBuilder {
        self.max_lease = limit.min(YEAR);
        self
    }

    /// Sets how long [`Client::close`](crate::Client::close) waits for deliveries and calls that
    /// are still being processed. Defaults to 25 s, a little less than container engines and
    /// Kubernetes wait before they kill a process.
    #[must_use]
    pub fn grace(mut self, grace: Duration) -> ClientBuilder {
        self.grace = grace.min(YEAR);
        self
    }

    /// Sets the reconnect policy. By default the client retries forever, at least once a second
    /// while the broker is down. With a policy, the delays grow to its `max`.
    #[must_use]
    pub fn reconnect(mut self, policy: Reconnect) -> ClientBuilder {
        self.reconnect = Some(policy);
        self
    }

    /// Adds hooks (middleware) that run around every publish and every app handler. Hooks added
    /// first are outermost.
    #[must_use]
    pub fn hooks(mut self, hooks: impl Hooks) -> ClientBuilder {
        self.hooks.add(hooks);
        self
    }

    /// Sets whether warnings go to stderr when the program has no `tracing` subscriber. Defaults to
    /// `true`.
    #[must_use]
    pub fn log_to_stderr(mut self, is_on: bool) -> ClientBuilder {
        self.log_to_stderr = is_on;
        self
    }

    /// Sets a custom transport, for example to reach a proxy or an in-process broker. Defaults to
    /// TCP.
    #[must_use]
    pub fn dial(mut self, dial: Dial) -> ClientBuilder {
        self.dial = dial;
        self
    }
}
