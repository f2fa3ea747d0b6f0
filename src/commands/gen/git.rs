//! Runs the `git` executable, which supports every kind of checkout.

use std::path::Path;
use std::process::{Command, Stdio};

/// Runs git in `folder`. Returns its output without the final newline, or its error message.
pub(crate) fn git(folder: &Path, args: &[&str]) -> Result<String, String> {
    let output = run(folder, args, Stdio::null())?;
    Ok(String::from_utf8_lossy(&output).trim_end_matches(['\r', '\n']).to_owned())
}

/// Like [`git`], but with an input, and returns the raw output.
pub(crate) fn run(folder: &Path, args: &[&str], stdin: Stdio) -> Result<Vec<u8>, String> {
    let mut command = Command::new("git");
    // In a git hook, these variables are relative to the hook's working directory.
    command
        .args(args)
        .current_dir(folder)
        .env_remove("GIT_DIR")
        .env_remove("GIT_WORK_TREE")
        .stdin(stdin);
    let output = command.output().map_err(|error| format!("cannot run git: {error}"))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
}
