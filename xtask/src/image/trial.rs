//! Tests the image as an operator would use it. It must start as its user, pass its health check,
//! deliver messages, stop in time under load, keep its data across a restart, and report an
//! unwritable volume in one line. The README's commands must work too.

use std::collections::HashSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::buildah::{Buildah, Config};
use super::container::{Container, Image, RunOptions};
use super::folder;
use super::readme::Reader;
use crate::notices;
use crate::step::output_of;
use crate::tally::Tally;

/// The number of receipts to wait for before stopping the broker.
const RECEIPTS_MIN: usize = 2_000;

/// The shutdown time that docs/operations/operating.md promises. By default, an engine kills a
/// container after 10 s.
const STOP_MAX: Duration = Duration::from_secs(10);

/// Where the image has its binary, from its root.
const BINARY: &str = "usr/local/bin/qwer-q";

/// Where the image has the licence and the notices, from its root.
const DOCUMENTS: &str = "usr/share/doc/qwer-q";

/// Tests the image named `tag`, counting each check as a test. The image's static binary also
/// serves as the client outside the container.
pub(super) fn run(buildah: &Buildah, tag: &str, tally: &mut Tally) -> Result<()> {
    let config = buildah.config(tag)?;
    let (container, root) = buildah.container(tag)?;
    let client = root.join(BINARY);
    let image = Image { root, config };
    let mut trial =
        Trial { image: &image, client: &client, log: folder().join("broker.log"), tally };
    let tried = trial.run();
    buildah.remove(&container)?;
    #[expect(clippy::cast_precision_loss, reason = "a size in MB")]
    let megabytes = buildah.bytes(tag)? as f64 / 1e6;
    println!("{tag} has {megabytes:.1} MB");
    tried
}

struct Trial<'a> {
    image: &'a Image,
    client: &'a Path,
    log: PathBuf,
    tally: &'a mut Tally,
}

impl Trial<'_> {
    fn run(&mut self) -> Result<()> {
        self.kept("it says what it is, and is no root", check(&self.image.config))?;
        self.kept("it has the licence and the notices", has_notices(self.image))?;

        let volume = self.image.volume(&folder().join("volume"))?;
        let first = self.image.start(&RunOptions::new(&volume), &self.log)?;
        self.kept(
            "it starts as PID 1 of its user",
            starts_as_its_user(&first, &self.image.config),
        )?;
        self.kept("its health check finds it healthy", is_healthy(&first, &self.image.config))?;
        self.kept("its commands find the CA certificates", finds_certificates(&first))?;
        self.kept("it takes a message and gives it back", self.round_trips_a_message(&first))?;
        output_of(
            &mut first.client(self.client, &["publish", "-q", "kept", "--body", "still here"])?,
        )?;
        let receipts = self.stop_under_load(first);
        let receipts = self.kept("it stops under load, with 0, in less than 10 s", receipts)?;

        let read_only = RunOptions { read_only: true, ..RunOptions::new(&volume) };
        let second = self.kept(
            "it starts again, with a read-only root",
            self.image.start(&read_only, &self.log),
        )?;
        self.kept("nothing acknowledged is lost", self.has_all(&second, &receipts))?;
        self.kept("a message from before is there after the start", self.has_kept(&second))?;
        let (status, _) = second.stop("TERM", STOP_MAX)?;
        ensure!(status.success(), "the second container ended with {status}");

        self.kept(
            "a volume of root is refused in one line with user and path",
            self.refuses_a_volume_of_root(),
        )?;

        let reader = Reader::new(self.image, self.client)?;
        self.kept("the README's demo shows the shop and answers a call", reader.visits_the_demo())?;
        self.kept("the README's `init` creates the user's project", reader.creates_a_project())?;
        self.kept("the README's `dev` delivers a typed message", reader.sends_a_typed_message())
    }

    /// Counts and prints a passed check.
    fn kept<T>(&mut self, promise: &str, tried: Result<T>) -> Result<T> {
        let value = tried.with_context(|| format!("the image breaks its promise: {promise}"))?;
        println!("ok: {promise}");
        self.tally.passed += 1;
        Ok(value)
    }

    fn round_trips_a_message(&self, container: &Container) -> Result<()> {
        output_of(
            &mut container.client(self.client, &["publish", "-q", "first", "--body", "hello"])?,
        )?;
        let consumed =
            output_of(&mut container.client(self.client, &["consume", "-q", "first", "-n", "1"])?)?;
        // Without a contract a payload is printed in base64.
        ensure!(consumed.contains("\"aGVsbG8=\""), "{consumed}");
        Ok(())
    }

    /// Stops the broker while a client publishes continuously. Returns the ids of the acknowledged
    /// messages.
    fn stop_under_load(&self, container: Container) -> Result<HashSet<String>> {
        let mut load =
            Load::start(&mut container.client(self.client, &["publish", "-q", "load", "--json"])?)?;
        let mut receipts: HashSet<String> = load.receipts.iter().take(RECEIPTS_MIN).collect();
        ensure!(
            receipts.len() == RECEIPTS_MIN,
            "the publisher ended after {} receipts",
            receipts.len()
        );
        let (status, took) = container.stop("TERM", STOP_MAX)?;
        receipts.extend(load.end()?);
        ensure!(status.code() == Some(0), "it ended with {status}");
        println!(
            "    {} messages were acknowledged, the stop took {:.2} s",
            receipts.len(),
            took.as_secs_f64()
        );
        Ok(receipts)
    }

    fn has_all(&self, container: &Container, receipts: &HashSet<String>) -> Result<()> {
        let arguments = ["consume", "-q", "load", "--wait", "2s", "--ack"];
        let consumed = output_of(&mut container.client(self.client, &arguments)?)?;
        let ids: HashSet<String> = consumed.lines().map(id).collect::<Result<_>>()?;
        let lost = receipts.difference(&ids).count();
        ensure!(lost == 0, "{lost} of {} acknowledged messages are lost", receipts.len());
        Ok(())
    }

    fn has_kept(&self, container: &Container) -> Result<()> {
        let consumed = output_of(
            &mut container
                .client(self.client, &["consume", "-q", "kept", "--wait", "2s", "--ack"])?,
        )?;
        ensure!(consumed.lines().count() == 1, "{consumed:?}");
        Ok(())
    }

    fn refuses_a_volume_of_root(&self) -> Result<()> {
        let volume = self.image.volume(&folder().join("volume-of-root"))?;
        std::os::unix::fs::chown(&volume, Some(0), Some(0))?;
        let ended = self.image.command(&RunOptions::new(&volume))?.output()?;
        let said = String::from_utf8(ended.stderr)?;
        let lines: Vec<&str> = said.lines().filter(|line| line.starts_with("error: ")).collect();
        let uid = self.image.config.user.split(':').next().unwrap_or_default();
        let [line] = lines[..] else { anyhow::bail!("one line says what is wrong, not {said}") };
        ensure!(line.contains(&format!("uid {uid} ")) && line.contains("/data"), "{line}");
        ensure!(ended.status.code() == Some(1), "it ended with {}", ended.status);
        println!("    {line}");
        Ok(())
    }
}

