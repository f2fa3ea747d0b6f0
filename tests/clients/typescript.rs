//! Generated TypeScript against a real broker. `tests/data/typescript/conversation.test.ts` and the
//! example's services are compiled with a generated client and run by Node.
//!
//! sdk-templates/typescript/runtime pins tsc and Node's types. Without them the tests are skipped,
//! or fail in CI.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::disturbances;
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::examples::{self, START_MODES, broker_with_contract, with_contract};
use crate::support::node::{compile, node_modules, project, try_compile};
use crate::support::page::Page;
use crate::support::program::Program;
use crate::support::project::broker_with_examples;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Registers a contract of kitchen.proto.
fn register(broker: &Broker, token: &str, arguments: &[&str]) {
    let proto = root().join("tests/data/typescript/kitchen.proto");
    let mut command =
        broker.command(&["schema", "register", "-p", proto.to_str().expect("a path in UTF-8")]);
    let done = command.args(arguments).env("QWERQ_AUTH_TOKEN", token).finish();
    assert!(done.status.success(), "{done:?}");
}

fn generate(broker: &Broker, token: &str, out: &Path, further: &[&str]) -> std::process::Output {
    let mut command = broker.command(&[
        "gen",
        "--strict=false",
        "--lang",
        "typescript",
        "--out",
        out.to_str().expect("a path in UTF-8"),
    ]);
    command.args(further).env("QWERQ_AUTH_TOKEN", token).finish()
}

#[test]
fn the_generated_typescript_client_passes_its_tests_against_a_broker() {
    let Some(modules) = node_modules() else { return };
    let token = "s3cret";
    let broker = Broker::start_with(&[], &[("QWERQ_AUTH_TOKEN", token)]);
    register(&broker, token, &["-q", "everything", "-m", "kitchen.v1.Everything"]);
    register(&broker, token, &["-q", "bulk", "-m", "kitchen.v1.Everything"]);
    register(
        &broker,
        token,
        &["-q", "kitchen.ask_cook", "-m", "kitchen.v1.Question", "--reply", "kitchen.v1.Answer"],
    );

    let folder = project(&modules);
    let src = folder.path().join("src");
    let generated = generate(&broker, token, &src.join("queues"), &[]);
    assert!(generated.status.success(), "{generated:?}");
    fs::copy(
        root().join("tests/data/typescript/conversation.test.ts"),
        src.join("conversation.test.ts"),
    )
    .expect("copied");
    compile(&modules, folder.path());

    let test = Command::new("node")
        .args(["--test", "build/conversation.test.js"])
        .current_dir(folder.path())
        .env("QWERQ_BROKER", broker.broker())
        .env("QWERQ_TOKEN", token)
        .finish();
    assert!(test.status.success(), "{}", String::from_utf8_lossy(&test.stdout));
}

