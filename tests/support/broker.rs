//! A broker process of this build on free ports and a directory of its own.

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

/// The binary under test: that of this build, or the one that `QWERQ_TEST_BINARY` names. Tests of
/// load and memory get a release build so.
pub fn binary() -> &'static str {
    static BINARY: LazyLock<String> = LazyLock::new(|| {
        let named =
            std::env::var("QWERQ_TEST_BINARY").or_else(|_| std::env::var("CARGO_BIN_EXE_qwer-q"));
        named.unwrap_or_else(|_| super::report::profile_dir().join("qwer-q").display().to_string())
    });
    &BINARY
}

/// A command that runs another binary in place of this build's, with further flags.
pub fn other_binary(binary: &str, flags: &str) -> Vec<String> {
    ["sh", "-c", &format!("shift; exec '{binary}' \"$@\" {flags}"), "sh"].map(str::to_owned).into()
}

/// A running broker; killed when dropped.
pub struct Broker {
    child: Child,
    /// The command that runs the binary, for which nothing stands where it runs by itself.
    runner: Vec<String>,
    args: Vec<String>,
    environment: Vec<(String, String)>,
    /// `None`: whoever reaches it may do everything.
    protection: Option<Protection>,
    data: PathBuf,
    /// Removed in the end; `None` if it is the test's.
    _directory: Option<tempfile::TempDir>,
    /// Where the protocol is spoken.
    pub address: SocketAddr,
    /// Where HTTP is spoken.
    pub http: SocketAddr,
    /// Where SQS is spoken, if that port is on.
    pub sqs: Option<SocketAddr>,
}

/// A process that is ready, and its addresses as [`Broker`] has them.
type Ready = (Child, SocketAddr, SocketAddr, Option<SocketAddr>);

impl Broker {
    /// Starts a broker on an empty directory with further flags of `serve`, and waits until it is
    /// ready.
    pub fn start(args: &[&str]) -> Broker {
        Broker::start_with(args, &[])
    }

