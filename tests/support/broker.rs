//! A broker process of this build, with free ports and its own data directory.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Output, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use rustix::process::Signal;

use super::child::Finish;
use super::http::ask;
use super::patience::{TimeoutReader, Wait, is_readable, timed_out};
use super::protection::{ADMIN, Protection};
use super::signal;

/// Returns the binary under test: this build's, or the path in `QWERQ_TEST_BINARY`. Load and memory
/// tests use that variable to run a release build.
pub fn binary() -> &'static str {
    static BINARY: LazyLock<String> = LazyLock::new(|| {
        let named =
            std::env::var("QWERQ_TEST_BINARY").or_else(|_| std::env::var("CARGO_BIN_EXE_qwer-q"));
        named.unwrap_or_else(|_| super::report::profile_dir().join("qwer-q").display().to_string())
    });
    &BINARY
}

/// Returns a runner that starts `binary` with extra `flags` instead of this build's binary.
pub fn other_binary(binary: &str, flags: &str) -> Vec<String> {
    ["sh", "-c", &format!("shift; exec '{binary}' \"$@\" {flags}"), "sh"].map(str::to_owned).into()
}

/// A running broker; killed when dropped.
pub struct Broker {
    child: Child,
    /// The wrapper command that runs the binary. Empty if the binary runs directly.
    runner: Vec<String>,
    args: Vec<String>,
    environment: Vec<(String, String)>,
    /// TLS and tokens, or `None` for an open broker.
    protection: Option<Protection>,
    data: PathBuf,
    /// Deleted on drop. `None` if the test owns the directory.
    _directory: Option<tempfile::TempDir>,
    /// The address of the protocol port.
    pub address: SocketAddr,
    /// The address of the HTTP port.
    pub http: SocketAddr,
    /// The address of the SQS port, if it is enabled.
    pub sqs: Option<SocketAddr>,
    /// The address of the gRPC port, if it is enabled.
    pub grpc: Option<SocketAddr>,
}

/// A ready process with its protocol, HTTP, SQS and gRPC addresses.
type Ready = (Child, SocketAddr, SocketAddr, [Option<SocketAddr>; 2]);

impl Broker {
    /// Starts a broker on an empty directory with extra `serve` flags, and waits until it is ready.
    pub fn start(args: &[&str]) -> Broker {
        Broker::start_with(args, &[])
    }

    /// Like [`Broker::start`], with environment variables.
    pub fn start_with(args: &[&str], environment: &[(&str, &str)]) -> Broker {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let data = directory.path().join("data");
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        let environment: Vec<_> = environment
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let (child, address, http, [sqs, grpc]) = spawn(&[], &data, &args, &environment);
        Broker {
            child,
            runner: Vec::new(),
            args,
            environment,
            protection: None,
            data,
            _directory: Some(directory),
            address,
            http,
            sqs,
            grpc,
        }
    }

    /// Starts a broker that requires TLS and a token. Client commands use the admin token.
    pub fn protected(args: &[&str]) -> Broker {
        let protection = Protection::new();
        let flags = protection.flags();
        let args: Vec<&str> =
            flags.iter().map(String::as_str).chain(args.iter().copied()).collect();
        let mut broker = Broker::start(&args);
        broker.protection = Some(protection);
        broker
    }

    /// Starts a broker on the test's own data directory. `runner` is a wrapper that execs the
    /// binary, such as `nsenter`, and may be empty.
    pub fn start_via(runner: Vec<String>, data: PathBuf) -> Broker {
        let (child, address, http, [sqs, grpc]) = spawn(&runner, &data, &[], &[]);
        Broker {
            child,
            runner,
            args: Vec::new(),
            environment: Vec::new(),
            protection: None,
            data,
            _directory: None,
            address,
            http,
            sqs,
            grpc,
        }
    }

    /// Like [`Broker::start_via`], but returns the exit status if the broker refuses to start.
    pub fn try_start_via(runner: Vec<String>, data: PathBuf) -> Result<Broker, ExitStatus> {
        let (child, address, http, [sqs, grpc]) = try_spawn(&runner, &data, &[], &[])?;
        Ok(Broker {
            child,
            runner,
            args: Vec::new(),
            environment: Vec::new(),
            protection: None,
            data,
            _directory: None,
            address,
            http,
            sqs,
            grpc,
        })
    }

