//! Runs a shell command, and kills its process group if the command is cancelled.
//!
//! Killing `sh` alone would leave its children running, beside the next attempt. So a second shell,
//! the guard, waits on a pipe from `qwer-q`, and kills the group if that pipe closes before the
//! command has ended. The pipe closes when the command is cancelled, and when `qwer-q` is killed.

use std::io;
use std::process::{ExitStatus, Stdio};

use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Runs `command` with `input` on its stdin. Dropping the future cancels it.
pub(super) async fn run(command: &str, input: String) -> io::Result<ExitStatus> {
    let mut running = shell(command).kill_on_drop(true).spawn()?;
    let group = running.id().expect("the command has not been awaited");
    let mut guard =
        shell(&format!("read -r line || kill -s KILL -- -{group} 2>/dev/null")).spawn()?;
    let mut guard_input = guard.stdin.take().expect("stdin is piped");

    let mut stdin = running.stdin.take().expect("stdin is piped");
    // A command need not read its input, so only its exit code counts.
    tokio::spawn(async move { stdin.write_all(input.as_bytes()).await });
    let status = running.wait().await?;

    // What a finished command has left in the background may go on. The write fails only if the
    // guard was killed.
    let _ = guard_input.write_all(b"\n").await;
    Ok(status)
}

/// Returns a shell in a session of its own. A mere process group would keep the terminal, and a
/// password prompt would then stop or loop for ever instead of failing.
#[expect(unsafe_code, reason = "`Command::setsid` is not stable")]
fn shell(script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).stdin(Stdio::piped());
    // SAFETY: `setsid` is async-signal-safe, and the closure does not allocate.
    unsafe { shell.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
    shell
}