    /// The same with environment variables.
    pub fn start_with(args: &[&str], environment: &[(&str, &str)]) -> Broker {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let data = directory.path().join("data");
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        let environment: Vec<_> = environment
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let (child, address, http, sqs) = spawn(&[], &data, &args, &environment);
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
        }
    }

    /// Starts a broker that speaks TLS only, and lets nobody in without a token. Commands that are
    /// addressed to it have the admin's.
    pub fn protected(args: &[&str]) -> Broker {
        let protection = Protection::new();
        let flags = protection.flags();
        let args: Vec<&str> =
            flags.iter().map(String::as_str).chain(args.iter().copied()).collect();
        let mut broker = Broker::start(&args);
        broker.protection = Some(protection);
        broker
    }

    /// Starts a broker on a data directory of the test's, run by a command that becomes it, such as
    /// `nsenter`.
    pub fn start_via(runner: Vec<String>, data: PathBuf) -> Broker {
        let (child, address, http, sqs) = spawn(&runner, &data, &[], &[]);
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
        }
    }

    /// The same for a broker that may refuse to start: how it ended.
    pub fn try_start_via(runner: Vec<String>, data: PathBuf) -> Result<Broker, ExitStatus> {
        let (child, address, http, sqs) = try_spawn(&runner, &data, &[], &[])?;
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
        })
    }

    /// Starts `qwer-q demo` on free ports, and waits until its shop has reached the present. Its
    /// temporary folder is in [`Broker::data`].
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
        let (child, address, http, sqs) = ready;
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
        }
    }

    /// The address that clients are given.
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

    /// What the process has used of the processor since it began, in ticks of the kernel.
    pub fn cpu(&self) -> u64 {
        let stat =
            std::fs::read_to_string(format!("/proc/{}/stat", self.pid())).expect("the broker runs");
        let fields = stat.rsplit_once(") ").expect("a name in brackets").1.split(' ');
        // In user mode and in the kernel.
        fields.skip(11).take(2).map(|ticks| ticks.parse::<u64>().expect("a number")).sum()
    }

    /// SIGKILL, at once.
    pub fn kill(&mut self) {
        self.child.kill().expect("the broker runs");
        self.child.wait().expect("the broker was ours");
    }

    /// SIGTERM, and the exit status.
    #[track_caller]
    pub fn terminate(&mut self) -> ExitStatus {
        self.send_sigterm();
        self.wait_for_exit()
    }

    /// SIGTERM.
    pub fn send_sigterm(&self) {
        self.signal(Signal::TERM);
    }

    /// Any signal.
    pub fn signal(&self, signal: Signal) {
        signal::signal(&self.child, signal);
    }

    /// The exit status, when it has ended.
    #[track_caller]
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        self.child.finish().status
    }

    /// Starts again on the same directory, on new ports.
    pub fn restart(&mut self) {
        let (child, address, http, sqs) =
            spawn(&self.runner, &self.data, &self.args, &self.environment);
        self.child = child;
        self.address = address;
        self.http = http;
        self.sqs = sqs;
    }

    /// Starts again on the same directory without waiting for anything; what it says on stdout.
    pub fn launch(&mut self) -> TimeoutReader<ChildStdout> {
        let (child, stdout) = launch(&self.runner, &self.data, &self.args, &self.environment);
        self.child = child;
        TimeoutReader::new("the broker says something", stdout)
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("the broker was ours").is_none()
    }

    /// Runs a client command of the binary against this broker.
    #[track_caller]
    pub fn run(&self, args: &[&str]) -> Output {
        self.command(args).finish()
    }

    /// A client command of the binary, addressed to this broker.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(binary());
        self.configure_client(command.args(args));
        command
    }

    /// Tells a client, by its environment, how it gets in.
    pub fn configure_client(&self, client: &mut Command) {
        client.env("QWERQ_BROKER", self.broker()).env_remove("QWERQ_AUTH_TOKEN");
        if let Some(protection) = &self.protection {
            protection.configure_client(client);
        }
    }

    /// A service whose token allows just this, such as `--publish orders`. Where the broker is open
    /// to everybody, it has none.
    #[track_caller]
    pub fn service(&self, program: impl AsRef<OsStr>, rights: &[&str]) -> Command {
        let mut service = Command::new(program);
        self.configure_client(&mut service);
        if let Some(protection) = &self.protection {
            service.env("QWERQ_AUTH_TOKEN", self.token(protection, rights));
        }
        service
    }

    /// Has commands from now on do with a token that allows just this, if the broker has tokens.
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

    /// GET on the HTTP port: status and body.
    pub fn get(&self, path: &str) -> (u16, String) {
        if let Some(protection) = &self.protection {
            return protection.get(self.http, path);
        }
        let answer = ask(self.http, "GET", path, &[], b"");
        (answer.status, answer.text().to_owned())
    }

    /// A sample of /metrics, by its name and labels.
    pub fn metric(&self, name: &str) -> f64 {
        let (_, body) = self.get("/metrics");
        let line = body.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("{name} is in {body}")).parse().expect("a number")
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // It may have ended already.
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

/// Waits until the broker is ready, or has ended.
fn try_spawn(
    runner: &[String],
    data: &Path,
    args: &[String],
    environment: &[(String, String)],
) -> Result<Ready, ExitStatus> {
    let (child, stdout) = launch(runner, data, args, environment);
    until_ready(child, stdout)
}

/// What a process has written since it began; 0 where the system does not say.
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
    Ok((child, address("broker"), address("http"), address_in(&line, "sqs")))
}

/// The address of a port in the line that says that a broker is ready.
pub fn address_in(line: &str, name: &str) -> Option<SocketAddr> {
    line.split_once(&format!("{name} "))?.1.split([',', '\n']).next()?.trim().parse().ok()
}