    /// Starts `qwer-q demo` on free ports, and waits until it has seeded its history. Its temporary
    /// folder is in [`Broker::data`].
    pub fn demo(environment: &[(&str, &str)]) -> Broker {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let data = directory.path().to_owned();
        let mut command = Command::new(binary());
        command
            .args(["demo", "--port", "0", "--metrics-port", "0"])
            .env("TMPDIR", &data)
            .envs(environment.iter().copied());
        let mut child =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("the binary starts");
        let stdout = child.stdout.take().expect("stdout is piped");

        // Stdout stays silent while the demo seeds its history, so disk writes count as progress.
        let mut wait = Wait::default();
        while !is_readable(&stdout, Duration::ZERO) {
            if !wait.keep_waiting(written_bytes(&child)) {
                timed_out("the demo has reached the present");
            }
        }
        let ready = until_ready(child, stdout).expect("the demo starts");
        Broker::of_other_command(ready, data, Some(directory))
    }

    /// Starts `qwer-q dev` on free ports in `folder`. Its stderr goes to `dev.log` there.
    pub fn dev(folder: &Path, environment: &[(&str, &str)]) -> Broker {
        let log = std::fs::File::create(folder.join("dev.log")).expect("the folder is writable");
        let mut child = Command::new(binary())
            .args(["dev", "--port", "0", "--metrics-port", "0"])
            .current_dir(folder)
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .expect("the binary starts");
        let stdout = child.stdout.take().expect("stdout is piped");
        let ready = until_ready(child, stdout).expect("`dev` starts");
        Broker::of_other_command(ready, folder.join(".qwerq/dev"), None)
    }

    /// Wraps a broker that was not started by `serve`.
    fn of_other_command(
        ready: Ready,
        data: PathBuf,
        directory: Option<tempfile::TempDir>,
    ) -> Broker {
        let (child, address, http, [sqs, grpc]) = ready;
        let (runner, args, environment) = Default::default();
        Broker {
            child,
            runner,
            args,
            environment,
            protection: None,
            data,
            _directory: directory,
            address,
            http,
            sqs,
            grpc,
        }
    }

    /// Returns the address in the form that `--broker` accepts.
    pub fn broker(&self) -> String {
        let scheme = if self.protection.is_some() { "qwerqs://" } else { "" };
        format!("{scheme}{}", self.address)
    }

    /// The data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the CPU time that the process has used, in clock ticks.
    pub fn cpu(&self) -> u64 {
        let stat =
            std::fs::read_to_string(format!("/proc/{}/stat", self.pid())).expect("the broker runs");
        let fields = stat.rsplit_once(") ").expect("a name in brackets").1.split(' ');
        // User time plus system time.
        fields.skip(11).take(2).map(|ticks| ticks.parse::<u64>().expect("a number")).sum()
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) {
        self.child.kill().expect("the broker runs");
        self.child.wait().expect("the broker was ours");
    }

    /// Sends SIGTERM and returns the exit status.
    #[track_caller]
    pub fn terminate(&mut self) -> ExitStatus {
        self.send_sigterm();
        self.wait_for_exit()
    }

    /// Sends SIGTERM without waiting for the exit.
    pub fn send_sigterm(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends a signal to the broker.
    pub fn signal(&self, signal: Signal) {
        signal::signal(&self.child, signal);
    }

    /// Waits for the broker to exit, and returns its status.
    #[track_caller]
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        self.child.finish().status
    }

    /// Restarts the broker on the same directory, with new ports.
    pub fn restart(&mut self) {
        let (child, address, http, [sqs, grpc]) =
            spawn(&self.runner, &self.data, &self.args, &self.environment);
        self.child = child;
        self.address = address;
        self.http = http;
        self.sqs = sqs;
        self.grpc = grpc;
    }

    /// Restarts the broker on the same directory without waiting until it is ready. Returns its
    /// stdout.
    pub fn launch(&mut self) -> TimeoutReader<ChildStdout> {
        let (child, stdout) = launch(&self.runner, &self.data, &self.args, &self.environment);
        self.child = child;
        TimeoutReader::new("the broker says something", stdout)
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("the broker was ours").is_none()
    }

    /// Runs a `qwer-q` command against this broker.
    #[track_caller]
    pub fn run(&self, args: &[&str]) -> Output {
        self.command(args).finish()
    }

