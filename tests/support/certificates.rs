//! [`Certificates`]: a private CA for one test and a certificate signed by it, both created by
//! `qwer-q cert`.

use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Command, Output};

use qwerq_tls::{Trust, server_name};
use rustls::{ClientConnection, StreamOwned};
use tempfile::TempDir;

use super::broker::{Broker, binary};
use super::child::Finish;

/// A folder with a CA, and a certificate for `broker.test` and this machine.
pub struct Certificates(TempDir);

impl Certificates {
    pub fn new() -> Certificates {
        let certificates = Certificates(tempfile::tempdir().expect("a temporary directory"));
        certificates.renew();
        certificates
    }

    /// Signs a new certificate, which replaces the previous one.
    pub fn renew(&self) {
        let output = Command::new(binary())
            .args(["cert", "--host", "broker.test", "--out"])
            .arg(self.0.path())
            .finish();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn text(&self, name: &str) -> String {
        self.path(name).to_str().expect("an ASCII path").to_owned()
    }

    /// Wraps a connection to localhost in TLS, trusting this CA. The handshake happens on the first
    /// read or write.
    pub fn wrap_tls<S: Read + Write>(&self, stream: S) -> StreamOwned<ClientConnection, S> {
        let trust = Trust::file(&self.path("ca.pem"))
            .and_then(|trust| trust.client(None))
            .expect("an authority");
        StreamOwned::new(
            ClientConnection::new(trust, server_name("localhost:0").expect("a name"))
                .expect("a connection"),
            stream,
        )
    }

    /// The flags that make a broker present the certificate on all its ports.
    pub fn flags(&self) -> Vec<String> {
        vec![
            "--tls-cert".to_owned(),
            self.text("broker.test.pem"),
            "--tls-key".to_owned(),
            self.text("broker.test.key"),
        ]
    }

    /// Like [`Self::flags`], but the node also requires a certificate of this CA from its peers.
    pub fn flags_with_cluster_ca(&self) -> Vec<String> {
        [self.flags(), vec!["--tls-cluster-ca".to_owned(), self.text("ca.pem")]].concat()
    }

    /// The flags for mutual TLS between nodes only. The client ports stay plaintext.
    pub fn cluster_only_flags(&self) -> Vec<String> {
        let files = [("cert", "broker.test.pem"), ("key", "broker.test.key"), ("ca", "ca.pem")];
        files
            .into_iter()
            .flat_map(|(flag, file)| [format!("--tls-cluster-{flag}"), self.text(file)])
            .collect()
    }

    pub fn broker(&self, more: &[&str]) -> Broker {
        let flags = self.flags();
        Broker::start(
            &flags.iter().map(String::as_str).chain(more.iter().copied()).collect::<Vec<_>>(),
        )
    }

    /// Runs a client command over TLS, trusting this CA.
    pub fn run(&self, broker: &Broker, args: &[&str]) -> Output {
        let mut command = broker.command(args);
        command
            .env("QWERQ_BROKER", format!("qwerqs://{}", broker.address))
            .env("QWERQ_TLS_CA", self.path("ca.pem"))
            .finish()
    }
}
