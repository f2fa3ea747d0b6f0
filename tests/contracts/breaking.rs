//! `contract breaking` in repositories with a qwerq.toml, with only .proto files, and with only a
//! lock.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr, stdout};
use crate::support::repository::{Repository, git};

const CONFIG: &str =
    "from = \"proto\"\n\n[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n";

const ORDER: &str = "syntax = \"proto3\";\npackage shop.v1;\n\nmessage Order {\n  string id = \
    1;\n  int32 qty = 2;\n}\n";

/// One queue, `orders`.
fn orders_repository() -> Repository {
    Repository::new(&[("qwerq.toml", CONFIG), ("proto/shop/v1/order.proto", ORDER)])
}

fn run(folder: &Path, args: &[&str]) -> Output {
    let mut command = Command::new(binary());
    // Any attempt to use a broker fails at this address.
    command
        .args(["schema", "breaking"])
        .args(args)
        .current_dir(folder)
        .env("QWERQ_BROKER", "127.0.0.1:1")
        .env_remove("GITHUB_WORKSPACE");
    command.finish()
}

fn breaking(folder: &Path, exit: i32, args: &[&str]) -> String {
    let output = run(folder, args);
    assert_eq!(output.status.code(), Some(exit), "{args:?}: {output:?}");
    stdout(&output) + &stderr(&output)
}

#[test]
fn a_break_is_reported_as_by_contract_check_and_exits_with_1() {
    let repository = orders_repository();
    contains_all(
        &breaking(repository.path(), 0, &["--against", "main"]),
        &["1 contract: nothing breaks, compared with main ("],
    );
    repository.edit("proto/shop/v1/order.proto", "int32 qty", "int32 quantity");
    let said = breaking(repository.path(), 1, &["--against", "main"]);
    let finding = "break: shop.v1.Order.qty: A field has another name. [field-renamed]\n    \
        before: int32 qty = 2  (shop/v1/order.proto:6:3)\n    now: int32 quantity = 2  \
        (shop/v1/order.proto:6:3)\n    breaks: new readers of old messages, old readers of new \
        messages\n    instead: keep the name, or add a field and deprecate this one\n    queue: \
        orders\norders: breaks the rule wire-json,full,last\n";
    contains_all(
        &said,
        &[
            finding,
            "error: 1 contract breaks its rule, compared with main (",
            "next: follow the `instead` suggestion",
        ],
    );

    // A broker reports the same change in the same words.
    let broker = Broker::start(&[]);
    let old = tempfile::tempdir().expect("a folder");
    fs::write(old.path().join("order.proto"), ORDER).expect("the file can be written");
    let new = repository.path().join("proto/shop/v1/order.proto");
    let [old, new, root] = [old.path().join("order.proto"), new, repository.path().join("proto")]
        .map(|path| path.display().to_string());
    run_ok(&broker, &["schema", "register", "orders", "-p", &old, "-m", "shop.v1.Order"]);
    let checked = stdout(&broker.run(&[
        "schema",
        "check",
        "orders",
        "-p",
        &new,
        "-I",
        &root,
        "-m",
        "shop.v1.Order",
    ]));
    let without_place = |text: &str| text.replace("shop/v1/", "").replace("version 1:", "before:");
    assert!(without_place(&said).starts_with(&without_place(&checked)), "{said}\n{checked}");

    contains_all(
        &breaking(repository.path(), 0, &["--against", "main", "--compatibility", "wire"]),
        &["orders: changed, allowed by wire,full,last"],
    );
    breaking(
        repository.path(),
        1,
        &["--against", "main", "--compatibility", "none", "--compatibility", "ord*=source"],
    );
    let json: Value =
        serde_json::from_slice(&run(repository.path(), &["--against", "main", "--json"]).stdout)
            .expect("one object");
    assert_eq!(
        (&json["queue"], &json["standing"], &json["allowed"]),
        (&"orders".into(), &"breaking".into(), &false.into())
    );
    assert_eq!(
        (&json["breaks"][0]["rule"], &json["breaks"][0]["path"]),
        (&"field-renamed".into(), &"shop.v1.Order.qty".into())
    );
}

