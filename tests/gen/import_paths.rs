//! Where generated code imports existing protobuf code from.

use std::fs;
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, stderr, stdout};
use crate::support::go;
use crate::support::project::{NOBODY, Project, order};
use crate::support::repository::git;

const QUEUE: &str = "from = 'proto'\n[[queue]]\nname = 'orders'\nmessage = 'shop.v1.Order'\n";
const GO_MOD: &str = "module example.com/shop\n";
const REQUIRES: &str =
    "module example.com/shop\nrequire (\n\texample.com/types v1.0.0 // ours\n)\n";
const GENPROTO: &str = "google.golang.org/genproto/googleapis/type/money";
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
        ("module example.com/shop\nrequire google.golang.org/genproto v0.0.0\n", GENPROTO, &[]),
    ] {
        let project = go_project(go_mod, package);
        for (name, text) in files {
            project.write(name, text);
        }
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
fn a_new_go_output_copies_a_published_package_that_go_mod_lacks() {
    let project = go_project(GO_MOD, GENPROTO);
    contains_all(&project.exits_with(0, NOBODY, &[]), &["warning", "money.proto"]);
    assert!(project.path(COPY).exists());
}

/// Returns a Go project that already has generated code for money.proto.
fn with_existing_package() -> Project {
    let module = go::module("example.com/shop");
    let read = |name: &str| fs::read_to_string(module.path().join(name)).expect("it was written");
    let project = go_project(&read("go.mod"), "example.com/shop/gen/money");
    project.write("go.sum", &read("go.sum"));
    let members = "enum Kind { CASH = 0; } Kind kind = 1; oneof amount { int32 cents = 2; }";
    project.edit("proto/money.proto", "Money {}", &format!("Money {{ {members} }}"));

    // This output stands in for the code of protoc-gen-go.
    project.write("existing/money.proto", &project.read("proto/money.proto"));
    project.exits_with(0, NOBODY, &["--lang", "go", "--out", "gen", "--from", "existing"]);
    project
}

#[track_caller]
fn run_go(project: &Project, args: &[&str]) -> String {
    let mut run = Command::new("go");
    run.args(args).current_dir(project.folder.path()).env("GOFLAGS", go::FLAGS);
    let output = run.output().expect("go starts");
    assert!(output.status.success(), "{}", stderr(&output));
    stdout(&output)
}

#[test]
fn a_fresh_build_works_with_an_imported_package_that_is_older_than_its_file() {
    if go::is_missing() {
        return;
    }

    let project = with_existing_package();
    project.edit("proto/money.proto", "CASH = 0;", "CASH = 0; CARD = 1;");
    project.write(
        "cmd/shop/main.go",
        r#"package main

import shopv1 "example.com/shop/queues/shop/v1"

func main() { println(new(shopv1.Order).GetSum().GetCents()) }
"#,
    );

    for args in [&["--lang", "go", "--out", "queues", "--from", "proto"][..], &[], &["--locked"]] {
        project.exits_with(0, NOBODY, args);
        run_go(&project, &["build", "./..."]);
        project.exits_with(0, NOBODY, &[args, &["--check"]].concat());
        fs::remove_dir_all(project.path("queues")).expect("it exists");
    }
}

#[test]
fn a_program_written_for_a_copy_runs_with_the_imported_package() {
    if go::is_missing() {
        return;
    }

    let project = with_existing_package();
    project.write(
        "main.go",
        r#"package main

import (
	"fmt"

	existing "example.com/shop/gen/money"
	money "example.com/shop/queues/acme"
	shopv1 "example.com/shop/queues/shop/v1"
)

func main() {
	order := &shopv1.Order{Sum: &money.Money{Kind: money.Money_CASH, Amount: &money.Money_Cents{Cents: 7}}}
	var sum *existing.Money = order.Sum
	fmt.Println(sum.Kind, sum.GetCents())
}
"#,
    );
    project.ok(NOBODY, &[]);
    project.exits_with(0, NOBODY, &["--check"]);

    assert_eq!(run_go(&project, &["run", "."]), "CASH 7\n");

    project.write("qwerq.toml", &(project.read("qwerq.toml") + "go_packages = 'import'\n"));
    project.ok(NOBODY, &[]);
    assert!(!project.path("queues/acme/aliases.go").exists());
}

/// An alias would not compile if the imported package lacks a type of its .proto file.
#[test]
fn a_go_output_that_imports_without_aliases_gets_none() {
    const ALIASES: &str = "queues/acme/aliases.go";
    let project = go_project(REQUIRES, "example.com/types/money");
    let has_aliases_in_fresh_checkout = |args: &[&str]| {
        fs::remove_dir_all(project.path("queues")).expect("it exists");
        project.ok(NOBODY, args);
        project.path(ALIASES).exists()
    };
    project.ok(NOBODY, &[]);
    assert!(has_aliases_in_fresh_checkout(&["--locked"]));

    // This is the lock that 0.1.2 writes.
    project.edit("qwerq.lock", "# aliases in queues\n", "");
    assert!(!has_aliases_in_fresh_checkout(&["--locked"]));
    assert!(!has_aliases_in_fresh_checkout(&[]));

    // Without a lock, the existing output decides.
    fs::remove_file(project.path("qwerq.lock")).expect("it exists");
    project.ok(NOBODY, &[]);
    assert!(!project.path(ALIASES).exists());
}

#[test]
fn an_existing_go_output_keeps_its_copy_and_gets_the_fix() {
    let project = go_project(GO_MOD, "example.com/types/money");
    let keeps_copy = || {
        contains_all(
            &project.exits_with(0, NOBODY, &[]),
            &["money.proto", "go_packages = \"import\""],
        );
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
        consumer.exits_with(0, &broker.broker(), &[]);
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

/// Returns a Go project with one queue, whose file has no `go_package`.
fn plain_go_project(out: &str) -> Project {
    let project = Project::new(&format!(
        "from = 'proto'\n[[queue]]\nname = 'orders'\nmessage = 'shop.v1.Order'\n\
         [[output]]\nlang = 'go'\nout = '{out}'\nstrict = true\n"
    ));
    project.write("go.mod", GO_MOD);
    project.write("proto/shop/v1/order.proto", &crate::support::project::order(""));
    project
}

#[test]
fn a_copy_of_what_managed_mode_generates_gets_a_warning_with_the_fix() {
    let project = plain_go_project("queues");
    let template = "version: v2\r\nmanaged:\r\n  enabled: true\r\n  override:\r\n  \
        - { file_option: go_package_prefix, value: example.com/shop/gen }\r\n";
    project.write("buf.gen.yaml", template);
    let fix = r#"files = { "shop/" = "example.com/shop/gen" }"#;
    contains_all(&project.exits_with(0, NOBODY, &[]), &["shop/v1/order.proto", "panics", fix]);

    project.write("qwerq.toml", &(project.read("qwerq.toml") + fix));
    project.ok(NOBODY, &[]);
    contains_all(&project.read("queues/queues.go"), &["\"example.com/shop/gen/shop/v1\""]);
    assert!(!project.path("queues/shop").exists());
}

#[test]
fn a_managed_rule_for_an_own_module_is_reported_instead_of_guessed() {
    let project = plain_go_project("queues");
    project.write("buf.yaml", "version: v2\nmodules: [{ path: proto, name: buf.build/a/shop }]");
    let all = "override: [{ file_option: go_package_prefix, value: a.com/gen }]";
    for (rules, is_evaluated) in [
        (format!("{all}, disable: [{{ module: buf.build/googleapis/googleapis }}]"), true),
        (format!("{all}, disable: [{{ module: buf.build/a/shop }}]"), false),
        (all.replace("value", "module: buf.build/a/shop, value"), false),
        ("go_package_prefix: { override: { buf.build/a/shop: a.com/gen } }".to_owned(), false),
    ] {
        project.write("buf.gen.yaml", &format!("managed: {{ enabled: true, {rules} }}"));
        let warning = project.exits_with(0, NOBODY, &[]);
        assert_eq!(warning.contains("a.com/gen"), is_evaluated, "{warning}");
        assert_eq!(warning.contains("module buf.build/a/shop"), !is_evaluated, "{warning}");
    }

    let fix = r#"files = { "shop/" = "example.com/shop/gen" }"#;
    project.write("qwerq.toml", &(project.read("qwerq.toml") + fix));
    project.ok(NOBODY, &[]);
}

#[test]
fn go_builds_the_client_whatever_its_folder_is_called() {
    for (out, files) in [
        ("gen/go", ["x_go.go", "x_go_strict.go"]),
        ("queue_test", ["queue_test_client.go", "queue_test_strict.go"]),
        ("rate_windows", ["rate_windows_client.go", "rate_windows_strict.go"]),
    ] {
        let project = plain_go_project(out);
        project.ok(NOBODY, &[]);
        for file in files {
            assert!(project.path(out).join(file).is_file(), "{out}/{file}");
        }
    }
}
