//! `apply --check`, and the other checks of a required field, a removed rpc and a reused number.
//! `tests/clients/slow/deployments.rs` compares the verdicts with real deployments.

use qwerq_codegen::lock::Lock;
use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use super::{apply, command, exits_with, queue, trail};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok, stdout, words};
use crate::support::page::Page;
use crate::support::patience::until;
use crate::support::project::Project;
use crate::support::raw::Raw;

const ADMIN: &str = "the admin token";
const CHECK: [&str; 2] = ["apply", "--check"];
const TOTAL: &str = "int64 total_cents = 3;";
const RESERVED: &str = "reserved 3; reserved 'total_cents';";

/// A repository whose `shop.v1.Order` has these further fields. `keys` end the queue's table.
fn orders(keys: &str, fields: &str) -> Project {
    let project =
        Project::new(&format!("from = '.'\n{}{keys}\n", queue("orders", "shop.v1.Order")));
    let message = format!("message Order {{\n  string id = 1;\n  {fields}\n}}\n");
    project.write("order.proto", &format!("syntax = 'proto3';\npackage shop.v1;\n{message}"));
    project
}

/// Returns the fingerprint that a client generated from the project declares.
fn fingerprint(project: &Project, queue: &str) -> bytes::Bytes {
    project.run_in("", 0, &["gen"]);
    let lock = Lock::of_earlier_run(&project.path(""));
    lock.contract(queue).expect("the project declares the queue").fingerprint.to_vec().into()
}

fn connect(broker: &Broker, name: &str) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: qwerq_proto::PROTOCOL_VERSION,
        max_protocol: qwerq_proto::PROTOCOL_VERSION,
        client_name: name.to_owned(),
        client_version: "1.4".to_owned(),
        token: ADMIN.to_owned(),
        ..wire::Hello::default()
    };
    raw.send(Opcode::Hello, None, &hello);
    raw.expect::<wire::HelloAck>(Opcode::HelloAck);
    raw
}

fn consumer(broker: &Broker, name: &str, project: &Project) -> Raw {
    let mut raw = connect(broker, name);
    raw.consume_as(&wire::Consume {
        subscription: 1,
        queue: "orders".to_owned(),
        prefetch: 1,
        contract: fingerprint(project, "orders"),
        ..wire::Consume::default()
    });
    raw
}

/// Connects `kiosk`, which has published a message that is gone.
fn publisher(broker: &Broker, project: &Project) -> Raw {
    let mut raw = connect(broker, "kiosk");
    raw.publish(&wire::Publish {
        queue: "orders".to_owned(),
        contract: fingerprint(project, "orders"),
        items: vec![wire::PublishItem::default()],
        ..wire::Publish::default()
    });
    run_ok(broker, &words("queue purge orders --yes"));
    raw
}

fn disconnect(broker: &Broker, client: Raw, queue: &str) {
    drop(client);
    until("the broker notices", || {
        let clients = json_lines(broker, &["contract", "clients", queue, "--json"]);
        clients.iter().all(|client| client["connected"] == false)
    });
}

#[test]
fn a_broken_reader_is_named_in_text_json_and_annotations() {
    let broker = Broker::start(&[]);
    let main = orders("", TOTAL);
    exits_with(0, &broker, &main, &CHECK);
    apply(&broker, &main, &[]);
    let removed = orders("", RESERVED);
    let passed = exits_with(0, &broker, &removed, &CHECK);
    assert!(!passed.contains("warning"), "{passed}");

    let billing = consumer(&broker, "billing", &main);
    let before = trail(&broker);
    let said = exits_with(1, &broker, &removed, &CHECK);
    let readme = Page::read("README.md");
    let shown = readme.blocks().into_iter().find(|it| it.text.starts_with("break: ")).unwrap();
    assert!(said.ends_with(&shown.text), "{said}");
    exits_with(1, &broker, &removed, &words("apply --dry-run"));
    exits_with(1, &broker, &removed, &["apply"]);
    exits_with(0, &broker, &removed, &words("apply --check --force orders"));
    exits_with(2, &broker, &removed, &words("apply --check --force order"));
    assert_eq!(trail(&broker), before);

    disconnect(&broker, billing, "orders");
    contains_all(
        &exits_with(1, &broker, &removed, &words("apply --check --annotations github")),
        &["::error file=order.proto,line=3,", "title=field-removed (orders)::", "last seen "],
    );
    let printed = stdout(&command(&broker, &removed, &words("apply --check --json")).finish());
    let objects: Vec<Value> = printed.lines().map(|it| serde_json::from_str(it).unwrap()).collect();
    let found = objects.iter().find(|object| object["action"] == "break").unwrap();
    let client = &found["clients"][0];
    assert_eq!(
        json!([found["path"], client["client"], client["client_version"], client["version"]]),
        json!(["shop.v1.Order.total_cents", "billing", "1.4", 1])
    );

    // What is already broken does not count.
    apply(&broker, &removed, &["--force", "orders"]);
    exits_with(0, &broker, &orders("", &format!("{RESERVED} string note = 4;")), &CHECK);
}

