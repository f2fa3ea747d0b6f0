//! The ways in which a field becomes a secret: an option's enum value, and a contract that only its
//! publisher has.

use qwerq_contracts::StoredFiles;
use qwerq_proto::wire;
use serde_json::json;

use super::scene::{Scene, assert_is_clean, secret};
use super::{MARKED, UNMARKED, login, one_order};
use crate::rights::{ADMIN, connected};
use crate::support::cli::contains_all;
use crate::support::connect;

/// Returns a contract that marks `code` with `option`, if the value `SECRET` has `mark`.
fn classified(option: &str, mark: &str) -> String {
    format!(
        r#"syntax = "proto3";
        import "google/protobuf/descriptor.proto";
        enum Level {{ PUBLIC = 0; SECRET = -1 {mark}; }}
        message Policy {{ repeated Level levels = 1; }}
        extend google.protobuf.FieldOptions {{ Level level = 50001; Policy policy = 50002; }}
        message Order {{ string id = 1 [(level) = PUBLIC]; string code = 2 [{option}]; }}"#
    )
}

#[test]
fn an_option_whose_enum_value_has_the_mark_masks_its_field() {
    for option in ["(level) = SECRET", "(policy) = { levels: [PUBLIC, SECRET] }"] {
        let scene = one_order(&classified(option, ""), login(), false);
        contains_all(&scene.run_ok(&scene.viewer, "peek orders"), &[&secret("code")]);

        scene.register("orders", &classified(option, "[debug_redact = true]"));
        let shown = scene.run_ok(&scene.viewer, "peek orders");
        assert_is_clean(option, &shown);
        contains_all(&shown, &["ada"]);
    }
}

/// Publishes a login like a client that was generated from `contract`. Returns the error.
fn publish_as(scene: &Scene, queue: &str, contract: &str) -> Option<wire::Error> {
    let path = scene.folder.path().join("own.proto");
    std::fs::write(&path, contract).expect("it is writable");
    let compiled = qwerq_codegen::compile::compile(&path, &[]).expect("it compiles");
    let files = StoredFiles::of_new_set(&compiled.descriptor_set).expect("it links");

    let code = secret("code");
    let length = u8::try_from(code.len()).expect("it is short");
    let payload = [&[0x12, length], code.as_bytes()].concat().into();
    let publish = wire::Publish {
        queue: queue.to_owned(),
        items: vec![wire::PublishItem { payload, ..wire::PublishItem::default() }],
        contract: vec![7; 32].into(),
        descriptors: files.client_descriptors("Order", None).expect("it has the type").into(),
        ..wire::Publish::default()
    };
    connected(&scene.broker, ADMIN).publish(&publish).remove(0).error
}

#[test]
fn a_publisher_with_the_first_mark_of_a_queue_is_refused_until_a_mark_is_registered() {
    let scene = Scene::empty();
    scene.register("orders", UNMARKED);
    scene.admin("PUT", "/queues/untyped", json!({}));
    for queue in ["orders", "untyped"] {
        let error = publish_as(&scene, queue, MARKED).expect("it is refused");
        assert_eq!(error.name, "contract-unknown");
        contains_all(&error.message, &["secret fields", "qwer-q apply"]);

        let refusals = scene.run_ok(&scene.viewer, &format!("queue refusals {queue} --json"));
        contains_all(&refusals, &["contract-unknown"]);
        assert_is_clean("the refusal", &refusals);
        assert_eq!(scene.run_ok(&scene.viewer, &format!("peek {queue}")), "");
    }
    assert_eq!(publish_as(&scene, "untyped", UNMARKED), None);

    scene.register("orders", MARKED);
    assert_eq!(publish_as(&scene, "orders", MARKED), None);
    assert_is_clean("peek", &scene.run_ok(&scene.viewer, "peek orders"));
}

#[test]
fn a_grpc_publisher_with_the_first_mark_is_refused_in_the_same_way() {
    let scene = Scene::empty();
    scene.register("orders", UNMARKED);
    scene.admin("PUT", "/queues/untyped", json!({}));
    let port = scene.broker.grpc.expect("the port is on");
    let service = |queue| format!("q_{queue}.c_{}_secret", "07".repeat(32));
    let publish = |queue, body| connect::call(port, ADMIN, &service(queue), "Publish", &body);

    for queue in ["orders", "untyped", "missing"] {
        for body in [login(), json!({"new_field": secret("code")})] {
            let refused = publish(queue, json!({"body": body}));
            contains_all(refused.text(), &["contract-unknown", "secret fields", "qwer-q apply"]);
        }
        let refusals = scene.run_ok(&scene.viewer, &format!("queue refusals {queue} --json"));
        contains_all(&refusals, &["contract-unknown"]);
        assert_is_clean("the refusal", &refusals);
    }
    assert_eq!(scene.run_ok(&scene.viewer, "peek orders"), "");
    // A worker with that version is still served.
    connect::call(port, ADMIN, &service("orders"), "Take", &json!({"waitMs": 0})).ok();

    scene.register("orders", MARKED);
    publish("orders", json!({"body": login()})).ok();
    let shown = scene.run_ok(&scene.viewer, "peek orders");
    contains_all(&shown, &["ada"]);
    assert_is_clean("peek", &shown);
}
