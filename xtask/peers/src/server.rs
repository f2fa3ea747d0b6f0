//! Other processes: a server that lives as long as its value, and commands that run to their end.

use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use crate::brokers::Broker;
use crate::machine::{Cores, pin};

pub const START_TIMEOUT: Duration = Duration::from_secs(120);

/// A broker on a temporary folder. Dropping it kills its processes and removes the folder.
pub struct Server {
    pub port: u16,
    child: Child,
    folder: TempDir,
}

impl Server {
    /// Starts `program` on the server's core, waits until it is ready, and leaves this thread on
    /// the client's core.
    pub async fn start<B: Broker>(program: &Path, parent: &Path, cores: Cores) -> Result<Server> {
        let ports = free_ports()?;
        pin(cores.server)?;
        let mut server =
            Server::spawn(parent, ports[0], |folder| B::server(program, folder, ports))?;
        pin(cores.client)?;
        let started = Instant::now();
        while !server.output().contains(B::READY) {
            ensure!(server.child.try_wait()?.is_none(), "the server ended:\n{}", server.output());
            ensure!(
                started.elapsed() < START_TIMEOUT,
                "the server did not get ready:\n{}",
                server.output()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(server)
    }

    /// Starts the command for a new folder in `parent`, on the cores of this thread.
    pub fn spawn(
        parent: &Path,
        port: u16,
        command: impl FnOnce(&Path) -> Result<Command>,
    ) -> Result<Server> {
        let folder = tempfile::Builder::new().prefix("data-").tempdir_in(parent)?;
        let log = File::create(folder.path().join("output"))?;
        let mut command = command(folder.path())?;
        command.process_group(0).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().display()))?;
        Ok(Server { port, child, folder })
    }

    /// Returns what the server has printed.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.folder.path().join("output")).unwrap_or_default())
            .into_owned()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail only if the processes have ended already.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
    }
}

/// `program` in `folder`, without the settings of the user's shell and home.
pub fn isolated(program: impl AsRef<Path>, folder: &Path) -> Command {
    let mut command = Command::new(program.as_ref());
    command.env_clear().env("HOME", folder).current_dir(folder);
    command
}

/// Returns different ports that are free at this moment.
pub fn free_ports<const N: usize>() -> Result<[u16; N]> {
    let mut listeners = Vec::new();
    let mut ports = [0; N];
    for port in &mut ports {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        *port = listener.local_addr()?.port();
        listeners.push(listener);
    }
    Ok(ports)
}

/// Runs `command`, shows its stderr, and returns its stdout.
pub async fn output(command: &mut tokio::process::Command) -> Result<String> {
    let program = command.as_std().get_program().display().to_string();
    let child = command.kill_on_drop(true).stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let ended = child
        .with_context(|| format!("cannot run `{program}`: is it installed?"))?
        .wait_with_output()
        .await?;
    let text = String::from_utf8_lossy(&ended.stdout).into_owned();
    ensure!(ended.status.success(), "`{program}` failed ({}) {text}", ended.status);
    Ok(text)
}