#[test]
fn a_token_that_may_only_look_gets_the_same_verdicts() {
    let broker = Broker::start(&["--auth-token", ADMIN]);
    let run = |token: &str, project: &Project, args: &str| {
        command(&broker, project, &words(args)).env("QWERQ_AUTH_TOKEN", token).finish()
    };
    let main = orders("compatibility = 'wire'", TOTAL);
    let token = |args: &str| stdout(&run(ADMIN, &main, args)).trim().to_owned();
    let look = token("token create ci --look orders");
    let elsewhere = token("token create other --look invoices");
    assert!(run(ADMIN, &main, "apply").status.success());
    let _billing = consumer(&broker, "billing", &main);

    for (keys, fields, code) in [
        ("", "int64 total_cents = 3; string note = 4;", 0),
        ("compatibility = 'wire'", "int64 amount = 3;", 0),
        ("", RESERVED, 1),
        ("", "string total_cents = 3;", 1),
        ("compatibility = 'source'", "int64 amount = 3;", 1),
        ("lane_by = 'nothing'", TOTAL, 1),
    ] {
        let project = orders(keys, fields);
        let [limited, mut full] = [&look, ADMIN].map(|token| run(token, &project, "apply --check"));
        // Only an admin sees the names of tokens.
        full.stdout = stdout(&full).replace(" with the token admin", "").into_bytes();
        assert_eq!(limited.status.code(), Some(code), "{fields}: {limited:?}");
        assert_eq!(limited, full);
    }

    let refused = run(&elsewhere, &orders("", RESERVED), "apply --check");
    assert_eq!(refused.status.code(), Some(1));
    assert!(!format!("{refused:?}").contains("billing"), "{refused:?}");
}

#[test]
fn a_reused_number_is_refused_while_a_client_has_the_old_field() {
    for keys in ["", "compatibility = 'wire'"] {
        let broker = Broker::start(&[]);
        let (discounts, _kiosk) = roll_back_tips(&broker, keys);
        let register = words("contract register orders -p order.proto -m shop.v1.Order");
        contains_all(&exits_with(1, &broker, &discounts, &register), &["[number-reused]", "kiosk"]);

        check_reused_number(&Broker::start(&[]), keys);
    }
}

/// Rolls back a field whose publisher stays connected. Returns a project that reuses its number.
fn roll_back_tips(broker: &Broker, keys: &str) -> (Project, Raw) {
    let tips = orders(keys, "int64 tip_cents = 2;");
    apply(broker, &orders(keys, ""), &[]);
    apply(broker, &tips, &[]);
    let kiosk = publisher(broker, &tips);
    apply(broker, &orders(keys, ""), &[]);
    (orders(keys, "int64 discount_cents = 2;"), kiosk)
}

