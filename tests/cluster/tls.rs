//! TLS between nodes: authentication, error messages, and enabling it on a running cluster.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::process::Command;

use crate::checker::Load;
use crate::support::broker::binary;
use crate::support::certificates::Certificates;
use crate::support::child::Finish;
use crate::support::http::ask;
use crate::support::nodes::Nodes;
use crate::support::patience::{TimeoutReader, connect};

/// Prepares `count` nodes with these flags, and forms a cluster of the first `members`.
fn cluster(count: u64, members: u64, flags: &[String]) -> Nodes {
    let mut nodes = Nodes::new(count, members);
    nodes.set(flags);
    nodes.form();
    nodes
}

#[test]
fn a_tls_cluster_survives_a_failover_and_adds_a_node() {
    let certificates = Certificates::new();
    let mut nodes = cluster(4, 3, &certificates.cluster_only_flags());
    let load = Load::begin(nodes.clients());
    load.wait_for_acks(100);
    let lost = nodes.leader();
    nodes.kill(lost);
    load.nodes(nodes.clients());
    load.wait_for_acks(50);
    let leader = nodes.leader();
    nodes.start(4);
    nodes.succeed(leader, &["cluster", "add", &format!("4={}", nodes.link(leader, 4).address)]);
    nodes.start(lost);
    nodes.until_members_are(&[1, 2, 3, 4]);
    load.nodes(nodes.clients());
    load.wait_for_acks(50);
    load.check();
}

#[test]
fn a_running_cluster_changes_to_tls_by_two_rolling_restarts() {
    let certificates = Certificates::new();
    let mut nodes = cluster(3, 3, &[]);
    let load = Load::begin(nodes.clients());
    let required = certificates.cluster_only_flags();
    let optional = [required.clone(), vec!["--tls".to_owned(), "optional".to_owned()]].concat();
    for flags in [optional, required] {
        nodes.set(&flags);
        let leader = nodes.leader();
        for id in nodes.followers(leader).into_iter().chain([leader]) {
            load.wait_for_acks(20);
            nodes.stop(id);
            nodes.start(id);
            load.nodes(nodes.clients());
            nodes.until_members_are(&[1, 2, 3]);
        }
    }

    load.wait_for_acks(50);
    load.check();
    for id in 1..=3 {
        assert_eq!(
            first_answer(nodes.raft(id), &plain_hello())[4],
            REFUSED,
            "node {id} takes no plain connection any more"
        );
    }
}

#[test]
fn an_untrusted_node_certificate_is_refused_and_logged_on_both_sides() {
    let certificates = Certificates::new();
    let others = Certificates::new();
    let mut nodes = cluster(3, 1, &certificates.cluster_only_flags());
    let both_say = |nodes: &Nodes, id: u64, own: &str, of_the_first: &str| {
        nodes.until("both logs say why the node stays out", |nodes| {
            nodes.log(id).contains(own) && nodes.log(1).contains(of_the_first)
        });
        assert_eq!(nodes.voters(1), [1]);
    };

    // Node 2 uses and trusts only another CA.
    nodes.set(&others.cluster_only_flags());
    nodes.start(2);
    let added = nodes.run(1, &["cluster", "add", &format!("2={}", nodes.link(1, 2).address)]);
    assert!(!added.status.success(), "{added:?}");

    both_say(
        &nodes,
        2,
        "the peer rejected our certificate",
        "is signed by QWER-Q private authority, which is not trusted here",
    );

    // Node 3 trusts both CAs, but node 1 does not trust its certificate.
    let authorities = [certificates.path("ca.pem"), others.path("ca.pem")]
        .map(|path| std::fs::read(path).expect("an authority"));
    std::fs::write(others.path("all.pem"), authorities.concat()).expect("a written file");
    let mut flags = others.cluster_only_flags();
    *flags.last_mut().expect("its authority") = others.text("all.pem");
    nodes.set(&flags);
    nodes.start_with(3, &["--cluster-bootstrap"]);
    let why = "the certificate that the connecting side shows (broker.test) is signed by QWER-Q \
        private authority, which is not trusted here";
    both_say(&nodes, 3, why, why);
}

#[test]
fn plaintext_connections_to_the_cluster_port_are_refused_with_a_reason() {
    let certificates = Certificates::new();
    let mut nodes = cluster(2, 1, &certificates.cluster_only_flags());
    nodes.set(&[]);
    nodes.start_with(2, &["--cluster-bootstrap"]);
    let why = "this node accepts only TLS";
    nodes.until("both logs say why the node stays out", |nodes| {
        nodes.log(2).contains(why) && nodes.log(1).contains(why)
    });

    let page = ask(nodes.raft(1), "GET", "/", &[], b"");
    assert_eq!(page.status, 400);
    assert!(page.text().contains("for the nodes of a cluster"), "{page:?}");
    let listed = nodes.run(1, &["queue", "list", "--broker", &nodes.raft(1).to_string()]);
    assert!(
        String::from_utf8_lossy(&listed.stderr).contains("for the nodes of a cluster"),
        "{listed:?}"
    );
}

#[test]
fn a_node_whose_certificate_the_others_would_refuse_does_not_start() {
    let certificates = Certificates::new();
    let others = Certificates::new();
    let mut nodes = Nodes::new(1, 1);
    let of_others =
        [certificates.flags(), vec!["--tls-cluster-ca".to_owned(), others.text("ca.pem")]].concat();
    for flags in [certificates.flags(), of_others] {
        nodes.set(&flags);
        nodes.refuses_to_start(1, "other nodes would refuse it");
        assert!(nodes.log(1).contains("--tls-cluster-ca"), "{}", nodes.log(1));
    }
}

