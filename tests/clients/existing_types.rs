//! Contracts that are inferred from Rust, zod and pydantic types, used by real programs. The
//! projects are in `tests/data/existing-types`.

mod random_rust;

use std::process::Command;

use serde_json::Value;

use crate::slow::rust_crate::cargo;
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{run_ok, stderr, stdout, words};
use crate::support::examples::copy_sources;
use crate::support::page::Page;
use crate::support::project::{NOBODY, Project};
use crate::support::report::in_target;
use crate::support::{node, python, root};

const MANIFEST: &str = r#"[package]
name = NAME
edition = "2024"

[dependencies]
chrono = { version = "0.4", default-features = false }
qwerq = { path = RUNTIME, features = ["chrono", "serde_json", "uuid"] }
serde_json = "1"
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
uuid = "1"

[profile.dev]
debug = false
"#;

/// A copy of a test project, and its broker.
struct Fixture {
    project: Project,
    broker: Broker,
}

impl Fixture {
    fn new(name: &str, project: Project) -> Fixture {
        copy_sources(&root().join("tests/data/existing-types").join(name), project.folder.path());
        Fixture { project, broker: Broker::start(&[]) }
    }

    fn run(&self, command: &mut Command) -> String {
        let folder = self.project.folder.path();
        let output = command.current_dir(folder).env("QWERQ_BROKER", self.broker.broker()).finish();
        assert!(output.status.success(), "{command:?}: {}", stderr(&output));
        stdout(&output)
    }

    fn run_typescript(&self, file: &str) -> String {
        let options = "--bundle --platform=node --format=esm --target=node26 --outfile=bundle.js";
        let esbuild = self.project.path("node_modules/.bin/esbuild");
        self.run(Command::new(esbuild).arg(file).args(words(options)));
        self.run(Command::new("node").arg("bundle.js"))
    }

    /// Infers a contract for each exported model, publishes its samples, and generates the client.
    fn adopt(&self, exported: &str) {
        for line in exported.lines() {
            let model: Value = serde_json::from_str(line).expect("a line of JSON");
            let name = model["name"].as_str().expect("a name");
            let queue = format!("{}s", name.to_lowercase());
            self.project.write(&format!("{name}.json"), &model["schema"].to_string());

            let infer = format!(
                "contract infer --json-schema {name}.json -q {queue} --out proto/models.proto"
            );
            self.project.run_in("", 0, &words(&infer));
            assert!(self.project.run_in("", 0, &words(&infer)).starts_with("nothing to change"));
            self.run(&mut self.broker.command(&["apply"]));
            for sample in model["samples"].as_array().expect("samples") {
                run_ok(&self.broker, &["publish", &queue, &sample.to_string()]);
            }
        }
        self.project.exits_with(0, NOBODY, &[]);
    }

    /// Builds the project as a new crate, and runs it. Concurrent tests need different names.
    fn run_crate(&self, name: &str) -> String {
        let runtime = format!("{:?}", root().join("sdk-templates/rust/runtime"));
        let manifest = MANIFEST.replace("NAME", &format!("{name:?}")).replace("RUNTIME", &runtime);
        self.project.write("Cargo.toml", &manifest);
        std::fs::copy(root().join("Cargo.lock"), self.project.path("Cargo.lock")).expect("copied");

        let folder = self.project.folder.path();
        cargo(folder, &["build"]);
        let printed = self.run(&mut Command::new(in_target(&format!("debug/{name}"))));
        cargo(folder, &["clean", "--package", name]);
        printed
    }
}

#[test]
fn zod_models_publish_and_parse_again() {
    let Some(modules) = node::node_modules() else { return };
    let fixture = Fixture::new("zod", Project { folder: node::project(&modules) });
    fixture.adopt(&fixture.run_typescript("src/export.ts"));

    fixture.run_typescript("src/round_trip.ts");
    let printed = fixture.run_typescript("src/recipe.ts");
    assert_eq!(printed, "{ email: 'ada@example.com', seats: 3 }\n");
}

