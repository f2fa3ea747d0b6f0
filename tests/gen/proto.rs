//! `lang = "proto"` and `--emit-proto`. `codegen/tests` runs protoc on such files, and `tests/grpc`
//! runs their stubs.

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines};
use crate::support::project::{NOBODY, Project, order, register};

const ORDERS: &str = "[[queue]]\nname = 'orders'\nmessage = 'shop.v1.Order'\n";
const OUTPUT: &str = "[[output]]\nlang = 'proto'\nout = 'out'\n";

fn shop(config: &str, more: &str) -> Project {
    let project = Project::new(config);
    project.write("shop/v1/order.proto", &order(more));
    project
}

/// Asserts that our own compiler accepts a file of the output, with all its imports.
fn assert_compiles(project: &Project, file: &str) {
    let out = project.path("out");
    if let Err(error) = qwerq_codegen::compile::compile(&out.join(file), &[out]) {
        panic!("{error}");
    }
}

#[test]
fn a_service_names_the_fingerprint_that_the_broker_registers() {
    let project = shop(&format!("{ORDERS}{OUTPUT}"), "  int64 total = 2; // In cents.\n");
    let dev = Broker::dev(project.folder.path(), &[]);
    assert!(dev.grpc.is_some(), "`dev` opens the port for this output");

    let queue = &json_lines(&dev, &["queue", "info", "orders", "--json"])[0];
    let fingerprint = queue["contract"]["fingerprint"].as_str().expect("it has a fingerprint");
    contains_all(
        &project.read("out/queues/orders.proto"),
        &[&format!("package qwerq.q_orders.c_{fingerprint};"), "service Orders {"],
    );
    contains_all(
        &project.read("out/shop/v1/order.proto"),
        &["// An order, as the shop takes it.\nmessage Order {", "  // In cents.\n  int64 total"],
    );
    assert_compiles(&project, "queues/orders.proto");
    project.ok(&dev.broker(), &["verify"]);
}

#[test]
fn a_service_says_that_its_contract_has_secret_fields() {
    let project = shop(&format!("{ORDERS}{OUTPUT}"), "  string card = 2 [debug_redact = true];\n");
    project.ok(NOBODY, &[]);
    contains_all(&project.read("out/queues/orders.proto"), &["_secret;\n"]);
    assert_compiles(&project, "queues/orders.proto");
}

#[test]
fn an_output_inside_the_source_folder_is_not_read_as_a_contract() {
    let project = shop(&format!("{ORDERS}{OUTPUT}"), "");
    project.ok(NOBODY, &[]);
    contains_all(&project.ok(NOBODY, &[]), &["0 written, 0 removed"]);

    project.write("shop/v1/order.proto", &order("  string note = 2;\n"));
    contains_all(&project.exits_with(1, NOBODY, &["--check"]), &["+  string note = 2;"]);
}

#[test]
fn a_subset_is_a_type_of_its_own_that_only_take_returns() {
    let more = "  string note = 2;\n  repeated Line lines = 3;\n  \
        message Line { string article = 1; uint32 quantity = 2; }\n";
    let subset = "subset.orders = ['id', 'lines.quantity']\n";
    let project = shop(&format!("{ORDERS}{OUTPUT}{subset}"), more);
    project.ok(NOBODY, &[]);

    let declaration = "\
//   reads: [\"id\", \"lines.quantity\"]
message OrdersSubset {
  message LinesSubset {
    uint32 quantity = 2;
  }
  string id = 1;
  repeated LinesSubset lines = 3;
}
";
    contains_all(
        &project.read("out/queues/orders.proto"),
        &[declaration, "  .shop.v1.Order body = 1;", "    OrdersSubset body = 1;"],
    );
    assert_compiles(&project, "queues/orders.proto");
}

#[test]
fn each_job_type_has_a_service_and_a_queue_of_calls_has_none() {
    let queues = "[[queue]]\njobs = 'shop.v1.Photos'\n[[queue]]\nservice = 'shop.v1.Pricing'\n";
    let project = Project::new(&format!("{queues}{OUTPUT}"));
    let services = "service Photos { rpc Resize(Order) returns (Order); rpc Tag(Order) returns \
        (Order); }\nservice Pricing { rpc Quote(Order) returns (Order); }\n";
    project.write("order.proto", &(order("") + services));
    project.ok(NOBODY, &[]);

    let manifest = project.read("out/.qwerq-gen");
    let files: Vec<&str> = manifest.lines().filter(|line| line.starts_with("queues/")).collect();
    assert_eq!(files, ["queues/photos_resize.proto", "queues/photos_tag.proto"]);
    contains_all(&project.read("out/queues/photos_tag.proto"), &["rpc Ack(PhotosTagAck)"]);
}

