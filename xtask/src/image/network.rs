//! The network between a container and its clients.
//!
//! Clients run in a network namespace of their own, which a veth pair joins to the container's. As
//! with a published port, they cannot reach a listener on the container's loopback interface. This
//! machine's own network is not changed.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Result, ensure};

use super::tool;

/// The container's address.
pub(super) const CONTAINER_IP: &str = "10.0.0.2";

/// Joins the new namespace to that of process `$1`, which gets the address `$2`. It then keeps the
/// namespace alive until stdin closes.
const SETUP: &str = r#"
ip link add outside type veth peer name eth0 netns "$1"
ip address add 10.0.0.1/24 dev outside
ip link set outside up
nsenter --target "$1" --net ip address add "$2/24" dev eth0
nsenter --target "$1" --net ip link set eth0 up
echo ready
exec cat
"#;

/// The clients' network namespace. It is removed when dropped.
pub(super) struct Network {
    holder: Child,
}

impl Network {
    /// Connects a new namespace to the container whose main process is `pid`.
    pub(super) fn connect(pid: &str) -> Result<Network> {
        let mut holder = Command::new("unshare")
            .args(["--net", "sh", "-euc", SETUP, "setup", pid, CONTAINER_IP])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let stdout = holder.stdout.take().expect("stdout is piped");
        let network = Network { holder };

        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line)?;
        ensure!(line == "ready\n", "cannot connect a network namespace to the container");
        Ok(network)
    }

    /// Prepares a program of this machine, with `QWERQ_BROKER` set to the container.
    pub(super) fn client(&self, program: &Path, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(tool("nsenter")?);
        command
            .args(["--target", &self.holder.id().to_string(), "--net"])
            .arg(program)
            .args(arguments)
            .env_clear()
            .env("QWERQ_BROKER", format!("{CONTAINER_IP}:9876"))
            .stdin(Stdio::null());
        Ok(command)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Waiting closes the holder's stdin, which ends it.
        let _ = self.holder.wait();
    }
}
