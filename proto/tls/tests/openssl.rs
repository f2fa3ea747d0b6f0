//! Tests the client's crypto provider against `openssl s_server`, and certificates from `openssl`.

#![cfg(test)]

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use qwerq_tls::{Identity, Trust, end_point_hash, server_name};
use ring::digest::{SHA256, SHA384, SHA512, digest};
use rustls::{AlertDescription, CipherSuite, ClientConnection, Error, NamedGroup, StreamOwned};
use tempfile::TempDir;

type Client = StreamOwned<ClientConnection, TcpStream>;

/// Arguments of `openssl req -newkey`.
const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P384: &str = "ec -pkeyopt ec_paramgen_curve:P-384";
const RSA: &str = "rsa:2048";

/// A record header holds the content type, the version and the payload length.
const HEADER_BYTES: usize = 5;

/// Every cipher suite, with its name in OpenSSL.
const SUITES: [(CipherSuite, &str); 9] = [
    (CipherSuite::TLS13_AES_256_GCM_SHA384, "TLS_AES_256_GCM_SHA384"),
    (CipherSuite::TLS13_AES_128_GCM_SHA256, "TLS_AES_128_GCM_SHA256"),
    (CipherSuite::TLS13_CHACHA20_POLY1305_SHA256, "TLS_CHACHA20_POLY1305_SHA256"),
    (CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, "ECDHE-ECDSA-AES256-GCM-SHA384"),
    (CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, "ECDHE-ECDSA-AES128-GCM-SHA256"),
    (CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, "ECDHE-ECDSA-CHACHA20-POLY1305"),
    (CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, "ECDHE-RSA-AES256-GCM-SHA384"),
    (CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, "ECDHE-RSA-AES128-GCM-SHA256"),
    (CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, "ECDHE-RSA-CHACHA20-POLY1305"),
];

fn openssl(directory: &TempDir, arguments: &str) -> Command {
    let mut command = Command::new("openssl");
    command.current_dir(directory).args(arguments.split_whitespace());
    command
}

