//! TLS on both ports: handshakes, error messages, and reloading certificates.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::process::Stdio;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use qwerq_proto::{Opcode, encode_frame, wire};
use rustix::process::Signal;

use crate::support::broker::{Broker, binary};
use crate::support::certificates::Certificates;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr, stdout};
use crate::support::http::ask;
use crate::support::patience::{TimeoutReader, connect, until};
use crate::support::raw::Raw;

/// Sends a GET request over TLS. Returns the server's certificate and the response.
fn get(address: SocketAddr, certificates: &Certificates, path: &str) -> (Vec<u8>, String) {
    let mut stream = certificates.wrap_tls(connect(address));
    stream
        .write_all(
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
                .as_bytes(),
        )
        .expect("a request sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer that ends in order");
    let shown = stream.conn.peer_certificates().expect("a handshake was made")[0].to_vec();
    (shown, answer)
}

#[test]
fn both_ports_serve_tls_and_refuse_plaintext_with_tls_required() {
    let certificates = Certificates::new();
    let broker = certificates.broker(&[]);
    let published = certificates.run(&broker, &["publish", "orders", "hello"]);
    assert!(published.status.success(), "{}", stderr(&published));
    let consumed = certificates.run(&broker, &["consume", "orders", "-g", "billing", "-n", "1"]);
    assert!(stdout(&consumed).contains("\"seq\":0"), "{}{}", stdout(&consumed), stderr(&consumed));
    let (_, answer) = get(broker.http, &certificates, "/readyz");
    assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");

    let plain = broker.run(&["queue", "list"]);
    contains_all(&stderr(&plain), &["tls-required", "qwerqs://"]);
    let mut raw = Raw::connect(broker.address);
    raw.send(
        Opcode::Hello,
        Some(1),
        &wire::Hello { min_protocol: 1, max_protocol: 1, ..wire::Hello::default() },
    );
    raw.expect_error("tls-required");
    assert!(raw.next().is_none(), "it is closed");
    for path in ["/readyz", "/api/v1/queues", "/"] {
        let answer = ask(broker.http, "GET", path, &[], b"");
        assert_eq!(
            (answer.status, answer.json()["code"].as_str()),
            (400, Some("tls-required")),
            "{path}: {answer:?}"
        );
    }
}

#[test]
fn the_health_check_takes_any_certificate() {
    let certificates = Certificates::new();
    let broker = certificates.broker(&[]);
    for address in [broker.http.to_string(), format!("https://{}", broker.http)] {
        let healthy = broker.run(&["health", "--address", &address]);
        assert_eq!(stdout(&healthy), "ready\n", "{address}: {}", stderr(&healthy));
    }
}

#[test]
fn optional_tls_serves_both_plaintext_and_tls_clients() {
    let certificates = Certificates::new();
    let broker = certificates.broker(&["--tls", "optional"]);
    let mut raw = Raw::hello(broker.address);
    raw.publish_payloads("orders", &[b"plain"]);
    assert_eq!(broker.get("/readyz").0, 200);
    let consumed = certificates.run(&broker, &["consume", "orders", "-g", "billing", "-n", "1"]);
    assert!(stdout(&consumed).contains("\"seq\":0"), "{}", stderr(&consumed));
}

#[test]
fn an_untrusted_certificate_error_has_the_subject_reason_and_fix() {
    let certificates = Certificates::new();
    let others = Certificates::new();
    let broker = certificates.broker(&[]);
    let address = format!("qwerqs://localhost:{}", broker.address.port());
    let list = |ca: &str, name: &str| {
        broker.run(&[
            "queue",
            "list",
            "--broker",
            &address,
            "--tls-ca",
            ca,
            "--tls-server-name",
            name,
        ])
    };
    let own = certificates.text("ca.pem");
    let foreign = others.text("ca.pem");
    for (ca, name, said) in [
        (&foreign, "localhost", ["localhost", "QWER-Q private authority", "--tls-ca"]),
        (&own, "elsewhere.test", ["elsewhere.test", "is for broker.test", "--tls-server-name"]),
    ] {
        let refused = list(ca, name);
        assert_eq!(refused.status.code(), Some(3), "{name}");
        contains_all(&stderr(&refused), &said);
    }

    let key = certificates.text("broker.test.key");
    for file in ["missing.pem", &key] {
        let unusable = list(file, "broker.test");
        assert_eq!(unusable.status.code(), Some(2), "{file}");
        assert!(
            stderr(&unusable).starts_with(&format!("error: {file}: ")),
            "{}",
            stderr(&unusable)
        );
    }
    let trusted = list(&own, "broker.test");
    assert!(trusted.status.success(), "{}", stderr(&trusted));
}

