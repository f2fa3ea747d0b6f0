//! Runs the tools that talk to registries, and waits when a registry limits its rate. It does not
//! know what is published.

use std::ffi::OsString;
use std::fmt;
use std::io::{self, Read, Write};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

/// crates.io accepts five new crates at once, and then one every ten minutes. So 19 new crates need
/// about 140 pauses.
const PAUSE: Duration = Duration::from_secs(60);
pub(super) const PAUSES_MAX: u32 = 240;

/// How cargo, twine, docker, npm and gh report the status 429.
const LIMITED: [&str; 4] = ["status 429", "429 Too Many Requests", "code E429", "HTTP 429"];

/// A registry has answered 429.
#[derive(Debug)]
struct Limited;

impl fmt::Display for Limited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the registry has answered 429 Too Many Requests")
    }
}

/// Runs tools.
pub(super) struct Uploader {
    /// Prints the commands without contacting any registry.
    pub(super) dry_run: bool,
    /// The wait after a 429.
    pub(super) pause: Duration,
    /// Further variables for each tool.
    pub(super) environment: Vec<(&'static str, OsString)>,
}

impl Uploader {
    pub(super) fn new(dry_run: bool) -> Uploader {
        Uploader { dry_run, pause: PAUSE, environment: Vec::new() }
    }

    /// Calls `publish` again after each 429, so it must skip anything already published.
    pub(super) fn retry_while_limited(&self, publish: impl Fn() -> Result<()>) -> Result<()> {
        for pause in 1..=PAUSES_MAX {
            match publish() {
                Err(error) if error.is::<Limited>() => {
                    println!("{error}; pause {pause} of at most {PAUSES_MAX}, for {:?}", self.pause)
                }
                done => return done,
            }
            std::thread::sleep(self.pause);
        }
        publish()
    }

    /// Runs a tool that uploads, and shows its output.
    pub(super) fn run(&self, command: &mut Command) -> Result<()> {
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        let line = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
        if self.dry_run {
            println!("would run: {line}");
            return Ok(());
        }

        println!("==> {line}");
        let (mut reader, writer) = io::pipe()?;
        // twine reports a 429 on stdout. npm reports it on stderr, and asks for a second factor
        // only if its stdout is a terminal.
        if command.get_program() != "npm" {
            command.stdout(writer.try_clone()?);
        }

        let mut child = command
            .envs(self.environment.clone())
            .stderr(writer)
            .spawn()
            .with_context(|| format!("starting `{line}`"))?;

        // `command` still holds the pipe's write end. Replace it, or the reader never sees EOF.
        command.stdout(io::stdout()).stderr(io::stderr());
        let mut output = Vec::new();
        let mut chunk = [0; 4096];
        while let length @ 1.. = reader.read(&mut chunk)? {
            io::stderr().write_all(&chunk[..length])?;
            output.extend_from_slice(&chunk[..length]);
        }

        let status = child.wait()?;
        let output = String::from_utf8_lossy(&output);
        if !status.success() && LIMITED.iter().any(|words| output.contains(words)) {
            bail!(Limited);
        }
        ensure!(status.success(), "`{line}` failed: {status}");
        Ok(())
    }

    /// Runs a read-only query. Returns its stdout, or `None` if it fails.
    pub(super) fn ask(&self, command: &mut Command) -> Option<String> {
        if self.dry_run {
            return None;
        }
        let answer = command
            .envs(self.environment.clone())
            .output()
            .ok()
            .filter(|answer| answer.status.success())?;
        Some(String::from_utf8_lossy(&answer.stdout).into_owned())
    }

    /// Returns the body at `url`, or an empty string for 404. Any other failure is an error,
    /// because it does not prove that the package is missing.
    pub(super) fn get(&self, url: &str) -> Result<String> {
        if self.dry_run {
            return Ok(String::new());
        }
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--location",
            "--max-time",
            "60",
            "--write-out",
            "\n%{http_code}",
            url,
        ]);
        let answer =
            self.ask(&mut curl).with_context(|| format!("curl gets no answer from {url}"))?;
        match answer.rsplit_once('\n').unwrap_or_default() {
            (body, "200") => Ok(body.to_owned()),
            (_, "404") => Ok(String::new()),
            (_, "429") => bail!(Limited),
            (_, status) => bail!("{url} has answered {status}"),
        }
    }
}