/// Returns a directory with a new key and a self-signed certificate for 127.0.0.1.
fn certificate(key: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let arguments = format!(
        "req -x509 -nodes -newkey {key} -keyout key.pem -out cert.pem -subj /CN=broker \
         -addext subjectAltName=IP:127.0.0.1"
    );
    let output = openssl(&directory, &arguments).output().expect("openssl must be installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    directory
}

/// An OpenSSL server that sends each line back reversed. It serves one connection at a time.
struct Server {
    process: Child,
    address: String,
    trust: Trust,
}

impl Server {
    fn start(certificate: &TempDir, options: &str) -> Server {
        println!("s_server {options}");
        let trust = Trust::file(&certificate.path().join("cert.pem")).unwrap();
        let arguments =
            format!("s_server -rev -accept 127.0.0.1:0 -cert cert.pem -key key.pem {options}");
        let mut process = openssl(certificate, &arguments)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();

        let address = BufReader::new(process.stdout.as_mut().unwrap())
            .lines()
            .find_map(|line| line.unwrap().strip_prefix("ACCEPT ").map(str::to_owned))
            .expect("s_server prints its address");
        Server { process, address, trust }
    }

    /// Connects and exchanges one line, so that no handshake message is still in flight.
    fn connect(&self) -> Client {
        let socket = TcpStream::connect(&self.address).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        socket.set_nodelay(true).unwrap();

        let config = self.trust.client(None).unwrap();
        let name = server_name(&self.address).unwrap();
        let mut client = Client::new(ClientConnection::new(config, name).unwrap(), socket);
        assert_round_trip(&mut client, 5);
        client
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn for_each_suite(test: impl Fn(&Server, CipherSuite)) {
    let ecdsa = certificate(P256);
    let rsa = certificate(RSA);
    for (suite, name) in SUITES {
        let certificate = if name.contains("RSA") { &rsa } else { &ecdsa };
        let option =
            if name.starts_with("TLS_") { "-tls1_3 -ciphersuites" } else { "-tls1_2 -cipher" };
        test(&Server::start(certificate, &format!("{option} {name}")), suite);
    }
}

/// Sends two lines of `length` letters in one write, and checks the replies.
fn assert_round_trip(client: &mut Client, length: usize) {
    let mut line: Vec<u8> = (b'a'..=b'z').cycle().take(length).chain(*b"\n").collect();
    client.write_all(&line.repeat(2)).unwrap();

    let mut reply = vec![0; 2 * line.len()];
    client.read_exact(&mut reply).unwrap();
    line[..length].reverse();
    assert_eq!(reply, line.repeat(2));
}

/// Sends a line and returns the record with the reply, without decrypting it.
fn encrypted_reply(client: &mut Client) -> Vec<u8> {
    client.write_all(b"ping\n").unwrap();

    let mut record = vec![0; HEADER_BYTES];
    client.sock.read_exact(&mut record).unwrap();
    let length = u16::from_be_bytes([record[3], record[4]]);
    record.resize(HEADER_BYTES + usize::from(length), 0);
    client.sock.read_exact(&mut record[HEADER_BYTES..]).unwrap();
    record
}

fn deliver(client: &mut Client, mut record: &[u8]) -> Result<(), Error> {
    client.conn.read_tls(&mut record).unwrap();
    client.conn.process_new_packets().map(drop)
}

#[track_caller]
fn assert_rejected(mut client: Client, record: &[u8]) {
    assert_eq!(deliver(&mut client, record), Err(Error::DecryptError));
    let plaintext = client.conn.reader().read(&mut [0]);
    assert_eq!(plaintext.unwrap_err().kind(), io::ErrorKind::WouldBlock);
}

#[test]
fn these_tests_cover_every_suite_of_the_client_provider() {
    let trust = Trust::file(&certificate(P256).path().join("cert.pem")).unwrap();
    let config = trust.client(None).unwrap();
    let provider = config.crypto_provider();

    let offered: Vec<_> = provider.cipher_suites.iter().map(|suite| suite.suite()).collect();
    assert_eq!(offered, SUITES.map(|(suite, _)| suite));
    // Unlike the providers in rustls, ours has no QUIC support.
    assert!(provider.cipher_suites[0].tls13().unwrap().quic.is_none());
}

#[test]
fn every_suite_carries_data_in_both_directions() {
    for_each_suite(|server, suite| {
        let mut client = server.connect();
        assert_eq!(client.conn.negotiated_cipher_suite().unwrap().suite(), suite);
        for length in [1, 7, 15, 16, 63, 16_000] {
            assert_round_trip(&mut client, length);
        }

        if client.conn.negotiated_cipher_suite().unwrap().tls13().is_some() {
            client.conn.refresh_traffic_keys().unwrap();
            assert_round_trip(&mut client, 100);
        }
    });
}

#[test]
fn a_flipped_bit_in_the_nonce_ciphertext_or_tag_is_rejected() {
    for_each_suite(|server, _| {
        let length = encrypted_reply(&mut server.connect()).len();
        for index in (HEADER_BYTES..length).step_by(4).chain([length - 1]) {
            let mut client = server.connect();
            let mut record = encrypted_reply(&mut client);
            record[index] ^= 1;
            assert_rejected(client, &record);
        }
    });
}

#[test]
fn a_truncated_record_is_rejected() {
    for_each_suite(|server, _| {
        for length in [0_u16, 7, 16, 20] {
            let mut client = server.connect();
            let mut record = encrypted_reply(&mut client);
            record.truncate(HEADER_BYTES + usize::from(length));
            record[3..HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
            assert_rejected(client, &record);
        }
    });
}

#[test]
fn a_replayed_or_reordered_record_is_rejected() {
    for_each_suite(|server, _| {
        let mut client = server.connect();
        let record = encrypted_reply(&mut client);
        deliver(&mut client, &record).unwrap();
        let mut reply = [0; 5];
        client.read_exact(&mut reply).unwrap();
        assert_eq!(&reply, b"gnip\n");
        assert_rejected(client, &record);

        let mut client = server.connect();
        let _first = encrypted_reply(&mut client);
        let second = encrypted_reply(&mut client);
        assert_rejected(client, &second);
    });
}

#[test]
fn openssl_rejects_a_tampered_record_from_the_client() {
    for_each_suite(|server, _| {
        let mut client = server.connect();
        let mut record = Vec::new();
        client.conn.writer().write_all(b"ping\n").unwrap();
        client.conn.write_tls(&mut record).unwrap();
        record[HEADER_BYTES] ^= 1;
        client.sock.write_all(&record).unwrap();

        let error = client.read(&mut [0]).unwrap_err().downcast::<Error>().unwrap();
        assert_eq!(error, Error::AlertReceived(AlertDescription::BadRecordMac));
    });
}

#[test]
fn every_key_exchange_group_is_negotiated() {
    let certificate = certificate(RSA);
    for (group, name) in [
        (NamedGroup::X25519, "X25519"),
        (NamedGroup::secp256r1, "P-256"),
        (NamedGroup::secp384r1, "P-384"),
    ] {
        for version in ["-tls1_2", "-tls1_3"] {
            let server = Server::start(&certificate, &format!("{version} -groups {name}"));
            let client = server.connect();
            assert_eq!(client.conn.negotiated_key_exchange_group().unwrap().name(), group);
        }
    }
}

#[test]
fn every_kind_of_server_key_is_accepted() {
    for key in [P256, P384, RSA, "ed25519"] {
        let certificate = certificate(key);
        for version in ["-tls1_2", "-tls1_3"] {
            let server = Server::start(&certificate, version);
            assert_round_trip(&mut server.connect(), 100);
        }
    }
}

#[test]
fn channel_binding_uses_the_hash_of_the_signature() {
    const PSS: &str = "-sigopt rsa_padding_mode:pss";
    for (key, options, hash) in [
        (P384, "-sha384".to_owned(), &SHA384),
        (RSA, "-sha512".to_owned(), &SHA512),
        (RSA, format!("-sha1 {PSS}"), &SHA256),
        (RSA, format!("-sha256 {PSS}"), &SHA256),
        (RSA, format!("-sha384 {PSS}"), &SHA384),
        (RSA, format!("-sha512 {PSS} -sigopt rsa_mgf1_md:sha256"), &SHA512),
    ] {
        let directory = certificate(&format!("{key} {options}"));
        let path = |name: &str| directory.path().join(name);
        let identity = Identity::read(&path("cert.pem"), &path("key.pem")).unwrap();
        let der = &identity.chain()[0];
        assert_eq!(end_point_hash(der).as_deref(), Some(digest(hash, der).as_ref()), "{options}");
    }
}
