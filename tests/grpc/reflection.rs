//! Reflection.

use prost::Message;
use prost_reflect::DescriptorPool;
use prost_types::FileDescriptorProto;
use serde_json::json;

use crate::client::{Grpc, Status};
use crate::support::broker::Broker;
use crate::support::cli::stdout;
use crate::support::http;
use crate::{FIELDS, contract, port, register, rest, start};

#[derive(Message)]
struct Request {
    #[prost(string, optional, tag = "4")]
    symbol: Option<String>,
    #[prost(string, optional, tag = "7")]
    services: Option<String>,
}

#[derive(Message)]
struct Reply {
    #[prost(message, optional, tag = "4")]
    files: Option<List<FileDescriptorProto>>,
    #[prost(message, optional, tag = "6")]
    services: Option<List<String>>,
}

#[derive(Message)]
struct List<T: Message + Default + std::fmt::Debug> {
    #[prost(message, repeated, tag = "1")]
    items: Vec<T>,
}

fn ask(client: &Grpc, request: &Request) -> Result<Reply, Status> {
    client.call("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", request)
}

pub(crate) fn services(client: &Grpc) -> Vec<String> {
    let reply = ask(client, &Request { symbol: None, services: Some(String::new()) });
    reply.unwrap().services.unwrap().items
}

fn files(client: &Grpc, symbol: &str) -> Result<Vec<FileDescriptorProto>, Status> {
    let reply = ask(client, &Request { symbol: Some(symbol.to_owned()), services: None })?;
    Ok(reply.files.map_or_default(|files| files.items))
}

#[test]
fn two_teams_types_of_one_name_fit_into_one_pool() {
    let (broker, client) = start(&[]);
    register(
        &broker,
        "parcels",
        "google.protobuf.Timestamp sent = 1; map<string, Receipt> all = 2;",
    );
    let editions = "edition = '2023'; import 'google/protobuf/descriptor.proto';
        extend google.protobuf.FieldOptions { bool mark = 50001; }
        message Order { int32 old = 1 [(mark) = true]; extensions 9; }
        extend Order { Order next = 9; }";
    for queue in ["legacy", "legacy-2"] {
        let body = json!({"files": {"shop.proto": editions}, "message_type": "Order"});
        rest(&broker, "POST", &format!("schemas/{queue}"), &body).ok();
    }
    rest(&broker, "PUT", "queues/plain", &json!({})).ok();

    // A client keeps the first file of each name.
    let mut pool = DescriptorPool::new();
    let mut fields = Vec::new();
    for name in services(&client) {
        pool.add_file_descriptor_protos(files(&client, &name).unwrap()).unwrap();
        let first_method = pool.get_service_by_name(&name).unwrap().methods().next().unwrap();
        if let Some(body) = first_method.input().get_field_by_name("body") {
            let order = body.kind().as_message().unwrap().clone();
            fields
                .push(order.fields().map(|it| it.name().to_owned()).collect::<Vec<_>>().join(" "));
        }
    }
    assert_eq!(fields, ["old", "old", "id seconds", "sent all"]);
    assert_eq!(files(&client, "shop.Order").unwrap(), []);
}

#[test]
fn a_service_has_only_the_types_of_its_files_that_it_uses() {
    let (broker, client) = start(&[]);
    let shop = "syntax = 'proto2'; import 'common.proto';
        message Order { optional Outer.Inner inner = 1; optional Colors.Color color = 2; extensions 8, 9; }
        message Holder { extend Order { optional Note note = 8; } }
        message Note {}
        extend Order { optional Kind kind = 9; }
        message OtherJob { optional Unused unused = 1; extensions 1000; }
        extend OtherJob { optional Note other = 1000; }";
    let common = "syntax = 'proto2';
        message Outer { message Inner {} message Sibling { map<string, Money> prices = 1; } }
        message Colors { enum Color { RED = 0; } }
        message Money {}
        enum Kind { PLAIN = 0; }
        enum Unused { NONE = 0; }";
    let sources = json!({"shop.proto": shop, "common.proto": common});
    let body = json!({"files": sources, "root": "shop.proto", "message_type": "Order"});
    rest(&broker, "POST", "schemas/shop", &body).ok();

    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(files(&client, "qwerq.q_shop.c_active.Queue").unwrap())
        .unwrap();
    let mut names = Vec::new();
    for file in pool.files().filter(|file| file.package_name() == "qwerq.q_shop.c_active.types") {
        names.extend(file.messages().map(|it| it.name().to_owned()));
        names.extend(file.enums().map(|it| it.name().to_owned()));
        names.extend(file.extensions().map(|it| it.name().to_owned()));
    }
    names.sort();
    assert_eq!(names, ["Colors", "Holder", "Kind", "Money", "Note", "Order", "Outer", "kind"]);
}

#[test]
fn a_token_sees_only_the_contracts_that_it_may_get() {
    const ADMIN: &str = "the-admin-token-of-this-test";
    let broker = Broker::start(&["--grpc-port", "0", "--auth-token", ADMIN]);
    let bearer = format!("Bearer {ADMIN}");
    let headers = [("content-type", "application/json"), ("authorization", &bearer)];
    for queue in ["ours", "theirs"] {
        let path = format!("/api/v1/schemas/{queue}");
        http::ask(broker.http, "POST", &path, &headers, contract(FIELDS).to_string().as_bytes())
            .ok();
    }
    let token =
        broker.run(&["token", "create", "shop", "--publish", "ours", "--auth-token", ADMIN]);

    let mut client = Grpc::connect(port(&broker), "");
    assert_eq!(files(&client, "qwerq.q_ours.c_active.Queue").unwrap_err().error, "unauthorized");
    client.metadata.push(("authorization", format!("Bearer {}", stdout(&token).trim())));
    assert_eq!(services(&client), ["grpc.health.v1.Health", "qwerq.q_ours.c_active.Queue"]);
    assert!(!files(&client, "qwerq.q_ours.c_active.Queue.Take").unwrap().is_empty());
    assert_eq!(files(&client, "qwerq.q_theirs.c_active.Queue").unwrap_err().error, "forbidden");
}
