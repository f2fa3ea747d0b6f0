//! The units in `examples/deploy/systemd`, and the broker's notifications. A socket stands in for
//! systemd, which no test starts.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::stderr;
use crate::support::examples::folder;
use crate::support::patience::Wait;
use crate::support::tool;

#[track_caller]
fn notice(socket: &UnixDatagram) -> String {
    assert!(Wait::default().until_readable(socket), "the broker sends no notice");
    let mut bytes = [0; 256];
    let length = socket.recv(&mut bytes).expect("a datagram has come");
    String::from_utf8_lossy(&bytes[..length]).into_owned()
}

fn assert_ready_and_stopping(socket: &UnixDatagram, name: &str) {
    let mut broker = Broker::start_with(&[], &[("NOTIFY_SOCKET", name)]);
    assert_eq!(notice(socket), "READY=1");
    assert_eq!(broker.get("/readyz").0, 200);
    assert!(broker.terminate().success());
    assert_eq!(notice(socket), "STOPPING=1");
}

/// A socket in a temporary folder, and its path.
fn socket() -> (tempfile::TempDir, UnixDatagram, String) {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("notify").display().to_string();
    (folder, UnixDatagram::bind(&path).expect("the folder is ours"), path)
}

#[test]
fn systemd_accepts_the_unit_and_finds_it_hardened() {
    if !tool::are_installed(&["systemd-analyze"]) {
        return;
    }
    let unit = fs::read_to_string(folder("deploy/systemd").join("qwer-q.service"))
        .expect("the unit is there");
    for line in ["Type=notify", "TimeoutStartSec=infinity", "ExecStart=/usr/local/bin/qwer-q serve"]
    {
        assert!(unit.lines().any(|other| other == line), "the unit has no {line}");
    }
    analyze("qwer-q.service");
    analyze("qwer-q-relay.service");
}

fn analyze(name: &str) {
    let unit = fs::read_to_string(folder("deploy/systemd").join(name)).expect("the unit is there");
    let copy = tempfile::tempdir().expect("a temporary directory");
    let file = copy.path().join(name);
    fs::write(&file, unit.replace("/usr/local/bin/qwer-q", binary())).expect("the folder is ours");
    // The threshold is an exposure of 2.0 of 10.
    for arguments in [
        ["verify", "--man=no", "--recursive-errors=no"],
        ["security", "--offline=true", "--threshold=20"],
    ] {
        let checked = Command::new("systemd-analyze").args(arguments).arg(&file).finish();
        // Some versions only warn of an unknown key.
        assert!(checked.status.success() && !stderr(&checked).contains(name), "{checked:?}");
    }
}

#[test]
fn the_data_directory_of_a_settings_file_wins_over_that_of_the_unit() {
    let unit = fs::read_to_string(folder("deploy/systemd").join("qwer-q.service"))
        .expect("the unit is there");
    let variable = unit
        .lines()
        .find_map(|line| line.strip_prefix("Environment=")?.strip_suffix("=/var/lib/qwerq"))
        .expect("it names one");
    let home = tempfile::tempdir().expect("a temporary directory");
    let file = home.path().join("settings.toml");

    // A directory cannot be created below a file, so the broker exits with an error that names its
    // choice.
    for (settings, chosen) in [
        (String::new(), "of-unit"),
        (format!("data_dir = \"{}/of-file\"", file.display()), "of-file"),
    ] {
        fs::write(&file, settings).expect("the folder is ours");
        let mut serve = Command::new(binary());
        serve
            .args(["serve", "--port", "0", "--metrics-port", "0", "--config"])
            .arg(&file)
            .env(variable, file.join("of-unit"));
        let said = stderr(&serve.finish());
        assert!(said.contains(chosen), "{said}");
    }
}

#[test]
fn the_broker_notifies_systemd_of_readiness_and_shutdown() {
    let (_folder, socket, path) = socket();
    assert_ready_and_stopping(&socket, &path);
}

#[test]
#[cfg(target_os = "linux")]
fn the_socket_may_have_an_abstract_name() {
    use std::os::linux::net::SocketAddrExt;
    let name = format!("qwerq-test-{}", std::process::id());
    let address = std::os::unix::net::SocketAddr::from_abstract_name(&name).expect("a short name");
    assert_ready_and_stopping(
        &UnixDatagram::bind_addr(&address).expect("the name is ours"),
        &format!("@{name}"),
    );
}

#[test]
fn a_failed_startup_sends_no_ready_notification() {
    let (_folder, socket, path) = socket();
    let first = Broker::start(&[]);
    let mut second = Command::new(binary());
    second
        .args(["serve", "--port", "0", "--metrics-port", "0", "--data-dir"])
        .arg(first.data())
        .env("NOTIFY_SOCKET", path);
    assert_eq!(second.finish().status.code(), Some(1));
    socket.set_nonblocking(true).expect("a socket");
    assert!(socket.recv(&mut [0; 256]).is_err());
}

#[test]
fn a_node_that_waits_for_its_peers_notifies_systemd_of_readiness() {
    let (_folder, socket, path) = socket();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let peers = format!("2={}", silent.local_addr().expect("bound"));
    let flags = [
        "--cluster-node-id",
        "1",
        "--cluster-bind",
        "127.0.0.1:0",
        "--cluster-bootstrap",
        "--cluster-peers",
        &peers,
    ];
    let node = Broker::start_with(&flags, &[("NOTIFY_SOCKET", &path)]);
    assert_eq!((notice(&socket).as_str(), node.get("/readyz").0), ("READY=1", 503));
}

#[test]
fn an_unusable_notify_socket_does_not_stop_the_broker() {
    let (_folder, socket, path) = socket();
    drop(socket);
    for name in [path.clone(), path + &"x".repeat(200), String::new()] {
        let mut broker = Broker::start_with(&[], &[("NOTIFY_SOCKET", &name)]);
        assert_eq!(broker.get("/readyz").0, 200);
        assert!(broker.terminate().success());
    }
}