/// Checks what `apply` says about a number that is reused after a rollback.
fn check_reused_number(broker: &Broker, keys: &str) {
    let (discounts, kiosk) = roll_back_tips(broker, keys);
    for (args, code) in [("apply --check", 1), ("apply", 1)] {
        let said = exits_with(code, broker, &discounts, &words(args));
        contains_all(&said, &["tip_cents", "kiosk", "contract retire orders --version 2"]);
    }
    exits_with(0, broker, &discounts, &words("apply --check --force orders"));
    for fields in ["int64 tip_cents = 2;", "int64 tip_cents = 2; int64 discount_cents = 3;"] {
        exits_with(0, broker, &orders(keys, fields), &CHECK);
        exits_with(4, broker, &orders(keys, fields), &words("apply --dry-run"));
    }

    // A later version does not make the number free.
    apply(broker, &orders(keys, "string note = 5;"), &[]);
    let later = orders(keys, "int64 discount_cents = 2; string note = 5;");
    exits_with(1, broker, &later, &CHECK);

    disconnect(broker, kiosk, "orders");
    contains_all(&exits_with(1, broker, &later, &CHECK), &["`kiosk` 1.4 publishes to orders"]);
    run_ok(broker, &words("contract retire orders --version 2"));
    exits_with(0, broker, &later, &CHECK);
}

#[test]
fn a_rolled_back_field_can_return_under_a_corrected_name() {
    let broker = Broker::start(&[]);
    let misspelled = orders("", "int64 tip_cnets = 2;");
    apply(&broker, &orders("", ""), &[]);
    apply(&broker, &misspelled, &[]);
    let _billing = consumer(&broker, "billing", &misspelled);
    apply(&broker, &orders("", ""), &[]);

    let corrected = orders("", "int64 tip_cents = 2;");
    exits_with(1, &broker, &corrected, &["apply"]);
    let said = apply(&broker, &corrected, &["--force", "orders"]);
    assert_eq!(said.matches("[number-reused]").count(), 1, "{said}");
}

#[test]
fn retiring_a_version_frees_its_numbers_from_a_consumer_that_has_stopped() {
    let broker = Broker::start(&[]);
    let tips = orders("", "int64 tip_cents = 2;");
    apply(&broker, &orders("", ""), &[]);
    apply(&broker, &tips, &[]);
    let billing = consumer(&broker, "billing", &tips);
    apply(&broker, &orders("", ""), &[]);
    disconnect(&broker, billing, "orders");

    let discounts = orders("", "int64 discount_cents = 2;");
    contains_all(&exits_with(1, &broker, &discounts, &CHECK), &["[number-reused]"]);
    run_ok(&broker, &words("contract retire orders --version 2"));
    exits_with(0, &broker, &discounts, &CHECK);
}

#[test]
fn a_rolled_back_timestamp_cannot_return_as_a_duration() {
    let with_due = |kind: &str| {
        let project = orders("", &format!("google.protobuf.{kind} due = 2;"));
        let import = format!("import 'google/protobuf/{}.proto'; package", kind.to_lowercase());
        project.edit("order.proto", "package", &import);
        project
    };
    let broker = Broker::start(&[]);
    let timestamp = with_due("Timestamp");
    apply(&broker, &orders("", ""), &[]);
    apply(&broker, &timestamp, &[]);
    let _kiosk = publisher(&broker, &timestamp);
    apply(&broker, &orders("", ""), &[]);

    let said = exits_with(1, &broker, &with_due("Duration"), &CHECK);
    contains_all(&said, &["[number-reused]", "`kiosk`"]);
}

#[test]
fn the_check_fails_if_the_broker_would_refuse_a_number_because_of_messages() {
    let broker = Broker::start(&[]);
    for fields in ["", "int64 tip_cents = 2;", ""] {
        apply(&broker, &orders("", fields), &[]);
    }
    let discounts = orders("", "int64 discount_cents = 2;");
    exits_with(0, &broker, &discounts, &CHECK);
    run_ok(&broker, &["publish", "orders", "{}"]);
    exits_with(1, &broker, &discounts, &CHECK);
    exits_with(1, &broker, &discounts, &["apply"]);
}

