//! Runs the README's Docker commands as a new user would: the demo, `init`, and `dev`.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;

use super::container::{Container, Image, RunOptions};
use super::network::CONTAINER_IP;
use super::{folder, tool};
use crate::step::{output_of, root};

/// The reader's user and group id, which is neither root's nor the image's.
const READER_ID: u32 = 1234;

/// The tag under which the README builds the image.
const TAG: &str = "qwer-q:unoptimised";

const TIMEOUT: Duration = Duration::from_secs(60);

/// The flags of `docker run` that the test can imitate. Any other, such as `--network`, fails it.
#[derive(Parser)]
struct DockerRun {
    #[arg(long = "rm")]
    _remove: bool,
    #[arg(long = "name")]
    _name: Option<String>,
    #[arg(short)]
    publish: Vec<String>,
    #[arg(short)]
    user: Option<String>,
    #[arg(short)]
    volume: Option<String>,
    #[arg(short)]
    workdir: Option<String>,
    #[arg(value_parser = [TAG])]
    _image: String,
    #[arg(trailing_var_arg = true)]
    command: Vec<String>,
}

/// A reader of the README, with an empty project folder.
pub(super) struct Reader<'a> {
    image: &'a Image,
    /// The `qwer-q` that stands in for the reader's programs, outside the container.
    client: &'a Path,
    project: PathBuf,
    log: PathBuf,
}

impl<'a> Reader<'a> {
    pub(super) fn new(image: &'a Image, client: &'a Path) -> Result<Reader<'a>> {
        let project = image.volume(&folder().join("my shop"))?;
        chown(&project, Some(READER_ID), Some(READER_ID))?;
        Ok(Reader { image, client, project, log: folder().join("readme.log") })
    }

    pub(super) fn visits_the_demo(&self) -> Result<()> {
        let demo = self.start("demo")?;
        contains(&dashboard(&demo)?, "refunds")?;
        let quote = self.run(&demo, &["call", "pricing.get_quote", r#"{"quantity": 2}"#])?;
        contains(&quote, "990")?;
        self.interrupt(demo)
    }

    pub(super) fn creates_a_project(&self) -> Result<()> {
        let options = self.options(self.docker_run("init")?)?;
        output_of(&mut self.image.command(&options)?)?;

        let config = self.project.join("qwerq.toml");
        ensure!(config.metadata()?.uid() == READER_ID, "the reader does not own qwerq.toml");
        contains(&fs::read_to_string(config)?, r#"owner = "my-shop-"#)
    }

    pub(super) fn sends_a_typed_message(&self) -> Result<()> {
        let dev = self.start("dev")?;
        contains(&dashboard(&dev)?, "orders")?;
        self.run(&dev, &["publish", "orders", r#"{"customer": "ada", "total_cents": 990}"#])?;
        let order = self.run(&dev, &["consume", "orders", "--group", "billing", "-n", "1"])?;
        contains(&order, r#""customer":"ada""#)?;

        let total_as_text = ["publish", "orders", "--hex", "1a04392e3930"];
        let refusal = dev.client(self.client, &total_as_text)?.output()?;
        contains(&String::from_utf8(refusal.stderr)?, "schema-violation")?;

        self.add_field("coupon")?;
        self.run(&dev, &["publish", "orders", r#"{"coupon": "spring"}"#])?;

        // The README's alias runs commands in this container. `export` also needs /tmp.
        for command in ["qwer-q gen --check", "qwer-q export --output exported"] {
            let words: Vec<String> = command.split(' ').map(str::to_owned).collect();
            output_of(&mut dev.exec(&words)?)?;
        }
        self.interrupt(dev)
    }

    /// Edits the contract outside the container, and waits until `dev` has regenerated the client.
    fn add_field(&self, name: &str) -> Result<()> {
        let contract = self.project.join("proto/shop/v1/order.proto");
        let text = fs::read_to_string(&contract)?;
        let lock = self.project.join("qwerq.lock");
        let old_lock = fs::read(&lock)?;
        fs::write(contract, text.replace('}', &format!("  string {name} = 4;\n}}")))?;

        let began = Instant::now();
        let types = self.project.join("src/queues/shop/v1/order_pb.ts");
        while fs::read(&lock)? == old_lock || !fs::read_to_string(&types)?.contains(name) {
            ensure!(began.elapsed() < TIMEOUT, "`dev` has not noticed the edit");
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    fn start(&self, subcommand: &str) -> Result<Container<'a>> {
        let run = self.docker_run(subcommand)?;
        ensure!(
            run.publish == ["127.0.0.1:9876:9876", "127.0.0.1:9877:9877"],
            "`{subcommand}` must publish both ports, and only on loopback"
        );
        self.image.start(&self.options(run)?, &self.log)
    }

    fn run(&self, container: &Container, arguments: &[&str]) -> Result<String> {
        output_of(&mut container.client(self.client, arguments)?)
    }

    /// Presses Ctrl-C, and checks what the container has logged.
    fn interrupt(&self, container: Container) -> Result<()> {
        let (status, _) = container.stop("INT", TIMEOUT)?;
        ensure!(status.success(), "it ended with {status}");

        let log = fs::read_to_string(&self.log)?;
        ensure!(!log.contains("QWERQ_AUTH_TOKEN"), "it recommends an ignored variable: {log}");
        contains(&log, "http://127.0.0.1:9877/")
    }

    /// Finds the README's `docker run` for a subcommand, and lets a shell expand it.
    fn docker_run(&self, subcommand: &str) -> Result<DockerRun> {
        let readme = fs::read_to_string(root().join("README.md"))?.replace("\\\n", " ");
        let line = readme
            .lines()
            .filter_map(|line| line.strip_prefix("docker "))
            .find(|line| line.contains(&format!(" {TAG} {subcommand} ")))
            .with_context(|| format!("the README does not run `{subcommand}` with Docker"))?;

        let script = format!("id() {{ echo {READER_ID}; }}; printf '%s\\n' {line}");
        let words =
            output_of(Command::new("sh").args(["-euc", &script]).current_dir(&self.project))?;
        Ok(DockerRun::try_parse_from(words.lines())?)
    }

    fn options(&self, run: DockerRun) -> Result<RunOptions> {
        let volume = self.image.volume(&folder().join("anonymous-volume"))?;
        Ok(RunOptions {
            user: run.user,
            mount: run.volume,
            workdir: run.workdir,
            command: run.command,
            ..RunOptions::new(&volume)
        })
    }
}

/// Fetches the dashboard with the `Host` header that a browser sends to a published port.
fn dashboard(container: &Container) -> Result<String> {
    let forward = format!("localhost:9877:{CONTAINER_IP}:9877");
    let arguments = ["-fsSL", "--connect-to", &forward, "http://localhost:9877/"];
    output_of(&mut container.client(&tool("curl")?, &arguments)?)
}

fn contains(text: &str, expected: &str) -> Result<()> {
    ensure!(text.contains(expected), "expected {expected:?} in {text}");
    Ok(())
}
