//! [`Protection`]: what a broker has that others reach over a network, a certificate and tokens, and what the environment of its clients says.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use super::certificates::Certificates;
use super::patience::{TimeoutReader, connect};

/// The secret of `--auth-token`.
pub const ADMIN: &str = "the admin's";

/// A certificate, and the token that commands show.
pub struct Protection {
    pub certificates: Certificates,
    /// The admin's, unless a test says otherwise.
    token: Mutex<String>,
    /// How many others there are.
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

    /// The flags of a broker.
    pub fn flags(&self) -> Vec<String> {
        [self.certificates.flags(), vec!["--auth-token".to_owned(), ADMIN.to_owned()]].concat()
    }

    /// Those of a node, which shows its certificate to the other nodes too.
    pub fn flags_with_cluster_ca(&self) -> Vec<String> {
        [
            self.certificates.flags_with_cluster_ca(),
            vec!["--auth-token".to_owned(), ADMIN.to_owned()],
        ]
        .concat()
    }

    /// The name of the next token.
    pub fn next_name(&self) -> String {
        format!("service-{}", self.made.fetch_add(1, Ordering::Relaxed))
    }

    /// Has commands show another token from now on.
    pub fn use_token(&self, token: String) {
        *self.token.lock().expect("no panic") = token;
    }

    /// Tells a client whom to trust, and the token.
    pub fn configure_client(&self, command: &mut Command) {
        let token = self.token.lock().expect("no panic");
        command
            .env("QWERQ_AUTH_TOKEN", &*token)
            .env("QWERQ_TLS_CA", self.certificates.path("ca.pem"));
    }

    /// GET by TLS, as the admin: status and body.
    pub fn get(&self, address: SocketAddr, path: &str) -> (u16, String) {
        self.get_by(address, path, &format!("Authorization: Bearer {ADMIN}"))
    }

    /// The same with another line that says who asks.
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
