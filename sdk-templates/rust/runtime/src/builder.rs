//! How to connect: addresses, identity, windows, patience. Ends in a [`Client`]; the connection
//! itself lives in `connection`.

use std::path::PathBuf;
use std::time::Duration;

use qwerq_proto::secret::Secret;

use crate::addresses::{self, Seeds};
use crate::client::Client;
use crate::dial::Dial;
use crate::error::Error;
use crate::hooks::{HookList, Hooks};
use crate::identity;
use crate::tls::Tls;
use crate::wire_time::YEAR;

/// Settings of a client, from [`Client::builder`].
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
    pub(crate) reconnect: Reconnect,
    pub(crate) dial: Dial,
    /// None: everybody on the way can read along.
    pub(crate) tls: Option<Tls>,
    pub(crate) any_node: bool,
    pub(crate) hooks: HookList,
    pub(crate) log_to_stderr: bool,
}

/// Has the broker's token, unless the program gives one.
const TOKEN_SETTING: &str = "QWERQ_AUTH_TOKEN";

/// The token of the environment. A file that it was read from may have begun with a mark and ended
/// in a line end.
fn token_of_environment() -> Secret {
    std::env::var(TOKEN_SETTING).unwrap_or_default().trim_matches(['\u{feff}', '\r', '\n']).into()
}

