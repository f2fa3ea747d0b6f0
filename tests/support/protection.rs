//! [`Protection`]: the certificate and tokens of a broker that is exposed to a network, and the
//! matching client environment.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use super::certificates::Certificates;
use super::patience::{TimeoutReader, connect};

/// The secret of `--auth-token`.
pub const ADMIN: &str = "the admin's";

/// A certificate, and the token that client commands use.
pub struct Protection {
    pub certificates: Certificates,
    /// The admin token, unless the test has replaced it.
    token: Mutex<String>,
    /// The number of service tokens created so far.
    made: AtomicU32,
}

impl Protection {
    pub fn new() -> Protection {
        Protection {
            certificates: Certificates::new(),
            token: Mutex::new(ADMIN.to_owned()),
            made: AtomicU32::new(0),
        }
    }

    /// The `serve` flags of a standalone broker.
    pub fn flags(&self) -> Vec<String> {
        [self.certificates.flags(), vec!["--auth-token".to_owned(), ADMIN.to_owned()]].concat()
    }

    /// The `serve` flags of a cluster node, which also presents its certificate to its peers.
    pub fn flags_with_cluster_ca(&self) -> Vec<String> {
        [
            self.certificates.flags_with_cluster_ca(),
            vec!["--auth-token".to_owned(), ADMIN.to_owned()],
        ]
        .concat()
    }

    /// Returns a new unique token name.
    pub fn next_name(&self) -> String {
        format!("service-{}", self.made.fetch_add(1, Ordering::Relaxed))
    }

    /// Makes later commands use this token.
    pub fn use_token(&self, token: String) {
        *self.token.lock().expect("no panic") = token;
    }

    /// Sets the token and the CA in a client's environment.
    pub fn configure_client(&self, command: &mut Command) {
        let token = self.token.lock().expect("no panic");
        command
            .env("QWERQ_AUTH_TOKEN", &*token)
            .env("QWERQ_TLS_CA", self.certificates.path("ca.pem"));
    }

    /// Sends a GET request over TLS with the admin token. Returns the status and the body.
    pub fn get(&self, address: SocketAddr, path: &str) -> (u16, String) {
        self.get_by(address, path, &format!("Authorization: Bearer {ADMIN}"))
    }

    /// Like [`Self::get`], with `who` as the header line that authenticates the request.
    pub fn get_by(&self, address: SocketAddr, path: &str, who: &str) -> (u16, String) {
        let mut stream = self
            .certificates
            .wrap_tls(TimeoutReader::new("a request over HTTPS is answered", connect(address)));
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{who}\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("a request sent");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer that ends in order");
        let (head, body) = answer.split_once("\r\n\r\n").expect("an answer has a head");
        (
            head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status line"),
            body.to_owned(),
        )
    }
}