#[test]
fn a_tls_client_reports_a_plaintext_broker_as_such() {
    let broker = Broker::start(&[]);
    let certificates = Certificates::new();
    let refused = certificates.run(&broker, &["queue", "list"]);
    contains_all(&stderr(&refused), &["does not speak TLS", "--tls-cert"]);
}

#[test]
fn new_connections_get_a_renewed_certificate_and_a_bad_one_changes_nothing() {
    let certificates = Certificates::new();
    let broker = certificates.broker(&[]);
    let metric = |name: &str| {
        let (_, page) = get(broker.http, &certificates, "/metrics");
        let line = page
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
            .map(str::to_owned);
        line.unwrap_or_else(|| panic!("{name} is in {page}"))
            .parse::<u64>()
            .expect("a whole number")
    };
    assert!(
        metric("qwerq_tls_certificate_expiry_timestamp_seconds{peers=\"clients\"}") > 1_700_000_000
    );
    let (first, _) = get(broker.http, &certificates, "/readyz");

    certificates.renew();
    let shown = || get(broker.http, &certificates, "/readyz").0;
    until("the renewed certificate is shown", || shown() != first);
    let second = shown();
    assert_eq!(metric("qwerq_tls_reload_failures_total"), 0);

    let good = fs::read(certificates.path("broker.test.pem")).expect("a certificate");
    fs::write(certificates.path("broker.test.pem"), "no certificate").expect("a written file");
    until("the bad file is noticed", || metric("qwerq_tls_reload_failures_total") == 1);
    assert_eq!(shown(), second);
    broker.signal(Signal::HUP);
    until("SIGHUP has it read again", || metric("qwerq_tls_reload_failures_total") == 2);

    // Install an expired certificate, as if an old backup had been restored.
    let key = rcgen::KeyPair::generate().expect("a key");
    let good_key = fs::read(certificates.path("broker.test.key")).expect("a key");
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("a name");
    params.not_after = rcgen::date_time_ymd(2021, 1, 1);
    fs::write(certificates.path("expired"), params.self_signed(&key).expect("a certificate").pem())
        .expect("a written file");
    fs::write(
        certificates.path("broker.test.key"),
        [key.serialize_pem().as_bytes(), &good_key].concat(),
    )
    .expect("a written file");
    until("the keys are noticed", || metric("qwerq_tls_reload_failures_total") >= 3);
    let before = metric("qwerq_tls_reload_failures_total");
    let expiry = "qwerq_tls_certificate_expiry_timestamp_seconds{peers=\"clients\"}";
    fs::rename(certificates.path("expired"), certificates.path("broker.test.pem"))
        .expect("a renamed file");
    broker.signal(Signal::HUP);
    until("the expired certificate is noticed", || {
        metric("qwerq_tls_reload_failures_total") > before
    });
    assert!(shown() == second && metric(expiry) > 1_700_000_000);

    fs::write(certificates.path("broker.test.pem"), good).expect("a written file");
    broker.signal(Signal::HUP);
    assert_eq!(shown(), second);
}

