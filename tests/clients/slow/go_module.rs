//! The Go runtime as a module: packed in the layout of a module proxy, and installed into an empty
//! project.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::examples::{broker_with_contract, orders_fixture};
use crate::support::go;
use crate::support::program::Program;

const MODULE: &str = "github.com/jonas/qwer-q/sdk-templates/go/runtime";

/// A project, and a proxy that has the runtime.
struct Project {
    folder: tempfile::TempDir,
}

impl Project {
    fn new(broker: &Broker) -> Project {
        let project = Project { folder: tempfile::tempdir().expect("a temporary directory") };
        fs::create_dir(project.path("shop")).expect("the folder is ours");
        project.expect_success(project.go(&["mod", "init", "example.com/orders"]));
        let mut generate = broker.command(&[
            "gen",
            "--strict=false",
            "--lang",
            "go",
            "--out",
            "queues",
            "--runtime",
            "package",
        ]);
        let generated = generate.current_dir(project.path("shop")).finish();
        assert!(generated.status.success(), "{generated:?}");
        assert!(
            !project.path("shop/queues/qwerq").exists(),
            "the runtime is no part of the output"
        );
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Adds the module in a folder to the proxy, under `version`.
    fn pack(&self, module: &Path, version: &str) {
        let packer = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/go/pack/main.go");
        let mut pack = Command::new("go");
        pack.arg("run").arg(packer).arg(module).arg(version).arg(self.path("proxy"));
        let packed = pack.finish();
        assert!(packed.status.success(), "{packed:?}");
    }

    /// Runs `go` in the project. A private module cache keeps the packed module out of the
    /// machine's cache.
    fn go(&self, args: &[&str]) -> Output {
        let known = Command::new("go").args(["env", "GOMODCACHE", "GOPROXY"]).finish();
        let known = String::from_utf8(known.stdout).expect("text");
        let (cache, proxies) = known.trim().split_once('\n').expect("two lines");
        let proxies = format!(
            "file://{},file://{cache}/cache/download,{proxies}",
            self.path("proxy").display()
        );
        let mut go = Command::new("go");
        go.args(args)
            .current_dir(self.path("shop"))
            .env("GOMODCACHE", self.path("modules"))
            .env("GOPROXY", proxies);
        // The checksum database does not know unpublished modules.
        go.env("GOSUMDB", "off").env("GOFLAGS", "-modcacherw -buildvcs=false").finish()
    }

    #[track_caller]
    fn expect_success(&self, output: Output) {
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

#[test]
fn a_program_runs_on_the_packed_module_and_fails_to_compile_with_an_incompatible_one() {
    if go::is_missing() {
        return;
    }
    let broker = broker_with_contract();
    let project = Project::new(&broker);
    let runtime = Path::new(env!("CARGO_MANIFEST_DIR")).join("sdk-templates/go/runtime");
    project.pack(&runtime, "v0.1.2");
    for program in ["publisher", "consumer"] {
        let text =
            fs::read_to_string(orders_fixture("go").join("cmd").join(program).join("main.go"))
                .expect("the fixture is there");
        let text =
            text.replace("\"example.com/orders/queues/qwerq\"", &format!("qwerq {MODULE:?}"));
        fs::create_dir(project.path("shop").join(program)).expect("the folder is ours");
        fs::write(project.path("shop").join(program).join("main.go"), text).expect("written");
    }

    project.expect_success(project.go(&["get", &format!("{MODULE}@v0.1.2")]));
    project.expect_success(project.go(&["mod", "tidy"]));
    project.expect_success(project.go(&["build", "-o", "bin/", "./publisher", "./consumer"]));
    let bin = project.path("shop/bin");
    let mut consumer = Program::start(&mut Command::new(bin.join("consumer")), &broker);
    assert_eq!(consumer.line(), "waiting for orders");

    let published = Program::start(Command::new(bin.join("publisher")).arg("1"), &broker).rest();
    assert!(published[0].starts_with("published o-1 as "), "{published:?}");
    assert_eq!(consumer.line(), "billed o-1, attempt 1");
    consumer.interrupt();
    assert_eq!(consumer.rest(), ["stopped"]);

    // A later runtime that no longer supports this version of generated code.
    let later = project.path("later");
    let copied = Command::new("cp").arg("-r").arg(&runtime).arg(&later).finish();
    assert!(copied.status.success());
    let text = fs::read_to_string(later.join("generation.go")).expect("copied");
    let changed = text
        .replace("GeneratedMin = ", "GeneratedMin = 100 + ")
        .replace("GeneratedMax = ", "GeneratedMax = 100 + ");
    assert_ne!(text, changed);

    fs::write(later.join("generation.go"), changed).expect("written");
    project.pack(&later, "v0.2.0");
    project.expect_success(project.go(&["get", &format!("{MODULE}@v0.2.0")]));
    let refused = project.go(&["build", "./..."]);
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        !refused.status.success()
            && said.contains("queues.go")
            && said.contains("overflows qwerq.Generated"),
        "{said}"
    );
}