#[test]
fn annotations_name_the_file_of_the_repository() {
    let repository = orders_repository();
    repository.edit("proto/shop/v1/order.proto", "int32 qty", "string qty");
    let said = breaking(repository.path(), 1, &["--against", "main", "--annotations", "github"]);
    let annotation = "\n::error \
        file=proto/shop/v1/order.proto,line=6,col=3,title=field-type-incompatible \
        (orders)::shop.v1.Order.qty: ";
    contains_all(&said, &[annotation, "%0A    now: string qty = 2"]);
    assert!(said.starts_with("break: "), "the text is there too: {said}");
}

#[test]
fn annotations_mark_a_compile_error_in_a_checkout_below_the_workspace() {
    let repository = orders_repository();
    repository.edit("proto/shop/v1/order.proto", "int32 qty", "Quantity qty");
    let mut command = Command::new(binary());
    command.args(["contract", "breaking", "--against", "main", "--annotations", "github"]);
    let workspace = repository.path().parent().expect("it is in a folder");
    let output = command.current_dir(repository.path()).env("GITHUB_WORKSPACE", workspace).finish();

    assert_eq!(output.status.code(), Some(2), "{output:?}");
    contains_all(&stdout(&output), &["::error file=proto/shop/v1/order.proto,line=6,", "Quantity"]);
}

#[test]
fn moved_files_and_added_or_removed_queues_are_not_breaks() {
    let repository = orders_repository();
    repository.git(&["mv", "proto", "contracts"]);
    repository.git(&["mv", "contracts/shop/v1/order.proto", "contracts/purchase.proto"]);
    repository.edit("qwerq.toml", "from = \"proto\"", "from = \"contracts\"");
    contains_all(&breaking(repository.path(), 0, &["--against", "main"]), &["nothing breaks"]);

    // The file that names the queues moves as well.
    repository.git(&["mv", "qwerq.toml", "contracts/qwerq.toml"]);
    repository.edit("contracts/qwerq.toml", "from = \"contracts\"", "from = \".\"");
    repository.edit("contracts/purchase.proto", "int32 qty", "string qty");
    let config = ["--config", "contracts/qwerq.toml", "--against", "main"];
    contains_all(
        &breaking(repository.path(), 1, &config),
        &["break: shop.v1.Order.qty", "(shop/v1/order.proto:6:3)", "(purchase.proto:6:3)"],
    );

    repository.edit("contracts/qwerq.toml", "name = \"orders\"", "name = \"purchases\"");
    let said = breaking(repository.path(), 0, &config);
    contains_all(
        &said,
        &["orders: no longer here; a broker keeps the contract that it has\n", "purchases: new\n"],
    );
}

#[test]
fn later_commits_on_the_base_branch_are_not_breaks() {
    let repository = orders_repository();
    repository.git(&["switch", "--quiet", "main"]);
    repository.edit("proto/shop/v1/order.proto", "}\n", "  string note = 3;\n}\n");
    repository.commit();
    repository.git(&["switch", "--quiet", "change"]);
    repository.edit("proto/shop/v1/order.proto", "}\n", "  string comment = 4;\n}\n");
    repository.commit();
    contains_all(&breaking(repository.path(), 0, &["--against", "main"]), &["nothing breaks"]);
    // An explicit commit is compared directly, without looking for a merge base.
    let tip = repository.git(&["rev-parse", "main"]);
    contains_all(
        &breaking(repository.path(), 1, &["--against", tip.trim()]),
        &["break: shop.v1.Order.note: A field was removed"],
    );
}

#[test]
fn a_shallow_clone_gets_a_fetch_hint_and_then_uses_the_origin_branch() {
    let repository = orders_repository();
    repository.edit("proto/shop/v1/order.proto", "int32 qty", "string qty");
    repository.commit();
    // GitHub checks out the pull request merged with its branch.
    repository.git(&["switch", "--quiet", "--create", "pull", "main"]);
    repository.git(&["merge", "--quiet", "--no-ff", "--no-edit", "change"]);
    let clone = tempfile::tempdir().expect("a temporary directory");
    let origin = format!("file://{}", repository.path().display());
    git(clone.path(), &["clone", "--quiet", "--depth", "1", "--branch", "pull", &origin, "."]);
    let said = breaking(clone.path(), 2, &["--against", "main"]);
    contains_all(
        &said,
        &[
            "error: there is no git ref, directory or lock `main`",
            "next: ",
            "`git fetch --depth 1 origin main:main`",
        ],
    );
    git(
        clone.path(),
        &["fetch", "--quiet", "--depth", "1", "origin", "main:refs/remotes/origin/main"],
    );
    let said = breaking(clone.path(), 1, &["--against", "main"]);
    contains_all(&said, &["break: shop.v1.Order.qty", "compared with origin/main ("]);
    assert!(!said.contains("this clone lacks the merge base"), "the merge has all of main: {said}");
}