fn check(config: &Config) -> Result<()> {
    let user = config.user.split(':').next().unwrap_or_default();
    ensure!(
        user.parse::<u32>().is_ok_and(|uid| uid != 0),
        "the user is {:?}, not a number other than 0",
        config.user
    );
    ensure!(config.volumes.contains_key("/data"), "/data is no volume");
    for port in ["9876/tcp", "9877/tcp", "9878/tcp", "9324/tcp"] {
        ensure!(config.exposed_ports.contains_key(port), "{port} is not exposed");
    }

    for label in ["title", "description", "version", "source", "licenses"] {
        ensure!(
            config.labels.contains_key(&format!("org.opencontainers.image.{label}")),
            "there is no label {label}"
        );
    }
    Ok(())
}

fn has_notices(image: &Image) -> Result<()> {
    notices::check_package(|name| Ok(fs::read_to_string(image.root.join(DOCUMENTS).join(name))?))
}

fn starts_as_its_user(container: &Container, config: &Config) -> Result<()> {
    let (pid, uid) = container.identity()?;
    ensure!(
        pid == "1" && config.user.split(':').next() == Some(&uid),
        "it is process {pid} of user {uid}"
    );
    Ok(())
}

fn is_healthy(container: &Container, config: &Config) -> Result<()> {
    let (kind, words) =
        config.healthcheck.test.split_first().context("there is no health check")?;
    ensure!(kind == "CMD", "a health check of kind {kind} needs a shell");
    output_of(&mut container.exec(words)?).map(drop)
}

/// A client loads the system's CAs before it connects. So only with them does it get far enough to
/// find that this broker has no TLS.
fn finds_certificates(container: &Container) -> Result<()> {
    let words = ["qwer-q", "queue", "list", "--broker", "qwerqs://localhost:9876"];
    let error = String::from_utf8(container.exec(&words.map(str::to_owned))?.output()?.stderr)?;
    ensure!(error.contains("does not speak TLS"), "{error}");
    Ok(())
}

/// The id in a line of JSON.
fn id(line: &str) -> Result<String> {
    let line: serde_json::Value = serde_json::from_str(line)?;
    line["id"].as_str().map(str::to_owned).with_context(|| format!("{line} has no id"))
}

/// A publisher that receives an endless stream of lines.
struct Load {
    publisher: Child,
    receipts: Receiver<String>,
}

impl Load {
    fn start(command: &mut Command) -> Result<Load> {
        let mut publisher =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        let stdin = publisher.stdin.take().expect("stdin is piped");
        let stdout = BufReader::new(publisher.stdout.take().expect("stdout is piped"));
        std::thread::spawn(move || feed(stdin));
        let (sender, receipts) = mpsc::channel();
        std::thread::spawn(move || {
            // The last line may be cut, and the trial may have ended.
            let ids = stdout.lines().map_while(Result::ok).map_while(|line| id(&line).ok());
            ids.map_while(|id| sender.send(id).ok()).for_each(drop);
        });
        Ok(Load { publisher, receipts })
    }

    /// Kills the publisher, which would otherwise report every further message as failed. Returns
    /// the remaining receipts.
    fn end(&mut self) -> Result<Vec<String>> {
        self.publisher.kill()?;
        let left = self.receipts.iter().collect();
        self.publisher.wait()?;
        Ok(left)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.publisher.kill();
        let _ = self.publisher.wait();
    }
}

/// Writes lines until the publisher closes its stdin.
fn feed(mut stdin: ChildStdin) {
    let lines: String = (0..1_000).map(|number| format!("message {number}\n")).collect();
    while stdin.write_all(lines.as_bytes()).is_ok() {}
}