    /// Builds a `qwer-q` command for this broker.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(binary());
        self.configure_client(command.args(args));
        command
    }

    /// Sets the environment variables that a client needs to connect: address, token and CA.
    pub fn configure_client(&self, client: &mut Command) {
        client.env("QWERQ_BROKER", self.broker()).env_remove("QWERQ_AUTH_TOKEN");
        let scheme = if self.protection.is_some() { "qwerqs://" } else { "" };
        client.envs(self.grpc.map(|address| ("QWERQ_GRPC", format!("{scheme}{address}"))));
        if let Some(protection) = &self.protection {
            protection.configure_client(client);
        }
    }

    /// Builds the command of a service whose token has only these permissions, such as `--publish
    /// orders`. On an open broker, the service gets no token.
    #[track_caller]
    pub fn service(&self, program: impl AsRef<OsStr>, rights: &[&str]) -> Command {
        let mut service = Command::new(program);
        self.configure_client(&mut service);
        if let Some(protection) = &self.protection {
            service.env("QWERQ_AUTH_TOKEN", self.token(protection, rights));
        }
        service
    }

    /// Makes later commands use a token with only these permissions. Does nothing on an open
    /// broker.
    #[track_caller]
    pub fn limit(&self, rights: &[&str]) {
        if let Some(protection) = &self.protection {
            protection.use_token(self.token(protection, rights));
        }
    }

    #[track_caller]
    fn token(&self, protection: &Protection, rights: &[&str]) -> String {
        let name = protection.next_name();
        let create = [&["token", "create", &name], rights].concat();
        let made = self.command(&create).env("QWERQ_AUTH_TOKEN", ADMIN).finish();
        assert!(made.status.success(), "{made:?}");
        String::from_utf8(made.stdout).expect("a secret is text").trim().to_owned()
    }

    /// Sends a GET request to the HTTP port. Returns the status and the body.
    pub fn get(&self, path: &str) -> (u16, String) {
        if let Some(protection) = &self.protection {
            return protection.get(self.http, path);
        }
        let answer = ask(self.http, "GET", path, &[], b"");
        (answer.status, answer.text().to_owned())
    }

    /// Returns the value of a sample in /metrics. `name` includes the labels.
    pub fn metric(&self, name: &str) -> f64 {
        let (_, body) = self.get("/metrics");
        let line = body.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("{name} is in {body}")).parse().expect("a number")
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn launch(
    runner: &[String],
    data: &Path,
    args: &[String],
    environment: &[(String, String)],
) -> (Child, ChildStdout) {
    let words: Vec<&str> = runner.iter().map(String::as_str).chain([binary(), "serve"]).collect();
    let mut child = Command::new(words[0])
        .args(&words[1..])
        .args(["--port", "0", "--metrics-port", "0", "--data-dir"])
        .arg(data)
        .args(args)
        .env_remove("QWERQ_AUTH_TOKEN")
        .envs(environment.iter().cloned())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    let stdout = child.stdout.take().expect("stdout is piped");
    (child, stdout)
}

fn spawn(
    runner: &[String],
    data: &Path,
    args: &[String],
    environment: &[(String, String)],
) -> Ready {
    try_spawn(runner, data, args, environment).unwrap_or_else(|status| {
        panic!("the broker says that it is ready, and does not end: {status}")
    })
}

/// Starts the broker, and waits until it is ready or has exited.
fn try_spawn(
    runner: &[String],
    data: &Path,
    args: &[String],
    environment: &[(String, String)],
) -> Result<Ready, ExitStatus> {
    let (child, stdout) = launch(runner, data, args, environment);
    until_ready(child, stdout)
}

/// Returns the bytes that a process has written to disk, or 0 if the system does not report them.
fn written_bytes(child: &Child) -> u64 {
    let counts = std::fs::read_to_string(format!("/proc/{}/io", child.id())).unwrap_or_default();
    counts.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok()).unwrap_or(0)
}

fn until_ready(mut child: Child, stdout: ChildStdout) -> Result<Ready, ExitStatus> {
    let mut line = String::new();
    BufReader::new(TimeoutReader::new("the broker is ready", stdout))
        .read_line(&mut line)
        .expect("stdout is text");
    if line.is_empty() {
        return Err(child.finish().status);
    }
    let address = |name| {
        address_in(&line, name)
            .unwrap_or_else(|| panic!("the broker says that it is ready, not {line:?}"))
    };
    Ok((
        child,
        address("broker"),
        address("http"),
        ["sqs", "grpc"].map(|name| address_in(&line, name)),
    ))
}

/// Extracts the address of a port from the broker's "ready" line.
pub fn address_in(line: &str, name: &str) -> Option<SocketAddr> {
    line.split_once(&format!("{name} "))?.1.split([',', '\n']).next()?.trim().parse().ok()
}