#[test]
fn a_folder_without_qwerq_toml_has_a_contract_for_each_type() {
    let repository = Repository::new(&[("proto/shop/v1/order.proto", ORDER)]);
    contains_all(
        &breaking(repository.path(), 2, &["--against", "main"]),
        &["neither qwerq.toml nor a qwerq.lock in its directory", "next: give a directory"],
    );
    repository.edit("proto/shop/v1/order.proto", "int32 qty", "string qty");
    let said = breaking(repository.path(), 1, &["--from", "proto", "--against", "main"]);
    contains_all(&said, &["break: shop.v1.Order.qty", "shop.v1.Order: breaks the rule"]);

    // A queue that was declared later is compared with its type in the earlier files.
    repository.write("qwerq.toml", CONFIG);
    contains_all(
        &breaking(repository.path(), 1, &["--against", "main"]),
        &["break: shop.v1.Order.qty", "\norders: breaks the rule"],
    );

    // `--against` also accepts a directory.
    repository.write("old/shop/v1/order.proto", ORDER);
    contains_all(
        &breaking(repository.path(), 1, &["--against", "old"]),
        &["break: shop.v1.Order.qty", "compared with old\n"],
    );
}

#[test]
fn a_repository_that_follows_a_broker_compares_its_lock() {
    let broker = Broker::start(&["--compatibility", "none"]);
    let repository =
        Repository::new(&[("qwerq.toml", "[[output]]\nlang = \"rust\"\nout = \"queues\"\n")]);
    let register_and_generate = |text: &str| {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("order.proto");
        fs::write(&path, text).expect("the file can be written");
        run_ok(
            &broker,
            &[
                "schema",
                "register",
                "orders",
                "-p",
                &path.display().to_string(),
                "-m",
                "shop.v1.Order",
            ],
        );
        let mut command = broker.command(&["gen"]);
        let output = command.current_dir(repository.path()).finish();
        assert!(output.status.success(), "{output:?}");
    };
    register_and_generate(ORDER);
    contains_all(
        &breaking(repository.path(), 0, &["--against", "main"]),
        &["orders: new\n", ", which has no contracts\n"],
    );
    repository.commit();
    register_and_generate(&ORDER.replace("int32 qty", "string qty"));
    let args = ["--against", "HEAD", "--annotations", "github"];
    contains_all(
        &breaking(repository.path(), 0, &args),
        &["orders: follows its owner's change of shop.v1.Order.qty\n"],
    );

    // An explicit rule applies to other projects' contracts too.
    let said = breaking(repository.path(), 1, &[&args[..], &["--compatibility", "wire"]].concat());
    contains_all(
        &said,
        &[
            "break: shop.v1.Order.qty",
            "\n    version 1: int32 qty = 2",
            "::error file=qwerq.lock,line=",
        ],
    );

    // A project that sets the queue's options owns it.
    repository.edit(
        "qwerq.toml",
        "[[output]]",
        "[[queue]]\nname = 'orders'\nmax_deliveries = 3\n[[output]]",
    );
    contains_all(&breaking(repository.path(), 1, &args), &["break: shop.v1.Order.qty"]);

    // A lock alone is enough, and `--against` may name another lock.
    fs::remove_file(repository.path().join("qwerq.toml")).expect("it is there");
    fs::create_dir(repository.path().join("old")).expect("the folder can be made");
    for file in ["qwerq.lock", "qwerq.descriptors.binpb"] {
        let bytes = Command::new("git")
            .args(["show", &format!("HEAD:{file}")])
            .current_dir(repository.path())
            .finish()
            .stdout;
        fs::write(repository.path().join("old").join(file), bytes)
            .expect("the file can be written");
    }

    for old in ["HEAD", "old", "old/qwerq.lock"] {
        contains_all(
            &breaking(repository.path(), 1, &["--against", old]),
            &["break: shop.v1.Order.qty"],
        );
    }
}

