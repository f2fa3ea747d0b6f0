//! Where generated code imports existing protobuf code from.

use std::fs;

use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::project::{NOBODY, Project, order};
use crate::support::repository::git;

const QUEUE: &str = "from = 'proto'\n[[queue]]\nname = 'orders'\nmessage = 'shop.v1.Order'\n";
const GO_MOD: &str = "module example.com/shop\n";
const REQUIRES: &str =
    "module example.com/shop\nrequire (\n\texample.com/types v1.0.0 // ours\n)\n";
const COPY: &str = "queues/acme/money.pb.go";
const ORDER: &str = "queues/shop/v1/order.pb.go";

/// Returns a Go project whose contract imports a file with this `go_package`.
fn go_project(go_mod: &str, package: &str) -> Project {
    let project = Project::new(&format!("{QUEUE}[[output]]\nlang = 'go'\nout = 'queues'\n"));
    project.write("go.mod", go_mod);
    project.write("proto/order.proto", &(order("acme.Money sum = 2;") + "import 'money.proto';"));
    let money = "syntax = 'proto3'; package acme; message Money {}";
    project.write("proto/money.proto", &format!("{money} option go_package = '{package}';"));
    project
}

#[test]
fn go_mod_is_read_as_go_reads_it() {
    for go_mod in [
        "// module other\nmodule example.com/shop // the shop\n",
        "module\t\"example.com/shop\"\r\n",
        "go 1.24\nmodule (\n\t// the shop\n\texample.com/shop\n)\n",
    ] {
        let project = go_project(go_mod, "./pb");
        project.run_in("proto", 0, &["gen", "--config", "../qwerq.toml"]);
        contains_all(&project.read("queues/queues.go"), &["\"example.com/shop/queues/qwerq\""]);
    }
}

#[test]
fn a_new_go_output_imports_the_packages_that_its_module_resolves() {
    let workspace = [
        ("go.work", "use (\n.\n./types\n)\n"),
        ("types/go.mod", "module example.com/types\n"),
        ("types/money/money.pb.go", ""),
    ];
    for (go_mod, package, files) in [
        (REQUIRES, "example.com/types/money", &[][..]),
        (GO_MOD, "example.com/types/money", &workspace),
        (GO_MOD, "example.com/shop/gen/money", &[("gen/money/money.pb.go", "")]),
        (GO_MOD, "google.golang.org/genproto/googleapis/type/money", &[]),
    ] {
        let project = go_project(go_mod, package);
        files.iter().for_each(|(name, text)| project.write(name, text));
        project.ok(NOBODY, &[]);
        assert!(!project.path(COPY).exists(), "{package}");

        // The lock alone reproduces the choice.
        project.write("go.mod", GO_MOD);
        fs::remove_dir_all(project.path("queues")).expect("it exists");
        project.ok(NOBODY, &["--locked"]);
        contains_all(&project.read(ORDER), &[&format!("\"{package}\"")]);
    }
}

#[test]
fn an_existing_go_output_keeps_its_copy_and_gets_the_fix() {
    let project = go_project(GO_MOD, "example.com/types/money");
    let keeps_copy = || {
        contains_all(&project.ends(0, NOBODY, &[]), &["money.proto", "go_packages = \"import\""]);
        assert!(project.path(COPY).exists());
    };
    keeps_copy();
    project.write("go.mod", REQUIRES);
    keeps_copy();

    // A fresh clone does not have an output that Git ignores.
    git(project.folder.path(), &["init", "--quiet"]);
    project.write(".gitignore", "/queues/\n");
    fs::remove_dir_all(project.path("queues")).expect("it exists");
    keeps_copy();

    let config = project.read("qwerq.toml");
    for (value, has_copy) in [("copy", true), ("import", false)] {
        project.write("qwerq.toml", &format!("{config}go_packages = '{value}'\n"));
        project.ok(NOBODY, &[]);
        assert_eq!(project.path(COPY).exists(), has_copy);
    }
}

#[test]
fn go_files_with_the_same_name_are_decided_separately() {
    let broker = Broker::start(&[]);
    let consumer = Project::new("[[output]]\nlang = 'go'\nout = 'queues'\n");
    for (team, go_mod) in [("first", GO_MOD), ("second", REQUIRES)] {
        let owner = Project::new(&format!("[[queue]]\nname = '{team}'\nmessage = '{team}.Event'"));
        let text = format!("syntax = 'proto3'; package {team}; message Event {{}}");
        let option = format!("option go_package = 'example.com/types/{team}';");
        owner.write("events.proto", &(text + &option));
        owner.run_in(".", 0, &["apply", "--broker", &broker.broker()]);
        consumer.write("go.mod", go_mod);
        consumer.ends(0, &broker.broker(), &[]);
    }
    let imports = ["example.com/shop/queues/first", "example.com/types/second"];
    contains_all(&consumer.read("queues/queues.go"), &imports);
}

#[test]
fn typescript_folders_are_relative_to_qwerq_toml_or_else_to_the_output() {
    for (location, existing, import) in [
        ("./src/gen", "src/gen", "../gen"),
        ("./gen/", "elsewhere", "../../gen"),
        ("../gen", "src/gen", "../gen"),
        ("./gen", "src/queues/gen", "gen"),
    ] {
        let output = "[[output]]\nlang = 'ts'\nout = 'src/queues'";
        let project = Project::new(&format!("{QUEUE}{output}\nfiles.'shop/*' = '{location}'\n"));
        project.write("proto/shop/order.proto", &order(""));
        project.write(&format!("{existing}/shop/order_pb.ts"), "");
        project.ok(NOBODY, &[]);
        let specifier = format!("\"./{import}/shop/order_pb.js\"");
        contains_all(&project.read("src/queues/queues.ts"), &[&specifier]);
        project.ok(NOBODY, &["--check"]);
    }
}