#[test]
fn commands_reach_a_cluster_whose_ports_all_speak_tls() {
    let certificates = Certificates::new();
    let mut nodes = Nodes::new(2, 1);
    nodes.set(&certificates.flags_with_cluster_ca());
    nodes.start_with(1, &["--cluster-bootstrap"]);
    nodes.start(2);
    let run = |args: &[&str]| {
        let mut command = Command::new(binary());
        command
            .args(args)
            .env("QWERQ_BROKER", format!("qwerqs://{}", nodes.client(1)))
            .env("QWERQ_TLS_CA", certificates.path("ca.pem"));
        let output = command.finish();
        (
            output.status.success(),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        )
    };
    nodes.until("the first node leads", |_| run(&["cluster", "status"]).1.contains("node 1 leads"));
    let (added, said) = run(&["cluster", "add", &format!("2={}", nodes.link(1, 2).address)]);
    assert!(added, "{said}");
    let (_, status) = run(&["cluster", "status"]);
    assert_eq!(status.lines().filter(|line| line.contains("yes")).count(), 2, "{status}");
}

#[test]
fn the_dashboard_of_a_node_links_to_the_leader_by_https() {
    let mut nodes = Nodes::protected(2, 2);
    nodes.form();
    let follower = nodes.followers(nodes.leader())[0];
    for path in ["/cluster", "/"] {
        let page = || nodes.protection().get(nodes.http(follower), path).1;
        nodes.until("the follower links to the leader", |_| page().contains("href=\"https://127."));
        assert!(!page().contains("href=\"http://"), "{}", page());
    }
}

#[test]
fn no_port_speaks_a_protocol_below_tls_1_2_or_uses_a_weak_cipher() {
    let certificates = Certificates::new();
    let mut nodes = Nodes::new(1, 1);
    nodes.set(&certificates.flags_with_cluster_ca());
    nodes.start_with(1, &["--cluster-bootstrap"]);
    // ECDHE with AES-GCM; then RSA without forward secrecy, 3DES, RC4, and CBC with SHA-1.
    let strong: &[u16] = &[0xc02b, 0xc02c];
    let weak: &[u16] = &[0x009c, 0x000a, 0x0005, 0xc009, 0xc00a, 0x002f];
    let every: Vec<u16> = [strong, weak].concat();
    for port in [nodes.client(1), nodes.http(1), nodes.raft(1)] {
        assert_eq!(
            first_answer(port, &client_hello(0x0303, strong))[0],
            HANDSHAKE,
            "{port} speaks TLS 1.2"
        );
        for version in [0x0300, 0x0301, 0x0302] {
            assert_ne!(
                first_answer(port, &client_hello(version, &every))[0],
                HANDSHAKE,
                "{port} refuses {version:#06x}"
            );
        }
        assert_eq!(
            first_answer(port, &client_hello(0x0303, weak))[0],
            ALERT,
            "{port} refuses weak ciphers"
        );
    }
}

/// TLS record types. The server's hello is a handshake record.
const ALERT: u8 = 0x15;
const HANDSHAKE: u8 = 0x16;

/// The type of the frame with which a node refuses a peer.
const REFUSED: u8 = 3;

/// Builds the plaintext HELLO frame of a node.
fn plain_hello() -> Vec<u8> {
    let hello = br#"{"version":1,"from":9,"to":1,"cluster":null,"token":"","probe":true}"#;
    [&u32::try_from(hello.len()).expect("short").to_le_bytes()[..], &[1], hello].concat()
}

/// Sends `said` to a port, and returns the first five bytes of the response, padded with zeros if
/// it closes earlier.
fn first_answer(port: SocketAddr, said: &[u8]) -> [u8; 5] {
    let mut stream = connect(port);
    stream.write_all(said).expect("the port listens");
    let mut first = [0; 5];
    let mut read = 0;
    let mut stream = TimeoutReader::new("the port answers", stream);
    while read < first.len() {
        match stream.read(&mut first[read..]) {
            Ok(more @ 1..) => read += more,
            // A port that closes with unread input resets the connection.
            Ok(0) | Err(_) => break,
        }
    }
    first
}

/// Builds a TLS ClientHello with this maximum version and these ciphers.
fn client_hello(version: u16, ciphers: &[u16]) -> Vec<u8> {
    let within = |bytes: &[u8]| {
        [&u16::try_from(bytes.len()).expect("short").to_be_bytes()[..], bytes].concat()
    };
    let ciphers: Vec<u8> = ciphers.iter().flat_map(|cipher| cipher.to_be_bytes()).collect();
    let extension = |kind: u16, list: &[u8]| [&kind.to_be_bytes()[..], &within(list)].concat();
    let extensions = [
        // The groups P-256 and P-384, uncompressed points, and signatures by ECDSA and RSA with
        // SHA-256.
        extension(10, &within(&[0, 23, 0, 24])),
        extension(11, &[1, 0]),
        extension(13, &within(&[4, 3, 4, 1, 8, 4])),
        // The extended master secret extension. Without it, TLS 1.2 is open to a known attack.
        extension(23, &[]),
    ];
    let random = [7; 32];
    let body = [
        &version.to_be_bytes()[..],
        &random,
        &[0],
        &within(&ciphers),
        &[1, 0],
        &within(&extensions.concat()),
    ]
    .concat();
    let message = [&[1, 0][..], &within(&body)].concat();
    [&[HANDSHAKE, 3, 1][..], &within(&message)].concat()
}
