//! Runs a shell command that cannot outlive its message's lease.
//!
//! Killing `sh` would leave its children running, beside the next attempt. So the command joins the
//! process group of a second shell, which kills that group when its pipe from this process closes.
//! That also works if this process is killed.

use std::io;
use std::process::{ExitStatus, Stdio};

use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Kills its process group, unless it reads a line.
const GUARD: &str = "read -r line || kill -s KILL 0";

/// Outside the terminal's foreground group, a prompt would stop the command for ever. With these
/// signals ignored, reading from the terminal fails instead.
const NEVER_STOP: &str = "trap '' TTIN TTOU";

/// Runs `command` with `input` on its stdin. Dropping the future kills all of its processes.
pub(super) async fn run(command: &str, input: String) -> io::Result<ExitStatus> {
    let mut guard = shell(GUARD).process_group(0).spawn()?;
    let group = guard.id().expect("the guard has not been awaited").cast_signed();
    let mut guard_input = guard.stdin.take().expect("stdin is piped");

    let mut running = shell(command).process_group(group).spawn()?;
    let mut stdin = running.stdin.take().expect("stdin is piped");
    // A command need not read its input, so only its exit code counts.
    tokio::spawn(async move { stdin.write_all(input.as_bytes()).await });
    let status = running.wait().await?;

    // What a finished command has left in the background may go on. The write fails only if the
    // command has killed its own group.
    let _ = guard_input.write_all(b"\n").await;
    Ok(status)
}

fn shell(script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{NEVER_STOP}; {script}")]).stdin(Stdio::piped());
    shell
}