#[test]
fn status_and_metrics_report_an_expired_intermediate_until_it_is_replaced() {
    let [root_key, issuer_key, key] = [(); 3].map(|()| rcgen::KeyPair::generate().expect("a key"));
    let params = |name: &str, until| {
        let mut params = rcgen::CertificateParams::new([name.to_owned()]).expect("a name");
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.not_after = rcgen::date_time_ymd(until, 1, 1);
        params
    };
    let root = rcgen::Issuer::new(params("root", 2120), &root_key);
    let issuer = rcgen::Issuer::new(params("issuer", 2120), &issuer_key);
    let intermediate =
        |until| params("issuer", until).signed_by(&issuer_key, &root).expect("signed").pem();
    let leaf = params("localhost", 2100).signed_by(&key, &issuer).expect("signed").pem();
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("fullchain.pem");
    let chain = leaf + &intermediate(2021) + &key.serialize_pem();
    fs::write(&path, &chain).expect("a written file");

    let broker = Broker::start(&["--tls-cert", path.to_str().expect("ASCII"), "--tls", "optional"]);
    // The clients may trust that intermediate as a root, so the check passes.
    let status = || run_ok(&broker, &["status", "--check"]);
    let metrics = || ask(broker.http, "GET", "/metrics", &[], b"").text().to_owned();
    contains_all(&status(), &["An intermediate of the broker's certificate for clients expired"]);
    contains_all(
        &metrics(),
        &[
            "qwerq_tls_chain_expiry_timestamp_seconds{peers=\"clients\"} 1609459200",
            "qwerq_tls_certificate_expiry_timestamp_seconds{peers=\"clients\"} 4102444800",
        ],
    );

    fs::write(&path, chain + &intermediate(2120)).expect("a written file");
    until("the replacement ends the note", || !status().contains("intermediate"));
    contains_all(&metrics(), &["chain_expiry_timestamp_seconds{peers=\"clients\"} 4102444800"]);
}

#[test]
fn invalid_certificate_or_key_files_are_refused_at_startup() {
    let certificates = Certificates::new();
    let others = Certificates::new();
    let certificate = certificates.text("broker.test.pem");
    let key = certificates.text("broker.test.key");
    let other_key = others.text("broker.test.key");

    // The same certificate, patched to claim X.509 version 1.
    let pem = fs::read_to_string(&certificate).expect("a certificate");
    let mut der = BASE64_STANDARD
        .decode(pem.lines().filter(|line| !line.starts_with('-')).collect::<String>())
        .expect("base64");
    let version = der.windows(5).position(|bytes| bytes == [0xa0, 3, 2, 1, 2]).expect("version 3");
    der[version + 4] = 0;
    let old = certificates.text("old.pem");
    fs::write(
        &old,
        format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            BASE64_STANDARD.encode(der)
        ),
    )
    .expect("written");
    for (args, said) in [
        (
            vec!["--tls-cert", &old, "--tls-key", &key],
            vec!["old.pem", "X.509 version 1", "subjectAltName"],
        ),
        (vec!["--tls-cert", &certificate], vec!["has no private key", "--tls-key"]),
        (
            vec!["--tls-cert", &key, "--tls-key", &key],
            vec!["has no certificate", "were the two files swapped?"],
        ),
        (
            vec!["--tls-cert", &certificate, "--tls-key", &other_key],
            vec!["is not the key of the certificate", "broker.test.pem"],
        ),
        (vec!["--tls-cert", "nowhere.pem"], vec!["nowhere.pem", "cannot be read"]),
        (vec!["--tls-key", &key], vec!["--tls-key needs --tls-cert"]),
    ] {
        let data = tempfile::tempdir().expect("a temporary directory");
        let mut command = std::process::Command::new(binary());
        command
            .args(["serve", "--port", "0", "--metrics-port", "0", "--data-dir"])
            .arg(data.path())
            .args(&args);
        let refused = command.finish();
        assert!(!refused.status.success(), "{args:?}");
        contains_all(&stderr(&refused), &said);
    }
}

