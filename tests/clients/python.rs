//! Runs `tests/data/python/shop.py`, which uses the generated Python client as a service would,
//! against a real broker.
//!
//! `codegen/tests/python.rs` checks the generated text. The runtime's own tests cover lost
//! connections.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::disturbances;
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::examples::{broker_with_contract, register_payments, register_reports};
use crate::support::page::Page;
use crate::support::project::broker_with_examples;
use crate::support::python::{check_types, interpreter};

const TOKEN: &str = "a token";

fn data(name: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(name)
}

/// Generates `queues` in a folder and puts a program beside it.
fn project(broker: &Broker, program: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let out = folder.path().join("queues");
    for further in [&[][..], &["--check"]] {
        let gen_python = [
            &[
                "gen",
                "--strict=false",
                "--lang",
                "python",
                "--out",
                out.to_str().expect("a path in UTF-8"),
            ],
            further,
        ]
        .concat();
        let generated = broker.command(&gen_python).env("QWERQ_AUTH_TOKEN", TOKEN).finish();
        assert!(generated.status.success(), "{generated:?}");
    }
    fs::copy(data("python").join(program), folder.path().join(program)).expect("copied");
    folder
}

#[test]
fn a_program_publishes_consumes_works_serves_and_calls() {
    let Some(python) = interpreter() else { return };
    let broker = Broker::start(&["--auth-token", TOKEN]);
    let proto = data("go/shop.proto");
    let register = |further: &[&str]| {
        let arguments =
            [&["schema", "register", "-p", proto.to_str().expect("a path in UTF-8")], further]
                .concat();
        let registered = broker.command(&arguments).env("QWERQ_AUTH_TOKEN", TOKEN).finish();
        assert!(registered.status.success(), "{registered:?}");
    };
    for queue in ["orders", "handled", "many"] {
        register(&["-q", queue, "-m", "shop.v1.Order"]);
    }

    register(&["--service", "shop.v1.Pricing"]);
    let project = project(&broker, "shop.py");
    check_types(&python, project.path());
    let mut program = Command::new(python);
    program
        .arg("shop.py")
        .current_dir(project.path())
        .env("QWERQ_BROKER", broker.broker())
        .env("QWERQ_AUTH_TOKEN", TOKEN);
    let ended = program.finish();
    assert!(
        ended.status.success() && ended.stdout == b"done\n",
        "{}",
        String::from_utf8_lossy(&ended.stderr)
    );
}

#[test]
fn a_broker_without_contracts_gives_an_untyped_client() {
    let Some(python) = interpreter() else { return };
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let out = folder.path().join("queues");
    let generated = broker.run(&[
        "gen",
        "--strict=false",
        "--lang",
        "python",
        "--out",
        out.to_str().expect("a path in UTF-8"),
    ]);
    assert!(generated.status.success(), "{generated:?}");

    let text = "from queues import sync\nimport os\nwith sync.connect(os.environ['QWERQ_BROKER']) \
        as q:\n    print(q.client.queue('orders').publish(b'x').seq)\n";
    fs::write(folder.path().join("program.py"), text).expect("writable");
    let ended = Command::new(python)
        .arg("program.py")
        .current_dir(folder.path())
        .env("QWERQ_BROKER", broker.broker())
        .finish();
    assert!(
        ended.status.success() && ended.stdout == b"0\n",
        "{}",
        String::from_utf8_lossy(&ended.stderr)
    );
}

#[test]
fn an_output_with_the_runtime_as_a_package_has_the_right_types() {
    // An ignore that is not needed is an error, so the last lines also prove that the type of a
    // reply is checked.
    const PROGRAM: &str = "from queues import PRICING_GET_QUOTE, qwerq, sync
from queues.shop.v1.pricing_pb2 import Quote, QuoteRequest

depth: int = sync.connect().client.admin.queue_info('orders').depth
answer = qwerq.Worker().call_handler(PRICING_GET_QUOTE)
async def right(request: qwerq.Request[QuoteRequest]) -> Quote: return Quote()
async def wrong(request: qwerq.Request[QuoteRequest]) -> QuoteRequest: return request.body
answer(right)
answer(wrong)  # type: ignore[arg-type]
";
    let Some(python) = interpreter() else { return };
    let folder = tempfile::tempdir().expect("a temporary directory");
    let arguments =
        ["gen", "--strict=false", "--lang", "python", "--runtime", "package", "--out", "queues"];
    let generated =
        broker_with_examples("orders").command(&arguments).current_dir(folder.path()).finish();
    assert!(generated.status.success(), "{generated:?}");

    let settings = concat!(
        "[mypy]\nmypy_path = ",
        env!("CARGO_MANIFEST_DIR"),
        "/sdk-templates/python/runtime\n"
    );
    fs::write(folder.path().join("mypy.ini"), settings).expect("writable");
    fs::write(folder.path().join("program.py"), PROGRAM).expect("writable");
    check_types(&python, folder.path());
}

#[test]
fn the_commands_of_the_page_run_and_its_code_has_the_right_types() {
    // Declares the names that the snippets use. The page's first block is the module `worker`.
    const GIVEN: &str = "import functools
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager

import queues
from queues import qwerq, sync
from queues.qwerq import testing
from queues.shop.v1.order_pb2 import Order
from queues.shop.v1.pricing_pb2 import Quote, QuoteRequest
from queues.shop.v1.report_pb2 import Report, ReportRequest
from worker import worker

class settings:
    QWERQ_ADDRESS = 'localhost:9876'

class transaction:
    @staticmethod
    def on_commit(act: Callable[[], object]) -> None: ...

async def page(
    q: queues.Queues,
    connect_database: Callable[[], AbstractAsyncContextManager[None]],
    seen_before: Callable[[qwerq.MessageId], Awaitable[bool]],
    invoice: Callable[[queues.Queues, Order], Awaitable[None]],
) -> None:
";
    let Some(python) = interpreter() else { return };
    let folder = tempfile::tempdir().expect("a temporary directory");
    let page = Page::read("docs/clients/python.md");
    let broker = broker_with_examples("orders");
    register_reports(&broker);
    register_payments(&broker);
    crate::job_routers::apply(&broker);
    page.run(&broker, folder.path(), |_| {});
    for (at, block) in page.code("python").iter().enumerate() {
        let name = if at == 0 { "worker.py".to_owned() } else { format!("line_{}.py", block.line) };
        let is_module = block.text.starts_with("import ") || block.text.starts_with("from ");
        let lines = block
            .text
            .lines()
            .map(|line| if is_module { format!("{line}\n") } else { format!("    {line}\n") });
        let text: String =
            std::iter::once(if is_module { "" } else { GIVEN }.to_owned()).chain(lines).collect();
        fs::write(folder.path().join(name), text).expect("the folder is ours");
    }

    check_types(&python, folder.path());
    let tests = page.code("python").into_iter().filter(|block| block.text.contains("def test_"));
    let files: Vec<String> = tests.map(|block| format!("line_{}.py", block.line)).collect();
    assert!(!files.is_empty(), "the page shows a test");
    let tested = Command::new(&python)
        .args(["-m", "pytest"])
        .args(files)
        .current_dir(folder.path())
        .finish();
    assert!(tested.status.success(), "{}", String::from_utf8_lossy(&tested.stdout));
}

#[test]
fn a_worker_survives_every_disturbance_and_loses_nothing() {
    let Some(python) = interpreter() else { return };
    let project = project(&broker_with_contract(), "worker.py");
    disturbances::survives(|| {
        let mut command = Command::new(&python);
        command.arg(project.path().join("worker.py"));
        command
    });
}