#[test]
fn unreadable_contracts_or_bad_arguments_exit_with_2() {
    let repository = orders_repository();
    repository.edit("proto/shop/v1/order.proto", "string id", "text id");
    repository.commit();
    contains_all(
        &breaking(repository.path(), 2, &["--against", "main"]),
        &["the contracts of proto cannot be read", "proto/shop/v1/order.proto:5:"],
    );
    repository.edit("proto/shop/v1/order.proto", "text id", "string id");
    contains_all(
        &breaking(repository.path(), 2, &["--against", "HEAD"]),
        &["HEAD:proto/shop/v1/order.proto:5:", "next: compare with a commit"],
    );
    fs::create_dir(repository.path().join("main")).expect("the folder can be made");
    contains_all(
        &breaking(repository.path(), 2, &["--against", "main"]),
        &["`main` is both a path and a git ref", "--against refs/heads/main"],
    );
    breaking(repository.path(), 0, &["--against", "refs/heads/main"]);
    contains_all(
        &breaking(repository.path(), 2, &["--against", "./nowhere"]),
        &["there is no ./nowhere"],
    );
    breaking(
        repository.path(),
        2,
        &["--against", "refs/heads/main", "--compatibility", "everything"],
    );
    let mistyped = breaking(
        repository.path(),
        2,
        &["--against", "refs/heads/main", "--compatibility", "ordrs=source"],
    );
    contains_all(&mistyped, &["there is no queue `ordrs`"]);
}

#[test]
fn files_that_gen_skips_are_not_compared() {
    let repository = Repository::new(&[
        ("qwerq.toml", "from = \"proto\"\nexclude = [\"old\"]\n"),
        ("proto/qwerq.toml", "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n"),
        ("proto/shop/v1/order.proto", ORDER),
        ("proto/old/order.proto", &ORDER.replace("int32 qty", "string qty")),
        ("proto/draft.proto", "syntax = \"proto3\";\nmessage Draft {\n  text note = 1;\n}\n"),
    ]);
    contains_all(
        &breaking(repository.path(), 0, &["--against", "main"]),
        &["1 contract: nothing breaks"],
    );
    repository.edit("proto/shop/v1/order.proto", "int32 qty", "string qty");
    contains_all(
        &breaking(repository.path(), 1, &["--against", "main"]),
        &["break: shop.v1.Order.qty"],
    );
}

#[test]
fn a_missing_commit_is_reported_with_the_command_that_fetches_it() {
    let repository = orders_repository();
    let said =
        |folder: &Path, against: &str| breaking(folder, 2, &[&format!("--against={against}")]);
    // In a full clone the hint omits `--depth`, which would make it shallow.
    contains_all(
        &said(repository.path(), "v1.4"),
        &["git cannot find the commit `v1.4`", "`git fetch origin v1.4:v1.4`"],
    );
    contains_all(
        &said(repository.path(), "--all"),
        &["git cannot find the commit `--all`", "next: correct the name\n"],
    );
    repository.commit();
    let clone = tempfile::tempdir().expect("a temporary directory");
    git(
        clone.path(),
        &[
            "clone",
            "--quiet",
            "--depth",
            "1",
            &format!("file://{}", repository.path().display()),
            ".",
        ],
    );
    contains_all(
        &said(clone.path(), "HEAD^"),
        &["next: this is a shallow clone; fetch more history"],
    );
    contains_all(&said(clone.path(), "v1.4"), &["`git fetch --depth 1 origin tag v1.4`"]);
    fs::remove_dir_all(clone.path().join(".git")).expect("it is there");
    contains_all(
        &said(clone.path(), "main"),
        &["not a git repository", "next: run it in a clone that git can read"],
    );
}

#[test]
fn a_line_break_in_a_default_value_cannot_forge_an_annotation() {
    let order = "syntax = \"proto2\";\npackage shop.v1;\nmessage Order {\n  optional string id = 1 [default = \"a\\n::error::b\"];\n}\n";
    let repository = Repository::new(&[("qwerq.toml", CONFIG), ("proto/order.proto", order)]);
    repository.edit("proto/order.proto", "error::b", "error::c");
    let said = breaking(repository.path(), 1, &["--against", "main", "--annotations", "github"]);
    contains_all(&said, &["[default = \"a\\n::error::b\"]"]);
    assert_eq!(said.lines().filter(|line| line.starts_with("::")).count(), 1, "{said}");
}