#[test]
fn unauthenticated_connections_are_limited_in_bytes_time_and_number() {
    /// The first bytes of a TLS handshake record.
    const HANDSHAKE: [u8; 3] = [0x16, 3, 1];
    let certificates = Certificates::new();
    let broker = certificates.broker(&["--http-connections", "2"]);
    let connected =
        || TimeoutReader::new("the broker ends the connection", connect(broker.address));
    let rest = |mut stream: Box<dyn Read>| {
        let mut said = Vec::new();
        // A reset also counts as the end of the stream.
        let _ = stream.read_to_end(&mut said);
        said
    };
    let says =
        |said: &[u8], name: &str| said.windows(name.len()).any(|part| part == name.as_bytes());

    // Size limits: a handshake that announces and sends 16 MiB, and an oversized first frame.
    let record = [&HANDSHAKE[..], &[0x40, 0, 1, 0xff, 0xff, 0xff], &[0; 0x4000 - 4]].concat();
    assert!(
        connected().write_all(&record.repeat(1_024)).is_err(),
        "the broker does not read all of it"
    );

    let mut hello = Vec::new();
    let talkative = wire::Hello {
        min_protocol: 1,
        max_protocol: 1,
        client_name: "x".repeat(5_000),
        ..wire::Hello::default()
    };
    encode_frame(&mut hello, Opcode::Hello, None, &talkative);
    let mut stream = certificates.wrap_tls(connected());
    stream.write_all(&hello).expect("the broker reads");
    assert!(says(&rest(Box::new(stream)), "frame-too-large"));

    // Timeouts: clients that send nothing, stall in the handshake, or stall after it.
    let silent = connected();
    let mut hesitant = connected();
    hesitant.write_all(&HANDSHAKE).expect("the broker reads");
    let mut shaken = certificates.wrap_tls(connected());
    shaken.conn.complete_io(&mut shaken.sock).expect("a handshake");
    assert!(says(&rest(Box::new(silent)), "hello-timeout"));
    assert_eq!(rest(Box::new(hesitant)), b"");
    assert!(says(&rest(Box::new(shaken)), "hello-timeout"));

    // The connection limit: idle connections are closed to admit new ones.
    let resting: Vec<_> = [(); 2]
        .into_iter()
        .map(|()| {
            let mut stream = certificates.wrap_tls(connect(broker.http));
            stream.conn.complete_io(&mut stream.sock).expect("a handshake");
            stream
        })
        .collect();
    assert!(get(broker.http, &certificates, "/readyz").1.starts_with("HTTP/1.1 200 OK"));
    drop(resting);
}

#[test]
fn a_certificate_that_is_not_valid_yet_logs_a_warning_at_startup() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("a name");
    params.not_before = rcgen::date_time_ymd(2110, 1, 1);
    params.not_after = rcgen::date_time_ymd(2120, 1, 1);
    let certificate = params.self_signed(&key).expect("a certificate");
    let path = folder.path().join("later.pem");
    fs::write(&path, certificate.pem() + &key.serialize_pem()).expect("a written file");
    let mut command = std::process::Command::new(binary());
    command
        .args(["serve", "--port", "0", "--metrics-port", "0", "--data-dir"])
        .arg(folder.path().join("data"))
        .arg("--tls-cert")
        .arg(&path);
    let mut broker =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary starts");
    let mut ready = String::new();
    let stdout =
        TimeoutReader::new("the broker is ready", broker.stdout.take().expect("stdout is piped"));
    BufReader::new(stdout).read_line(&mut ready).expect("stdout is text");
    assert!(ready.contains("is ready"), "{ready}");

    broker.kill().expect("it runs");
    contains_all(
        &stderr(&broker.finish()),
        &["later.pem", "is not valid yet; it begins on 2110-01-01", "the clock of this machine"],
    );
}

#[test]
fn cert_reuses_its_ca_and_signs_only_valid_host_names() {
    let certificates = Certificates::new();
    let authority =
        || ["ca.pem", "ca.key"].map(|name| fs::read(certificates.path(name)).expect("a file"));
    let cert = |host: &str| {
        std::process::Command::new(binary())
            .args(["cert", "--host", host, "--out", &certificates.text("")])
            .finish()
    };
    let before = authority();
    for (host, said) in [
        ("ca", "reserved for the CA"),
        ("CA,broker", "reserved for the CA"),
        ("*.internal", "two or more parts"),
        ("*.10.0.0.1", "two or more parts"),
        ("broker.internal.", "write broker.internal"),
        ("broker%eth0", "is not a host"),
    ] {
        let refused = cert(host);
        assert_eq!(refused.status.code(), Some(2), "{host}");
        contains_all(&stderr(&refused), &[said]);
    }

    assert!(cert("broker.test,ca,*.brokers.test,fd00::1").status.success());
    assert_eq!(authority(), before);
    let broker = certificates.broker(&[]);
    for name in ["ca", "one.brokers.test"] {
        let listed = certificates.run(&broker, &["queue", "list", "--tls-server-name", name]);
        assert!(listed.status.success(), "{name}: {}", stderr(&listed));
    }
}
