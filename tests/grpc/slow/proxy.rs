//! HAProxy, which sends each request of an HTTP/2 connection to the next node.

use std::fmt::Write as _;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::process::{Child, Command};

use crate::support::project::Project;
use crate::support::tool::are_installed;

/// The proxy inherits its listening socket as its standard input, so no port has to be guessed.
const CONFIG: &str = "\
global
  maxconn 100
defaults
  mode http
  timeout connect 1m
  timeout client 5m
  timeout server 5m
listen grpc
  bind fd@0 proto h2
  balance roundrobin
";

/// A running proxy, which is killed on drop.
pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    child: Child,
    _folder: Project,
}

impl Proxy {
    /// Returns `None`, and reports the test as skipped, if HAProxy is not installed.
    pub(super) fn start(nodes: impl Iterator<Item = SocketAddr>) -> Option<Proxy> {
        if !are_installed(&["haproxy"]) {
            return None;
        }
        let mut config = CONFIG.to_owned();
        for (number, node) in nodes.enumerate() {
            writeln!(config, "  server node{number} {node} proto h2").expect("memory");
        }
        let folder = Project::empty();
        folder.write("haproxy.cfg", &config);

        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let mut haproxy = Command::new("haproxy");
        haproxy.args(["-db", "-f"]).arg(folder.path("haproxy.cfg")).stdin(OwnedFd::from(listener));
        Some(Proxy { address, child: haproxy.spawn().expect("it starts"), _folder: folder })
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
