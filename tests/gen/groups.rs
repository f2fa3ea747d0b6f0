//! Declared groups: where `gen` takes them from, and their constants. `codegen/tests/toolchains`
//! compiles those of Rust.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stderr, stdout};
use crate::support::project::{
    NOBODY, Project, RUST_FROM_PROTO, broker_with_orders, order, register,
};
use crate::support::{go, node, python};

const RUST: &str = "[[output]]\nlang = \"rust\"\nout = \"src/queues\"\n";

fn tables(groups: &[&str]) -> String {
    groups.iter().map(|group| format!("\n[[queue.group]]\nname = \"{group}\"\n")).collect()
}

fn from_proto(config: &str) -> Project {
    let project = Project::new(config);
    project.write("proto/shop/v1/order.proto", &order(""));
    project
}

#[test]
fn the_lock_has_the_groups_in_comments_and_check_sees_a_changed_list() {
    let project = from_proto(RUST_FROM_PROTO);
    project.ok(NOBODY, &[]);
    let before = project.files();
    let lock = project.read("qwerq.lock");

    project.write("qwerq.toml", &format!("{RUST_FROM_PROTO}{}", tables(&["mailer", "billing"])));
    contains_all(
        &project.exits_with(1, NOBODY, &["--check"]),
        &["+# group billing of queue orders", "pub const BILLING"],
    );
    project.exits_with(1, NOBODY, &["--locked"]);
    project.ok(NOBODY, &[]);
    let added = "\n# The declared consumer groups:\n# group billing of queue orders\n# group \
        mailer of queue orders\n";
    assert_eq!(project.read("qwerq.lock"), lock + added);

    project.ok(NOBODY, &["--check"]);
    project.ok(NOBODY, &["--locked", "--lang", "rust", "--out", "other"]);
    let groups = |folder: &str| {
        let clients = project.read(&format!("{folder}/clients.rs"));
        clients.split_once("pub mod groups").expect("it has the groups").1.to_owned()
    };
    assert_eq!(groups("other"), groups("src/queues"));
    fs::remove_dir_all(project.path("other")).expect("it was written");

    project.write("qwerq.toml", RUST_FROM_PROTO);
    contains_all(
        &project.exits_with(1, NOBODY, &["--check"]),
        &["-# group mailer of queue orders"],
    );
    project.ok(NOBODY, &[]);
    assert_eq!(project.files(), before);
}

#[test]
fn declared_groups_come_from_the_broker_unless_the_file_lists_its_own() {
    let broker = broker_with_orders();
    let project = Project::new(RUST);
    register(&broker, "mails", "", &[]);
    for queue in ["orders", "mails"] {
        run_ok(&broker, &["group", "create", "billing", "-q", queue]);
    }

    run_ok(&broker, &["queue", "update", "orders", "--groups", "declared"]);
    let groups = || {
        project
            .read("qwerq.lock")
            .lines()
            .filter(|line| line.starts_with("# group"))
            .collect::<Vec<_>>()
            .join("\n")
    };
    project.ok(&broker.broker(), &[]);
    assert_eq!(groups(), "# group billing of queue orders, from the broker");
    project.ok(NOBODY, &["--check"]);

    project.write(
        "qwerq.toml",
        &format!("{RUST}\n[[queue]]\nname = \"orders\"\n{}", tables(&["audit"])),
    );
    project.exits_with(1, NOBODY, &["--check"]);
    project.ok(&broker.broker(), &[]);
    assert_eq!(groups(), "# group audit of queue orders");

    project.write("qwerq.toml", RUST);
    project.exits_with(1, NOBODY, &["--check"]);
    project.ok(&broker.broker(), &[]);

    let admin = run_ok(&broker, &["token", "create", "ops", "--admin", "--yes"]);
    let token = run_ok(
        &broker,
        &["token", "create", "billing", "--consume", "*:billing", "--auth-token", admin.trim()],
    );
    contains_all(
        &project.exits_with(0, &broker.broker(), &["--auth-token", token.trim()]),
        &["lacks the `check` permission for orders", "0 written"],
    );
}

#[test]
fn a_constant_never_stands_for_another_group_than_before() {
    let project = from_proto(&format!("{RUST_FROM_PROTO}{}", tables(&["billing.eu"])));
    project.ok(NOBODY, &[]);
    assert!(
        project
            .read("src/queues/clients.rs")
            .contains("pub const BILLING_EU: &str = \"billing.eu\";")
    );

    project.write(
        "qwerq.toml",
        &format!("{RUST_FROM_PROTO}{}", tables(&["billing.eu", "billing-eu"])),
    );
    contains_all(
        &project.exits_with(0, NOBODY, &[]),
        &["billing.eu is `billing_eu_x", "billing-eu is `billing_eu_x"],
    );
    assert!(!project.read("src/queues/clients.rs").contains("BILLING_EU:"));
}

