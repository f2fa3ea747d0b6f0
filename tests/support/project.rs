//! A temporary project with qwerq.toml and .proto files, in which tests run `qwer-q gen`.

use std::fs;
use std::io::{BufRead, BufReader, Lines};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Output, Stdio};

use super::broker::{Broker, binary};
use super::child::Finish;
use super::cli::{run_ok, stderr, stdout};
use super::patience::TimeoutReader;

/// Returns a .proto file with the message `Order` and the extra fields `more`.
pub fn order(more: &str) -> String {
    format!(
        "syntax = \"proto3\";\npackage shop.v1;\n\n// An order, as the shop takes it.\nmessage \
         Order {{\n  string id = 1;\n{more}}}\n"
    )
}

pub const TWO_OUTPUTS: &str = "[[output]]\nlang = \"rust\"\nout = \"src/queues\"\n\n[[output]]\n\
    lang = \"typescript\"\nout = \"web/queues\"\nimport_suffix = \"ts\"\nqueues = [\"orders*\"]\n";

pub const RUST_FROM_PROTO: &str = "from = \"proto\"\n\n[[output]]\nlang = \"rust\"\nout = \
    \"src/queues\"\n\n[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n";

/// An address without a listener, so that any attempt to reach a broker fails.
pub const NOBODY: &str = "127.0.0.1:1";

/// A project in a temporary folder.
pub struct Project {
    pub folder: tempfile::TempDir,
}

impl Project {
    /// Creates a project without any file.
    pub fn empty() -> Project {
        Project { folder: tempfile::tempdir().expect("a temporary directory") }
    }

    /// Runs any `qwer-q` command in a subfolder, without a broker, and checks its exit code.
    /// Returns its stdout and stderr.
    pub fn run_in(&self, folder: &str, exit: i32, args: &[&str]) -> String {
        let mut command = Command::new(binary());
        let output =
            command.args(args).current_dir(self.path(folder)).env("QWERQ_BROKER", NOBODY).finish();
        assert_eq!(output.status.code(), Some(exit), "{args:?}: {output:?}");
        stdout(&output) + &stderr(&output)
    }

    pub fn new(config: &str) -> Project {
        let project = Project::empty();
        project.write("qwerq.toml", config);
        project
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn write(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("it is in a folder"))
            .expect("the folder can be made");
        fs::write(path, text).expect("the file can be written");
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    pub fn edit(&self, name: &str, from: &str, to: &str) {
        let text = self.read(name);
        assert!(text.contains(from), "{from:?} is not in {text}");
        self.write(name, &text.replacen(from, to, 1));
    }

    /// Runs `qwer-q gen` in the project, with this broker address.
    pub fn command(&self, broker: &str, args: &[&str]) -> Output {
        let mut command = Command::new(binary());
        command
            .arg("gen")
            .args(args)
            .current_dir(self.folder.path())
            .env("QWERQ_BROKER", broker)
            .env_remove("QWERQ_AUTH_TOKEN");
        command.finish()
    }

    /// Runs `qwer-q gen`, which must succeed with an empty stderr. Returns its stdout.
    pub fn ok(&self, broker: &str, args: &[&str]) -> String {
        let output = self.command(broker, args);
        assert_eq!(
            (output.status.code(), stderr(&output).as_str()),
            (Some(0), ""),
            "{args:?}: {output:?}"
        );
        stdout(&output)
    }

    /// Runs `qwer-q gen`, which must exit with the code `exit`. Returns its stdout and stderr.
    pub fn exits_with(&self, exit: i32, broker: &str, args: &[&str]) -> String {
        let output = self.command(broker, args);
        assert_eq!(output.status.code(), Some(exit), "{args:?}: {output:?}");
        stdout(&output) + &stderr(&output)
    }

    /// Returns the path and contents of every file in the project, sorted by path.
    pub fn files(&self) -> Vec<(String, Vec<u8>)> {
        let mut found = Vec::new();
        collect(self.folder.path(), &mut found);
        found.sort();
        found
    }
}

fn collect(folder: &Path, found: &mut Vec<(String, Vec<u8>)>) {
    for entry in fs::read_dir(folder).expect("the folder is there") {
        let path = entry.expect("the folder can be listed").path();
        if path.is_dir() {
            collect(&path, found);
        } else {
            found
                .push((path.display().to_string(), fs::read(&path).expect("the file can be read")));
        }
    }
}

/// Registers the message as the contract of a queue.
pub fn register(broker: &Broker, queue: &str, more: &str, args: &[&str]) {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("order.proto");
    fs::write(&path, order(more)).expect("the file can be written");
    let path = path.to_str().expect("a path in UTF-8");
    run_ok(
        broker,
        &[&["schema", "register", "-q", queue, "-p", path, "-m", "shop.v1.Order"], args].concat(),
    );
}

pub fn broker_with_orders() -> Broker {
    let broker = Broker::start(&[]);
    register(&broker, "orders", "", &[]);
    broker
}

/// Starts a broker with the contracts of two examples: `Order` on the queue `orders`, and the rpcs
/// of the service `Pricing`.
pub fn broker_with_examples(orders: &str) -> Broker {
    let broker = Broker::start(&[]);
    for (proto, further) in [
        ("python-fastapi/proto/shop/v1/order.proto", &["-q", orders, "-m", "shop.v1.Order"][..]),
        ("request-reply/proto/shop/v1/pricing.proto", &["--service", "shop.v1.Pricing"]),
    ] {
        let proto = crate::root().join("examples").join(proto);
        let folder = proto.ancestors().nth(3).expect("it is in a folder of protos");
        let [proto, folder] =
            [proto.as_path(), folder].map(|path| path.to_str().expect("a path in UTF-8"));
        run_ok(&broker, &[&["schema", "register", "-p", proto, "-I", folder], further].concat());
    }
    broker
}

/// A running `gen --watch`, which is killed on drop.
pub struct Watch {
    child: Child,
    lines: Lines<BufReader<TimeoutReader<ChildStdout>>>,
}

impl Watch {
    /// Starts the command. Its standard error goes to the project's `watch.log`.
    pub fn start(project: &Project, broker: &str) -> Watch {
        let mut command = Command::new(binary());
        command
            .args(["gen", "--watch"])
            .current_dir(project.folder.path())
            .env("QWERQ_BROKER", broker)
            .env_remove("QWERQ_AUTH_TOKEN");
        let log = std::fs::File::create(project.path("watch.log")).expect("the folder is writable");
        let mut child =
            command.stdout(Stdio::piped()).stderr(log).spawn().expect("the binary starts");
        let stdout = TimeoutReader::new(
            "`gen --watch` says more",
            child.stdout.take().expect("stdout is piped"),
        );
        Watch { child, lines: BufReader::new(stdout).lines() }
    }

    /// Reads and returns the output up to the first line that contains `part`.
    pub fn until(&mut self, part: &str) -> String {
        let mut said = String::new();
        while !said.contains(part) {
            said.push_str(&self.lines.next().expect("it says more").expect("stdout is text"));
            said.push('\n');
        }
        said
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