/// How a client behaves when its connection is lost: exponential backoff with full jitter, so that
/// many clients do not come back at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reconnect {
    /// The first wait is between 0 and this.
    pub first: Duration,
    /// Later waits are between 0 and at most this.
    pub max: Duration,
    /// Consecutive attempts before the client closes with [`Error::Connect`]; `None`: never.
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
    /// A lost connection closes the client.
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
            reconnect: Reconnect::default(),
            dial: Dial::tcp(),
            tls: None,
            any_node: false,
            hooks: HookList::default(),
            log_to_stderr: true,
        };
        builder.address(address)
    }

    /// More nodes of the cluster: any one that answers leads to the one that serves. One address,
    /// or several with commas in between.
    #[must_use]
    pub fn address(mut self, address: impl Into<String>) -> ClientBuilder {
        for address in addresses::addresses(&address.into()) {
            match addresses::of_tls(&address) {
                Some(bare) => {
                    self.addresses.0.push(bare.to_owned());
                    self = self.tls();
                }
                None => self.addresses.0.push(address),
            }
        }
        self
    }

    /// Speaks TLS, as it does when an address begins with `qwerqs://`: with every node, also with
    /// those that a node names. Trusted are the authorities of the file that the variable
    /// `QWERQ_TLS_CA` names, or else those of the system.
    #[must_use]
    pub fn tls(mut self) -> ClientBuilder {
        self.tls.get_or_insert_default();
        self
    }

    /// Speaks TLS, and trusts the certificates in this PEM file only: that of the authority that
    /// signed the broker's, or the broker's own.
    #[must_use]
    pub fn tls_ca(mut self, file: impl Into<PathBuf>) -> ClientBuilder {
        self.tls.get_or_insert_default().ca = Some(file.into());
        self
    }

    /// Speaks TLS, and expects a certificate for this name instead of that of the address.
    #[must_use]
    pub fn tls_server_name(mut self, name: impl Into<String>) -> ClientBuilder {
        self.tls.get_or_insert_default().server_name = Some(name.into());
        self
    }

    /// Stays with whichever node of a cluster answers. One that does not lead answers questions
    /// about the cluster only; see [`Client::cluster_status`].
    #[must_use]
    pub fn any_node(mut self) -> ClientBuilder {
        self.any_node = true;
        self
    }

    /// The broker's auth token. Default: what the variable `QWERQ_AUTH_TOKEN` says.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> ClientBuilder {
        self.token = Secret::from(token.into());
        self
    }

    /// The name that the broker shows for this client. Default: the variable `OTEL_SERVICE_NAME`,
    /// else the program's file, which Cargo names after the package.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> ClientBuilder {
        self.name = name.into();
        self
    }

    /// The version that the broker shows for this client, such as `env!("CARGO_PKG_VERSION")`.
    /// Default: `service.version` of the variable `OTEL_RESOURCE_ATTRIBUTES`, else, with the
    /// `connect` of generated code, that of the package.
    #[must_use]
    pub fn version(mut self, version: impl Into<String>) -> ClientBuilder {
        self.version = version.into();
        self
    }

    /// The package that generated code is compiled in. When the program is called like it, the
    /// package's version is the program's.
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

    /// Messages that may be published and not yet acknowledged; beyond it publishers wait. Default:
    /// 1,024.
    #[must_use]
    pub fn publish_window(mut self, messages: usize) -> ClientBuilder {
        self.publish_window = messages.max(1);
        self
    }

    /// Payload bytes that may be published and not yet acknowledged; beyond it publishers wait.
    /// Default: 16 MiB.
    #[must_use]
    pub fn publish_window_bytes(mut self, bytes: usize) -> ClientBuilder {
        self.publish_window_bytes = bytes.max(1);
        self
    }

    /// How often this side says something at least. Default, and at most: what the broker says (10
    /// s). The broker's silence is judged by its own interval: twice that ends the connection.
    #[must_use]
    pub fn heartbeat(mut self, interval: Duration) -> ClientBuilder {
        self.heartbeat = Some(interval);
        self
    }

    /// How long one attempt to connect may take, HELLO included. Default: 5 s.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> ClientBuilder {
        self.connect_timeout = timeout;
        self
    }

    /// How long the first connect goes on trying while no broker answers, so that services and
    /// their broker may start in any order. A broker that refuses the client ends it at once.
    /// Default: one attempt; [`App::connect`](crate::App::connect) waits for 30 s.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> ClientBuilder {
        self.wait = wait.min(YEAR);
        self
    }

    /// How long a lease is renewed at most, from its delivery; when it then runs out, the message
    /// goes back to the queue and an app cancels its handler. Default: 12 h.
    #[must_use]
    pub fn max_lease(mut self, limit: Duration) -> ClientBuilder {
        self.max_lease = limit.min(YEAR);
        self
    }

    /// How long [`Client::close`] waits for deliveries and calls that the program still works on.
    /// Default: 25 s, a little less than container engines and Kubernetes wait before they kill a
    /// process.
    #[must_use]
    pub fn grace(mut self, grace: Duration) -> ClientBuilder {
        self.grace = grace.min(YEAR);
        self
    }

    /// What to do when the connection is lost. Default: come back for ever.
    #[must_use]
    pub fn reconnect(mut self, policy: Reconnect) -> ClientBuilder {
        self.reconnect = policy;
        self
    }

    /// Adds functions that run around every publish and around every handler of an app. The first
    /// ones are the outermost.
    #[must_use]
    pub fn hooks(mut self, hooks: impl Hooks) -> ClientBuilder {
        self.hooks.add(hooks);
        self
    }

    /// Whether the client writes its warnings to stderr while the program has no `tracing`
    /// subscriber. Default: it does.
    #[must_use]
    pub fn log_to_stderr(mut self, is_on: bool) -> ClientBuilder {
        self.log_to_stderr = is_on;
        self
    }

    /// Opens connections by `dial` instead of TCP: through a proxy, or to a broker in the same
    /// process.
    #[must_use]
    pub fn dial(mut self, dial: Dial) -> ClientBuilder {
        self.dial = dial;
        self
    }

    /// Connects and says HELLO. Tries each address once, or for as long as [`ClientBuilder::wait`]
    /// says, in random order, and goes to the leader that a node names; while a cluster has no
    /// leader it keeps trying for ten seconds.
    ///
    /// # Errors
    /// [`Error::Connect`] when no broker answers, or none that leads; [`Error::Refused`] when one
    /// does but refuses the token; [`Error::Protocol`] when it shares no protocol version with this
    /// client.
    pub async fn connect(self) -> Result<Client, Error> {
        Client::connect_with(self).await
    }
}