#[test]
fn a_second_run_writes_nothing_and_check_passes() {
    let broker = Broker::start(&[]);
    register(&broker, "", &["-q", "everything", "-m", "kitchen.v1.Everything"]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    for (further, said) in [
        (&[][..], "0 removed, 0 unchanged\n"),
        (&[], "0 written, 0 removed, "),
        (&["--check"], "is up to date\n"),
    ] {
        let done = generate(&broker, "", folder.path(), further);
        assert!(
            done.status.success() && String::from_utf8_lossy(&done.stdout).contains(said),
            "{done:?}"
        );
    }

    // The suffix also applies to the runtime's imports.
    let done = generate(&broker, "", folder.path(), &["--import-suffix", "ts"]);
    assert!(done.status.success());
    for entry in fs::read_dir(folder.path().join("qwerq")).expect("the runtime") {
        let text = fs::read_to_string(entry.expect("an entry").path()).expect("text");
        assert!(
            !text.lines().any(|line| line.contains("from \"./") && line.ends_with(".js\";")),
            "{text}"
        );
    }
}

#[test]
fn imports_have_no_suffix_in_a_project_of_next_js() {
    let broker = Broker::start(&[]);
    register(&broker, "", &["-q", "everything", "-m", "kitchen.v1.Everything"]);
    let index = |files: &[(&str, &str)], further: &[&str]| {
        let folder = tempfile::tempdir().expect("a temporary directory");
        for (name, text) in files {
            fs::write(folder.path().join(name), text).expect("the folder is ours");
        }
        let out = folder.path().join("src/queues");
        assert!(generate(&broker, "", &out, further).status.success());
        fs::read_to_string(out.join("index.ts")).expect("it was written")
    };
    let bare = "\"./queues\"";
    let js = "\"./queues.js\"";
    let next = ("package.json", "\u{feff}{ \"dependencies\": { \"next\": \"16\" } }");
    assert!(index(&[next], &[]).contains(bare));
    assert!(
        index(&[("next.config.mjs", ""), ("tsconfig.json", "{} // not \"nodenext\"")], &[])
            .contains(bare)
    );
    assert!(index(&[next], &["--import-suffix", "js"]).contains(js));
    assert!(
        index(
            &[next, ("tsconfig.json", r#"{ "compilerOptions": { "module": "NodeNext" } }"#)],
            &[]
        )
        .contains(js)
    );
    assert!(index(&[("package.json", "{}")], &[]).contains(js));
}

#[test]
fn an_existing_output_keeps_its_import_suffix_unless_a_flag_changes_it() {
    let broker = Broker::start(&[]);
    register(&broker, "", &["-q", "everything", "-m", "kitchen.v1.Everything"]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    fs::write(folder.path().join("next.config.mjs"), "").expect("the folder is ours");
    let out = folder.path().join("queues");

    for (suffix, import) in
        [("js", "\"./queues.js\""), ("ts", "\"./queues.ts\""), ("none", "\"./queues\"")]
    {
        for flags in [&["--import-suffix", suffix][..], &["--check"], &[]] {
            assert!(generate(&broker, "", &out, flags).status.success(), "{suffix}: {flags:?}");
        }
        assert!(
            fs::read_to_string(out.join("index.ts")).expect("it was written").contains(import),
            "{suffix}"
        );
    }
}

/// A team may generate a separate output for each part of a program.
#[test]
fn two_outputs_of_one_program_share_a_connection_and_errors() {
    const PROGRAM: &str = r#"
        import { connect } from "./billing/index.js";
        import { Queues, RefusedError } from "./shipping/index.js";

        await using billing = await connect(process.env["QWERQ_BROKER"] ?? "");
        const shipping = new Queues(billing.client);
        console.log((await shipping.orders.publish({ id: "o-1" })).seq);
        const refused: unknown = await billing.client.publish("orders", Uint8Array.of(8, 1)).catch((error: unknown) => error);
        console.log(refused instanceof RefusedError ? refused.path : refused);
    "#;
    let Some(modules) = node_modules() else { return };
    let broker = broker_with_contract();
    let project = project(&modules);
    let src = project.path().join("src");
    for output in ["billing", "shipping"] {
        assert!(generate(&broker, "", &src.join(output), &[]).status.success());
    }

    fs::write(src.join("main.ts"), PROGRAM).expect("the folder is ours");
    compile(&modules, project.path());
    let mut node = Command::new("node");
    let program = Program::start(node.arg("build/main.js").current_dir(project.path()), &broker);
    assert_eq!(program.rest(), ["0n", "id"]);
}

#[test]
fn a_consumer_bills_published_orders_and_retries_a_failure() {
    let Some(modules) = node_modules() else { return };
    let project = project(&modules);
    examples::generate(&examples::orders_fixture("typescript"), project.path());
    compile(&modules, project.path());
    for start in START_MODES {
        let broker = with_contract(start);
        let start = |service: &str, argument: &str, rights: &[&str]| {
            let mut command = broker.service("node", rights);
            Program::start(
                command
                    .args([&format!("build/{service}.js"), argument])
                    .current_dir(project.path()),
                &broker,
            )
        };
        let mut consumer = start("consumer", "", &["--consume", "orders"]);
        assert_eq!(consumer.line(), "waiting for orders");

        let published = start("publisher", "3", &["--publish", "orders"]).rest();
        let [first, second, third, refused] = &published[..] else { panic!("{published:?}") };
        for (line, order) in [(first, "o-1"), (second, "o-2"), (third, "o-3")] {
            assert!(line.starts_with(&format!("published {order} as ")), "{line}");
        }

        assert!(
            refused.starts_with("refused: schema-violation: field `id` (string) has wire type 0"),
            "{refused}"
        );
        let seen: Vec<String> = (0..4).map(|_| consumer.line()).collect();
        let problem = "cannot bill o-3, attempt 1: the payment provider wants more time";
        assert_eq!(
            seen,
            ["billed o-1, attempt 1", "billed o-2, attempt 1", problem, "billed o-3, attempt 2"]
        );

        consumer.interrupt();
        assert_eq!(consumer.rest(), ["stopped"]);
        // Closing waits for the acks to be confirmed, so the queue is empty.
        assert_eq!(broker.metric("qwerq_queue_depth{queue=\"orders\"}"), 0.0);
    }
}

#[test]
fn a_worker_survives_broker_kills_lost_connections_and_redeployments() {
    let Some(modules) = node_modules() else { return };
    let broker = broker_with_contract();
    let project = project(&modules);
    let src = project.path().join("src");
    assert!(generate(&broker, "", &src.join("queues"), &[]).status.success());
    fs::copy(root().join("tests/data/typescript/worker.ts"), src.join("worker.ts"))
        .expect("copied");
    compile(&modules, project.path());
    disturbances::survives(|| {
        let mut command = Command::new("node");
        command.arg(project.path().join("build/worker.js"));
        command
    });
}

mod slow {
    use super::*;

    #[test]
    fn the_commands_of_the_page_run_and_its_code_compiles() {
        // Declares the connection from the first block, and the other names that later blocks use.
        const GIVEN: &str = "import { connect } from \"./queues/index.js\";\nawait using q = await \
            connect(\"localhost:9876\");\ndeclare const orders: \
            { id: string; customer: string; totalCents: bigint }[];\n";
        let Some(modules) = node_modules() else { return };
        let broker = broker_with_examples("orders");
        examples::register_reports(&broker);
        examples::register_payments(&broker);
        crate::job_routers::apply(&broker);
        let page = Page::read("docs/clients/typescript.md");
        let folder = project(&modules);
        page.run(&broker, folder.path(), |_| {});
        let blocks = page.code("ts");
        assert!(blocks.len() >= 3, "the page shows code");
        for (at, block) in blocks.iter().enumerate() {
            let given = if at == 0 { "" } else { GIVEN };
            let file = format!("src/line-{}.ts", block.line);
            let code = block.text.replace("\"localhost:9876\"", "process.env[\"QWERQ_BROKER\"]!");
            fs::write(folder.path().join(file), format!("{given}{code}"))
                .expect("the folder is ours");
        }
        compile(&modules, folder.path());

        // The first block is a complete worker, and the page's commands have published its order.
        let built = folder.path().join(format!("build/line-{}.js", blocks[0].line));
        let mut worker = Program::start(Command::new("node").arg(built), &broker);
        let line = worker.line();
        assert!(line.starts_with("990 cents from tok-1 "), "{line}");
        worker.interrupt();
        assert!(worker.rest().is_empty());
    }

    /// Installs the runtime from its packed file, and uses it from ES modules and CommonJS.
    #[test]
    fn the_packed_runtime_works_in_an_empty_project() {
        const PUBLISHER: &str = r#"
        import { connect } from "./queues/index.js";

        await using queues = await connect(process.env["QWERQ_BROKER"] ?? "");
        console.log((await queues.orders.publish({ id: "o-1" })).seq);
    "#;
        const CONSUMER: &str = r#"
        import { Worker } from "qwerq/worker";

        import { connect } from "./queues/index.js";

        const worker = new Worker(await connect(process.env["QWERQ_BROKER"] ?? "", { worker: true }));
        worker.handle("orders", ({ payload }) => {
          console.log(payload.length);
          void worker.stop();
        });
        await worker.run();
    "#;
        const COMMON: &str = r#"
        const { connectClient, RefusedError } = require("qwerq");

        connectClient(process.env.QWERQ_BROKER).then(async (client) => {
          const refused = await client.publish("orders", Uint8Array.of(8, 1)).catch((error) => error);
          console.log(refused instanceof RefusedError);
          await client.close();
        });
    "#;
        let Some(modules) = node_modules() else { return };
        let broker = broker_with_contract();
        let project = tempfile::tempdir().expect("a temporary directory");
        let npm = |folder: &Path, arguments: &[&str]| {
            let done = Command::new("npm").args(arguments).current_dir(folder).finish();
            assert!(
                done.status.success(),
                "npm {arguments:?}: {}",
                String::from_utf8_lossy(&done.stderr)
            );
        };
        let folder = project.path();
        npm(
            &modules.join(".."),
            &["pack", "--silent", "--pack-destination", folder.to_str().expect("a path in UTF-8")],
        );
        let packed = concat!("./qwerq-", env!("CARGO_PKG_VERSION"), ".tgz");
        fs::write(folder.join("package.json"), r#"{ "type": "module" }"#)
            .expect("the folder is ours");
        npm(folder, &["install", "--no-audit", "--no-fund", "--prefer-offline", packed]);

        let src = folder.join("src");
        let generated = generate(&broker, "", &src.join("queues"), &["--runtime", "package"]);
        assert!(generated.status.success(), "{generated:?}");
        assert!(!src.join("queues/qwerq").exists(), "the runtime is the package");
        for (name, text) in
            [("publisher.ts", PUBLISHER), ("consumer.ts", CONSUMER), ("common.cjs", COMMON)]
        {
            fs::write(src.join(name), text).expect("the folder is ours");
        }

        compile(&modules, folder);
        let run = |program: &str| {
            Program::start(Command::new("node").arg(program).current_dir(folder), &broker).rest()
        };
        assert_eq!(run("build/publisher.js"), ["0n"]);
        assert_eq!(run("build/consumer.js"), ["5"]);
        assert_eq!(run("src/common.cjs"), ["true"]);

        // Code generated for an incompatible runtime version does not compile.
        let queues = src.join("queues/queues.ts");
        let text = fs::read_to_string(&queues).expect("it was written");
        fs::write(&queues, text.replace("ClientFor<\"", "ClientFor<\"0.9.0\">; // "))
            .expect("the folder is ours");
        let said = try_compile(&modules, folder).expect_err("the runtime does not fit");
        assert!(
            said.contains("Type '\"0.9.0\"' does not satisfy the constraint 'GeneratedFor'"),
            "{said}"
        );
    }
}
