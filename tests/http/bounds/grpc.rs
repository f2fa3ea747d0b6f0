//! The cases of the gRPC port: each method, with each text and list of its request.

use std::rc::Rc;

use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
use qwerq_contracts::rpc::{SHARED_PATH, SHARED_SOURCE};
use serde_json::{Value, json};

use super::{Case, Texts};
use crate::support::connect;

/// Placeholders for the values that a case puts into a request.
const TEXT: &str = "@text";
const LIST: &str = "@list";

fn shared_types() -> DescriptorPool {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join(SHARED_PATH);
    std::fs::create_dir_all(path.parent().expect("it has folders")).expect("it is writable");
    std::fs::write(path, SHARED_SOURCE).expect("it is writable");
    let mut compiler = protox::Compiler::new([folder.path()]).expect("the folder exists");
    compiler.open_file(SHARED_PATH).expect("it compiles").descriptor_pool()
}

/// Returns the message once for each text and list in it, with a placeholder there.
fn with_placeholders(message: &MessageDescriptor) -> Vec<Value> {
    let mut all = Vec::new();
    for field in message.fields() {
        let values = match field.kind() {
            _ if field.is_map() => vec![json!({TEXT: "a"}), json!({"a": TEXT})],
            _ if field.is_list() => vec![json!([TEXT]), json!(LIST)],
            Kind::String => vec![json!(TEXT)],
            Kind::Message(nested) => with_placeholders(&nested),
            _ => Vec::new(),
        };
        all.extend(values.into_iter().map(|value| json!({field.name(): value})));
    }
    all
}

/// Returns each method with the requests to try.
fn requests() -> Vec<(&'static str, Value)> {
    let pool = shared_types();
    let of = |name| {
        with_placeholders(&pool.get_message_by_name(&format!("qwerq.rpc.v1.{name}")).expect(name))
    };
    let with = |mut request: Value, name: &str, usual: Value| {
        request.as_object_mut().expect("a message").entry(name).or_insert(usual);
        request
    };

    let mut all = vec![
        ("Publish", json!({"body": {"id": TEXT}})),
        ("Publish", json!({"body": {TEXT: 1}})),
        ("Publish", json!({TEXT: 1})),
        ("PublishBatch", json!({"messages": LIST})),
    ];
    all.extend(
        of("PublishOptions").into_iter().map(|it| ("Publish", json!({"body": {}, "options": it}))),
    );
    all.extend(of("TakeRequest").into_iter().map(|it| ("Take", with(it, "wait_ms", json!(0)))));
    for method in ["Renew", "Ack"] {
        all.extend(of("Leases").into_iter().map(|it| (method, it)));
    }
    for method in ["Retry", "Reject"] {
        let lease = json!("00".repeat(24));
        all.extend(of("Failure").into_iter().map(|it| (method, with(it, "lease", lease.clone()))));
    }
    all
}

pub(super) fn cases(texts: &Texts) -> Vec<Case<'_>> {
    let mut cases = Vec::new();
    for (method, request) in requests() {
        let template: Rc<str> = request.to_string().into();
        let values = if template.contains(LIST) { &texts.all[..1] } else { &texts.all };
        for (what, text) in values {
            let template = Rc::clone(&template);
            let name = format!("{method} with {template}, {what}");
            let send = move |broker: &crate::support::broker::Broker, token: &str| {
                let list = || format!("[{}\"\"]", "\"\",".repeat(texts.huge_bytes / 3));
                let body = match template.contains(LIST) {
                    true => template.replace(&json!(LIST).to_string(), &list()),
                    false => template.replace(&json!(TEXT).to_string(), &json!(text).to_string()),
                };
                let port = broker.grpc.expect("the port is on");
                let answer = connect::call(port, token, "q_orders.c_active", method, &body);
                if answer.status == 200 { 0 } else { answer.body.len() }
            };
            cases.push(Case { name, send: Box::new(send) });
        }
    }
    cases
}
