//! The examples, the `orders` fixtures, and brokers that have their contracts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::broker::{Broker, binary};
use super::child::Finish;
use super::cli::run_ok;

/// The folder of an example.
pub fn folder(name: &str) -> PathBuf {
    crate::root().join("examples").join(name)
}

/// The folder of the fixture that publishes and bills orders in `rust`, `go` or `typescript`.
pub fn orders_fixture(language: &str) -> PathBuf {
    crate::root().join("tests/data/orders").join(language)
}

/// Copies a project that commits no generated code from `sources` into `project`, and generates its code
/// there from its lock.
pub fn generate(sources: &Path, project: &Path) {
    copy_sources(sources, project);
    let generated = Command::new(binary()).args(["gen", "--locked"]).current_dir(project).finish();
    assert!(
        generated.status.success(),
        "{}: {generated:?}; if the lock is stale, run `cargo xtask bless`",
        sources.display()
    );
}

/// Copies a folder, except for the folders that running an example creates. Another test may be
/// writing to those.
pub fn copy_sources(from: &Path, to: &Path) {
    const LEFT_OUT: [&str; 7] =
        ["queues", ".qwerq", "build", "target", "node_modules", ".venv", "__pycache__"];
    fs::create_dir_all(to).expect("the copy's folder can be made");
    for entry in fs::read_dir(from).expect("the folder is there") {
        let name = entry.expect("the folder can be listed").file_name();
        let from = from.join(&name);
        let to = to.join(&name);
        if from.is_file() {
            fs::copy(&from, &to).expect("the file can be copied");
        } else if !LEFT_OUT.iter().any(|left_out| name == *left_out) {
            copy_sources(&from, &to);
        }
    }
}

/// A function that starts a broker with extra flags.
type Start = fn(&[&str]) -> Broker;

/// The examples must work both with an open local broker and with a protected one, where each
/// service uses TLS and its own token.
pub const START_MODES: [Start; 2] = [Broker::start, Broker::protected];

/// An open broker that has the contract of `orders`.
pub fn broker_with_contract() -> Broker {
    with_contract(Broker::start)
}

/// A broker that has the contract of `orders`.
pub fn with_contract(start: Start) -> Broker {
    let broker = start(&[]);
    register(&broker, &orders_fixture("rust").join("proto"));
    broker
}

/// Registers the `orders` contract from the folder `protos`.
pub fn register(broker: &Broker, protos: &Path) {
    register_file(broker, protos, "shop/v1/order.proto", &["-q", "orders", "-m", "shop.v1.Order"]);
}

/// Creates the `reports` queue that the client pages use. It keeps records, and its contract has a
/// result type.
pub fn register_reports(broker: &Broker) {
    run_ok(broker, &["queue", "create", "reports", "--keep-finished", "1d"]);
    let contract = ["-q", "reports", "-m", "shop.v1.ReportRequest", "--result", "shop.v1.Report"];
    register_file(
        broker,
        &crate::root().join("tests/data/reports"),
        "shop/v1/report.proto",
        &contract,
    );
}

/// Registers the `payments` contract, which the client pages use to show field types.
pub fn register_payments(broker: &Broker) {
    let protos = crate::root().join("sdk-templates/rust/runtime/tests/payments/proto");
    let contract = ["-q", "payments", "-m", "shop.v1.Payment"];
    register_file(broker, &protos, "shop/v1/payment.proto", &contract);
}

/// A broker that has a contract for each rpc of the service of `request-reply`.
pub fn with_service(start: Start) -> Broker {
    let broker = start(&["--schema-mode", "strict"]);
    register_file(
        &broker,
        &folder("request-reply").join("proto"),
        "shop/v1/pricing.proto",
        &["--service", "shop.v1.Pricing"],
    );
    broker
}

/// A broker that has the stream of `stream-replay` and its contract.
pub fn with_stream(start: Start) -> Broker {
    let broker = start(&[]);
    run_ok(&broker, &["queue", "create", "movements", "--mode", "stream"]);
    register_file(
        &broker,
        &folder("stream-replay").join("proto"),
        "bank/v1/movement.proto",
        &["-q", "movements", "-m", "bank.v1.Movement"],
    );
    broker
}

/// Starts a strict broker with the contracts in the lock file of `rust-macros`.
pub fn with_shop(start: Start) -> Broker {
    let broker = start(&["--schema-mode", "strict"]);
    let applied = broker.command(&["apply"]).current_dir(folder("rust-macros")).finish();
    assert!(applied.status.success(), "{applied:?}");
    broker
}

fn register_file(broker: &Broker, protos: &Path, file: &str, further: &[&str]) {
    let file = protos.join(file);
    let [file, include] = [&file, protos].map(|path| path.to_str().expect("a path in UTF-8"));
    run_ok(broker, &[&["schema", "register", "-p", file, "-I", include], further].concat());
}