#[test]
fn a_new_queue_does_not_take_a_name_that_an_existing_service_derives() {
    let queue = |name: &str| ORDERS.replace("orders", name);
    let project = shop(&format!("{}{OUTPUT}", queue("chat.message")), "");
    project.ok(NOBODY, &[]);

    project.write("qwerq.toml", &format!("{}{}{OUTPUT}", queue("chat.message"), queue("chat")));
    contains_all(&project.exits_with(0, NOBODY, &[]), &["queue chat is emitted as `chat_queue`"]);
    contains_all(&project.read("out/queues/chat_message.proto"), &["service ChatMessage {"]);
    contains_all(&project.read("out/queues/chat_queue.proto"), &["service ChatQueue {"]);
}

#[test]
fn the_go_module_and_the_java_package_become_options() {
    let project = shop(&format!("{ORDERS}{OUTPUT}java_package = 'com.acme.queues'\n"), "");
    project.write("go.mod", "module example.com/shop\n");
    project.ok(NOBODY, &[]);
    for (file, option) in [
        ("queues/orders", "java_package = \"com.acme.queues\""),
        ("queues/orders", "go_package = \"example.com/shop/out/queues\""),
        ("qwerq/rpc/v1/rpc", "go_package = \"example.com/shop/out/qwerq/rpc/v1;rpcv1\""),
        ("shop/v1/order", "go_package = \"example.com/shop/out/shop/v1;shopv1\""),
    ] {
        contains_all(&project.read(&format!("out/{file}.proto")), &[option]);
    }
}

#[test]
fn keys_that_need_a_client_library_and_invalid_packages_are_refused() {
    for (key, exit, said) in [
        ("with = ['validate']", 2, "`with` does not apply"),
        ("files = { 'shop/' = 'x' }", 2, "`files` does not apply"),
        ("runtime = 'package'", 2, "`runtime` applies only"),
        ("java_package = 'a.class'", 1, "cannot be the Java package"),
    ] {
        let project = shop(&format!("{ORDERS}{OUTPUT}{key}\n"), "");
        contains_all(&project.exits_with(exit, NOBODY, &[]), &[said]);
    }
}

#[test]
fn differing_copies_of_a_file_become_one_and_contradictions_are_skipped() {
    let broker = Broker::start(&[]);
    register(&broker, "audit", "", &[]);
    register(&broker, "orders", "int64 total = 2;", &[]);
    let project = Project::new(OUTPUT);
    project.exits_with(0, &broker.broker(), &["--emit-proto", "plain"]);
    contains_all(&project.read("plain/order.proto"), &["// An order", "int64 total = 2;"]);

    project.exits_with(0, &broker.broker(), &[]);
    assert_compiles(&project, "queues/audit.proto");
    register(&broker, "abandoned", "string total = 2;", &[]);
    contains_all(&project.exits_with(0, &broker.broker(), &[]), &["no client for abandoned"]);
    contains_all(&project.read("out/order.proto"), &["int64 total = 2;"]);
}

#[test]
fn files_of_one_name_are_renamed_and_a_copy_at_another_path_imports_the_original() {
    let broker = Broker::start(&[]);
    let project = Project::new(OUTPUT);
    for (queue, file, package) in
        [("a", "a/events.proto", "a"), ("b", "b/events.proto", "b"), ("c", "c/old.proto", "a")]
    {
        project.write(file, &format!("syntax = 'proto3'; package {package}; message Event {{}}"));
        let path = project.path(file).display().to_string();
        let message = format!("{package}.Event");
        let done = broker.run(&["contract", "register", "-q", queue, "-p", &path, "-m", &message]);
        assert!(done.status.success(), "{done:?}");
    }
    project.exits_with(0, &broker.broker(), &[]);

    let imports = ["a", "b", "c"].map(|queue| format!("import 'queues/{queue}.proto';"));
    let all = format!("syntax = 'proto3'; import 'events.proto'; {}", imports.concat());
    project.write("out/all.proto", &all);
    assert_compiles(&project, "all.proto");
}