#[test]
fn pydantic_models_publish_and_validate_again() {
    let Some(python) = python::interpreter() else { return };
    let fixture = Fixture::new("pydantic", Project::empty());
    // This field keeps its type, which cannot tell `None` from the model's default.
    let older = "syntax = \"proto3\";\npackage models.v1;\n\
        message Login {\n  optional string expires = 1;\n}\n";
    fixture.project.write("proto/models.proto", older);
    fixture.adopt(&fixture.run(Command::new(&python).arg("models.py")));

    fixture.run(Command::new(&python).arg("round_trip.py"));
    fixture.run(Command::new(&python).arg("cost.py"));
    let printed = fixture.run(Command::new(&python).arg("recipe.py"));
    assert_eq!(printed, "email='ada@example.com' seats=3 referrer=None tags=[]\n");
}

#[test]
fn random_values_of_random_zod_models_arrive_unchanged() {
    let Some(modules) = node::node_modules() else { return };
    let fixture = Fixture::new("zod", Project { folder: node::project(&modules) });
    fixture.project.write("src/models.ts", "export { models } from './random_models.js';");
    fixture.adopt(&fixture.run_typescript("src/export.ts"));
    assert_eq!(fixture.run_typescript("src/random_values.ts"), "arrived\n");
}

#[test]
fn random_values_of_random_pydantic_models_arrive_unchanged_or_are_refused() {
    let Some(python) = python::interpreter() else { return };
    let fixture = Fixture::new("pydantic", Project::empty());
    fixture.adopt(&fixture.run(Command::new(&python).arg("random_models.py")));
    assert_eq!(fixture.run(Command::new(&python).arg("random_values.py")), "arrived\n");
}

mod slow {
    use super::*;

    #[test]
    fn random_values_of_random_rust_models_arrive_unchanged_or_are_refused() {
        let fixture = Fixture::new("random-rust", Project::empty());
        let project = &fixture.project;
        project.write("src/models.rs", &random_rust::models());
        project.run_in("", 0, &words("contract infer --rust src --out proto/jobs.proto"));
        project.exits_with(0, NOBODY, &[]);
        fixture.run(&mut fixture.broker.command(&["apply"]));
        assert_eq!(fixture.run_crate("random-models"), "arrived\n");
    }

    #[test]
    fn the_zod_recipe_type_checks() {
        let Some(modules) = node::node_modules() else { return };
        let fixture = Fixture::new("zod", Project { folder: node::project(&modules) });
        fixture.adopt(&fixture.run_typescript("src/export.ts"));
        node::compile(&modules, fixture.project.folder.path());
    }

    #[test]
    fn new_crates_publish_their_own_types_without_a_handwritten_contract() {
        let Some(modules) = node::node_modules() else { return };
        let fixture = Fixture::new("rust", Project { folder: node::project(&modules) });
        let project = &fixture.project;
        project.run_in("", 0, &words("contract infer --rust src --out proto/jobs.proto"));
        project.exits_with(0, NOBODY, &[]);
        fixture.run(&mut fixture.broker.command(&["apply"]));
        fixture.run_crate("inferred");

        project.exits_with(0, &fixture.broker.broker(), &words("--lang typescript --out queues"));
        assert_eq!(fixture.run_typescript("read.ts"), "00000000-0000-0000-0000-00000000002a 60n\n");

        // The quickstart runs afterwards, because its crate has the same name.
        let quickstart = Fixture { project: Project::empty(), broker: Broker::start(&[]) };
        let page = Page::read("docs/getting-started/quickstart-rust.md");
        page.run(&quickstart.broker, quickstart.project.folder.path(), |_| {});
        assert_eq!(quickstart.run_crate("inferred"), "Partial { order_id: \"o-2\", cents: 250 }\n");
    }
}