#[test]
fn a_first_contract_must_decode_the_backlog() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("publish orders --hex 0a0161"));
    exits_with(0, &broker, &orders("", ""), &CHECK);
    run_ok(&broker, &["publish", "orders", r#"{"id":"a"}"#]);
    contains_all(&exits_with(1, &broker, &orders("", ""), &CHECK), &["messages: 1 waiting"]);

    // These two bytes are field 13 with the value 105, so they would be read as an empty order.
    run_ok(&broker, &words("publish orders hi"));
    contains_all(&exits_with(1, &broker, &orders("", ""), &["apply"]), &["messages: 2 waiting"]);
}

/// A Rust project whose job has one more field.
fn transcodes(field: &str) -> Project {
    let project = Project::new("[[infer]]\nrust = ['src']\nout = 'proto/app.proto'\n");
    project.write("Cargo.toml", "[package]\nname = 'app'\n");
    project.write(
        "src/lib.rs",
        "#[qwerq::queue(\"transcodes\")]\npub struct Transcode { pub room: String, /* more */ }\n\
         #[qwerq::enumeration]\npub enum Quality { Low, High }\n\
         #[qwerq::message]\npub struct Size { pub quality: Quality }\n\
         #[qwerq::oneof(\"source\")]\npub enum Source { Url(String), Key(u64) }\n",
    );
    project.run_in("", 0, &["gen"]);
    project.edit("src/lib.rs", "/* more */", field);
    project.run_in("", 0, &["gen"]);
    project
}

#[test]
fn a_field_that_the_model_requires_fails_the_check_only_with_older_messages() {
    let broker = Broker::start(&[]);
    let main = transcodes("");
    apply(&broker, &main, &[]);
    exits_with(0, &broker, &transcodes("pub extra: Quality"), &CHECK);
    run_ok(&broker, &words("publish transcodes {} --delay 1h"));

    let breaking = ["contract", "breaking", "--against", &main.path("").display().to_string()];
    for (field, path) in [
        ("pub extra: Quality", "Transcode.extra"),
        ("pub extra: uuid::Uuid", "Transcode.extra"),
        ("pub extra: std::time::SystemTime", "Transcode.extra"),
        ("pub extra: Size", "Transcode.extra"),
        ("pub source: Source", "Transcode.source"),
        ("pub extra: Option<Quality>", ""),
        ("pub extra: Option<Size>", ""),
        ("pub extra: Vec<Size>", ""),
        ("pub extra: u32", ""),
        ("#[serde(default)] pub extra: uuid::Uuid", ""),
    ] {
        let project = transcodes(field);
        let checked = exits_with(i32::from(!path.is_empty()), &broker, &project, &CHECK);
        let compared = exits_with(0, &broker, &project, &breaking);
        if path.is_empty() {
            assert!(!compared.contains("warning"), "{field}: {compared}");
        } else {
            contains_all(&checked, &[path, "1 delayed", "`Option`"]);
            contains_all(&compared, &[path, "any older messages lack 1 required field"]);
        }
    }

    run_ok(&broker, &words("queue purge transcodes --yes"));
    run_ok(&broker, &words("schedule create daily -q transcodes --every 1d --body {}"));
    let scheduled = exits_with(1, &broker, &transcodes("pub extra: Quality"), &CHECK);
    contains_all(&scheduled, &["schedule: daily of transcodes"]);

    main.edit("src/lib.rs", "pub room: String,", "pub room: String, pub extra: u32,");
    contains_all(&exits_with(1, &broker, &main, &CHECK), &["is stale"]);
}

/// A repository that declares the service `Wallet` under `key`.
fn wallet(key: &str, rpcs: &str) -> Project {
    let project = Project::new(&format!("from = '.'\n[[queue]]\n{key} = 'bank.Wallet'\n"));
    let rpcs: Vec<_> = rpcs.split(' ').map(|it| format!("rpc {it}(M) returns (M);")).collect();
    let text = format!("package bank; message M {{}} service Wallet {{ {} }}", rpcs.join(" "));
    project.write("wallet.proto", &format!("syntax = 'proto3'; {text}"));
    project
}

#[test]
fn a_removed_rpc_fails_the_check_once_if_it_is_used() {
    for key in ["service", "jobs"] {
        let broker = Broker::start(&[]);
        apply(&broker, &wallet(key, "Charge Notify"), &[]);
        let renamed = wallet(key, "Debit Notify");
        exits_with(0, &broker, &renamed, &CHECK);

        let mut shop = connect(&broker, "shop");
        if key == "jobs" {
            shop.publish_payloads("wallet.charge", &[b""]);
        } else {
            let call = wire::Call { queue: "wallet.charge".to_owned(), ..wire::Call::default() };
            shop.send(Opcode::Call, Some(1), &call);
            shop.expect_error("no-responders");
        }
        let said = exits_with(1, &broker, &renamed, &CHECK);
        contains_all(&said, &["break: wallet.charge: ", "`shop` 1.4", "--force wallet.charge"]);
        exits_with(0, &broker, &renamed, &words("apply --check --force wallet.charge"));
        exits_with(0, &broker, &wallet(key, "Charge"), &CHECK);

        exits_with(1, &broker, &renamed, &["apply"]);
        apply(&broker, &renamed, &["--force", "wallet.*"]);
        exits_with(0, &broker, &wallet(key, "Debit Notify Refund"), &CHECK);
    }
}

#[test]
fn a_renamed_or_deleted_service_fails_the_check_but_another_teams_does_not() {
    let broker = Broker::start(&[]);
    let project = |package: &str, services: &str| {
        let mut config =
            format!("owner = '{package}'\n") + &queue(package, &format!("{package}.M"));
        let mut text =
            format!("syntax = 'proto3'; package {package}; import 'id.proto'; message M {{}}");
        for name in services.split_whitespace() {
            config += &format!("[[queue]]\nservice = '{package}.{name}'\n");
            text += &format!("service {name} {{ rpc Get(common.Id) returns (common.Id); }}");
        }
        let project = Project::new(&config);
        project.write("api.proto", &text);
        project.write("id.proto", "syntax = 'proto3'; package common; message Id {}");
        project
    };
    apply(&broker, &project("bank", "Wallet"), &[]);
    let mut shop = connect(&broker, "shop");
    let call = wire::Call { queue: "wallet.get".to_owned(), ..wire::Call::default() };
    shop.send(Opcode::Call, Some(1), &call);
    shop.expect_error("no-responders");

    exits_with(0, &broker, &project("video", "Rooms"), &CHECK);
    for services in ["Purse", ""] {
        let said = exits_with(1, &broker, &project("bank", services), &CHECK);
        contains_all(&said, &["break: wallet.get: ", "`shop` 1.4 calls"]);
    }
    apply(&broker, &project("bank", ""), &["--force", "wallet.get"]);
    exits_with(0, &broker, &project("bank", ""), &CHECK);
}

#[test]
fn an_unchanged_file_passes_beside_a_replica_in_its_prefix() {
    let broker = Broker::start(&[]);
    let project = wallet("service", "Charge");
    apply(&broker, &project, &[]);
    let register =
        "contract register wallet.charge_berlin -p wallet.proto -m bank.M --reply bank.M";
    exits_with(0, &broker, &project, &words(register));
    let mut shop = connect(&broker, "shop");
    let call = wire::Call { queue: "wallet.charge_berlin".to_owned(), ..wire::Call::default() };
    shop.send(Opcode::Call, Some(1), &call);
    shop.expect_error("no-responders");

    exits_with(0, &broker, &project, &CHECK);
}

#[test]
fn a_new_rpc_passes_beside_another_repositorys_service_in_its_prefix() {
    let broker = Broker::start(&[]);
    let repository = |service: &str, rpcs: &str| {
        let project = wallet("name = 'bank'\nservice", rpcs);
        project.edit("qwerq.toml", "Wallet", service);
        project.edit("wallet.proto", "Wallet", service);
        project
    };
    apply(&broker, &repository("Cards", "Block"), &[]);
    apply(&broker, &repository("Purse", "Charge"), &[]);
    let mut shop = connect(&broker, "shop");
    let call = wire::Call { queue: "bank.block".to_owned(), ..wire::Call::default() };
    shop.send(Opcode::Call, Some(1), &call);
    shop.expect_error("no-responders");

    exits_with(0, &broker, &repository("Purse", "Charge Refund"), &CHECK);
}

#[test]
fn an_rpc_that_was_registered_on_its_own_is_generated_and_verified_like_any_other() {
    let broker = Broker::start(&[]);
    apply(&broker, &wallet("service", "Charge"), &[]);
    let register = "contract register wallet.refund -p wallet.proto -m bank.M --reply bank.M";
    exits_with(0, &broker, &wallet("service", "Charge Refund"), &words(register));

    let web = Project::new(&super::all_outputs().replace("out =", "queues = ['wallet.*']\nout ="));
    exits_with(0, &broker, &web, &["gen"]);
    assert!(!web.read("qwerq.lock").contains("removed"));
    assert!(!exits_with(0, &broker, &web, &words("gen verify")).contains("removed"));
}

#[test]
fn verify_fails_for_a_removed_call_or_job_type() {
    let verify = words("gen verify --allow-compatible");
    for key in ["service", "jobs"] {
        let broker = Broker::start(&[]);
        apply(&broker, &wallet(key, "Charge Notify"), &[]);
        let web =
            Project::new(&super::all_outputs().replace("out =", "queues = ['wallet.*']\nout ="));
        exits_with(0, &broker, &web, &["gen"]);

        apply(&broker, &wallet(key, "Debit Notify"), &[]);
        contains_all(
            &exits_with(5, &broker, &web, &verify),
            &["wallet.charge: the rpc was removed"],
        );
        exits_with(0, &broker, &web, &["gen"]);
        web.run_in("", 0, &words("gen --check"));
        contains_all(&exits_with(5, &broker, &web, &verify), &["[rpc-removed]"]);

        let config = web.read("qwerq.toml");
        web.write("qwerq.toml", &config.replace("'wallet.*'", "'wallet.debit', 'wallet.notify'"));
        assert!(!exits_with(0, &broker, &web, &verify).contains("removed"));

        web.write("qwerq.toml", &config);
        apply(&broker, &wallet(key, "Charge Debit Notify"), &[]);
        assert!(!exits_with(0, &broker, &web, &verify).contains("removed"));
    }
}

#[test]
fn the_check_and_the_plan_report_forgotten_clients() {
    let broker = Broker::start(&[]);
    apply(&broker, &orders("", TOTAL), &[]);
    let changed = orders("", RESERVED);
    let reports = || {
        let plan = exits_with(4, &broker, &changed, &words("apply --dry-run"));
        [plan, exits_with(0, &broker, &changed, &CHECK)].map(|it| it.contains("had to forget"))
    };
    assert_eq!(reports(), [false, false]);

    // Each contract that a client names is one more use.
    run_ok(&broker, &words("queue create other"));
    let mut pod = connect(&broker, "pod");
    for number in 0..=10_000_u32 {
        let publish = wire::Publish {
            queue: "other".to_owned(),
            contract: number.to_be_bytes().repeat(8).into(),
            items: vec![wire::PublishItem::default()],
            ..wire::Publish::default()
        };
        pod.send(Opcode::Publish, Some(number + 1), &publish);
        if number % 100 == 0 {
            for _ in 0..if number == 0 { 1 } else { 100 } {
                pod.expect::<wire::PublishAck>(Opcode::PublishAck);
            }
        }
    }
    assert_eq!(reports(), [true, true]);
}

#[test]
fn a_setting_without_a_default_is_listed_after_it_was_deleted_from_the_file() {
    let broker = Broker::start(&[]);
    let stream = orders("mode = 'stream'", "");
    stream.edit("qwerq.toml", "from", "owner = 'shop'\nfrom");
    apply(&broker, &stream, &[]);
    contains_all(&apply(&broker, &stream, &[]), &["the broker matches"]);

    let plain = orders("", "");
    for flags in [&[][..], &["--prune"]] {
        let said = apply(&broker, &plain, flags);
        contains_all(&said, &["? mode = \"stream\" of queue orders", "? owner = \"shop\" of"]);
        assert!(!said.contains("matches"), "{said}");
    }
    assert_eq!(apply(&broker, &plain, &["--json"]), "");

    // Without its only option, the table could also refer to another team's stream.
    apply(&broker, &Project::new("[[queue]]\nname = 'events'\nmode = 'stream'\n"), &[]);
    let said = apply(&broker, &Project::new("[[queue]]\nname = 'events'\n"), &[]);
    contains_all(&said, &["nothing to change, but the broker has more"]);
}