/// Generates the queue `orders` and some untyped queues into `out`. Their group names are keywords,
/// begin with a digit, or differ only in punctuation or case.
fn generate(lang: &str, out: &Path) {
    let groups = tables(&["billing", "1st", "class", "constructor", "None", "a-b", "a.b", "A_B"]);
    let others = ["2fa", "x2fa", "none", "final", "groups", "a-b", "a.b"]
        .map(|queue| format!("\n[[queue]]\nname = \"{queue}\"\n{groups}"));
    let project = Project::new(&format!(
        "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n{groups}{}",
        others.concat()
    ));
    project.write("shop/v1/order.proto", &order(""));
    let mut command = Command::new(binary());
    let generated = command
        .args(["gen", "--strict=false", "--lang", lang, "--from"])
        .arg(project.folder.path())
        .arg("--out")
        .arg(out)
        .finish();
    assert!(generated.status.success(), "{}", stderr(&generated));
}

/// Runs a program that prints three constants, and then the error of a worker whose group the
/// broker does not have.
fn run(program: &mut Command, folder: &Path) {
    let broker = broker_with_orders();
    run_ok(&broker, &["queue", "update", "orders", "--groups", "declared"]);
    let output = program.arg(broker.broker()).current_dir(folder).finish();
    let said = stdout(&output) + &stderr(&output);
    contains_all(
        &said,
        &[
            "billing 1st class\n",
            "the worker failed: ",
            "has no group `billing`, and its groups must be declared",
        ],
    );
}

#[test]
fn typescript_group_constants_compile_and_run() {
    let Some(modules) = node::node_modules() else { return };
    let folder = node::project(&modules);
    generate("typescript", &folder.path().join("src/queues"));
    let program = r#"import { connect, groups, type Queues } from "./queues/index.js";
        import { Worker } from "./queues/qwerq/worker.js";
        export const loop = (queues: Queues) => queues.orders.consume({ group: groups.orders.billing });
        // @ts-expect-error: there is no such group
        groups.orders.biling;
        console.log(groups.orders.billing, groups._2fa._1st, groups.groups.class);
        const queues = await connect(process.argv[2] ?? "");
        const worker = new Worker(queues);
        worker.handle(queues.orders, async () => {}, { group: groups.orders.billing });
        await worker.run().catch((error: unknown) => console.log(`the worker failed: ${String(error)}`));
        await queues.close();"#;
    fs::write(folder.path().join("src/main.ts"), program).expect("writable");
    node::compile(&modules, folder.path());
    run(Command::new("node").arg("build/main.js"), folder.path());
}

#[test]
fn python_group_constants_type_check_and_run() {
    let Some(python) = python::interpreter() else { return };
    let folder = tempfile::tempdir().expect("a temporary directory");
    generate("python", &folder.path().join("queues"));
    let program = r#"
import sys
from queues import ORDERS, Groups, Queues, qwerq

def loop(queues: Queues) -> object:
    return queues.orders.consume(group=Groups.Orders.BILLING)

print(Groups.Final.BILLING, Groups._2fa._1ST, Groups.None_.CLASS)
worker = qwerq.Worker(sys.argv[1])

@worker.handler(ORDERS, group=Groups.Orders.BILLING)
async def bill(message: object) -> None: ...

try:
    worker.run()
except Exception as error:
    print("the worker failed:", error)
"#;
    fs::write(folder.path().join("main.py"), program).expect("writable");
    python::check_types(&python, folder.path());
    run(Command::new(python).arg("main.py"), folder.path());
}

#[test]
fn go_group_constants_compile_and_run() {
    if go::is_missing() {
        return;
    }
    let folder = go::module("example.com/shop");
    generate("go", &folder.path().join("queues"));
    let program = r#"package main
        import ("context"; "fmt"; "os"; "example.com/shop/queues"; "example.com/shop/queues/qwerq"; shopv1 "example.com/shop/queues/shop/v1")
        func main() {
            fmt.Println(queues.OrdersGroup_Billing, queues.X_2faGroup_1st, queues.X2faGroup_Class)
            c, err := queues.Dial(context.Background(), os.Args[1])
            if err != nil { panic(err) }
            bill := func(context.Context, *qwerq.Message[*shopv1.Order]) error { return nil }
            worker := qwerq.Worker{Handlers: []qwerq.Handler{c.Orders.Handler(bill, qwerq.Group(queues.OrdersGroup_Billing))}}
            fmt.Println("the worker failed:", worker.Run(context.Background()))
        }"#;
    fs::write(folder.path().join("main.go"), program).expect("writable");
    run(Command::new("go").args(["run", "."]), folder.path());
    let formatted = Command::new("gofmt")
        .args(["-d", "queues/queues.go"])
        .current_dir(folder.path())
        .output()
        .expect("gofmt starts");
    assert_eq!((formatted.status.success(), stdout(&formatted)), (true, String::new()));
}
