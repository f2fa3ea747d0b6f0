//! Token permissions on every interface. Each protocol request and each route is tried with a token
//! of each permission, and the results must match the table in docs/reference/protocol.md.

use std::collections::BTreeMap;
use std::fmt::Write;

use prost::Message;
use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::http::{Answer, ask};
use crate::support::patience::until;
use crate::support::raw::Raw;

const JSON: (&str, &str) = ("content-type", "application/json");

/// The secret of `--auth-token`.
pub(crate) const ADMIN: &str = "s3cret";

pub(crate) const CONTRACT: &str = "syntax = \"proto3\"; message Order { string id = 1; }";
const SERVICE: &str = "syntax = \"proto3\"; message Order { string id = 1; } service Orders { rpc \
    Place(Order) returns (Order); }";

pub(crate) fn start() -> Broker {
    Broker::start_with(&[], &[("QWERQ_AUTH_TOKEN", ADMIN)])
}

pub(crate) fn request(
    broker: &Broker,
    secret: &str,
    method: &str,
    path: &str,
    body: &Value,
) -> Answer {
    let bearer = format!("Bearer {secret}");
    let body = if body.is_null() { String::new() } else { body.to_string() };
    ask(broker.http, method, path, &[JSON, ("authorization", &bearer)], body.as_bytes())
}

/// Creates a token with these permissions, and returns its secret.
pub(crate) fn token(broker: &Broker, name: &str, rights: &[(&str, &str)]) -> String {
    let rights: Vec<Value> =
        rights.iter().map(|(right, queues)| json!({"right": right, "queues": queues})).collect();
    let made =
        request(broker, ADMIN, "POST", "/api/v1/tokens", &json!({"name": name, "rights": rights}))
            .ok();
    made["secret"].as_str().expect("a secret").to_owned()
}

/// Connects and authenticates with a token.
pub(crate) fn connected(broker: &Broker, secret: &str) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: 1,
        max_protocol: 1,
        token: secret.to_owned(),
        ..wire::Hello::default()
    };
    raw.send(Opcode::Hello, None, &hello);
    let _: wire::HelloAck = raw.expect(Opcode::HelloAck);
    raw
}

/// Waits for the reply to request `id`, skipping other frames.
pub(crate) fn answer(raw: &mut Raw, id: u32) -> Result<(), wire::Error> {
    loop {
        let frame = raw.next().expect("the connection is open");
        if frame.request_id == Some(id) {
            let is_error = frame.opcode == Opcode::Error as u8;
            return if is_error {
                Err(wire::Error::decode(frame.payload).expect("an ERROR"))
            } else {
                Ok(())
            };
        }
    }
}

/// The tokens to try: one for each permission, two with two permissions, and one for another queue.
const TOKENS: [(&str, &[(&str, &str)]); 13] = [
    ("publish", &[("publish", "orders*")]),
    ("consume", &[("consume", "orders*")]),
    ("call", &[("call", "orders*")]),
    ("serve", &[("serve", "orders*")]),
    ("monitor", &[("monitor", "orders*")]),
    ("check", &[("check", "orders*")]),
    ("look", &[("look", "orders*")]),
    ("contract", &[("contract", "orders*")]),
    ("manage", &[("manage", "orders*")]),
    ("admin.s", &[("admin", "")]),
    ("both", &[("consume", "orders*"), ("look", "orders*")]),
    ("owner", &[("manage", "orders*"), ("publish", "orders*")]),
    ("other", &[("publish", "others")]),
];

/// Returns the table's label for a request that exactly these tokens may send.
fn needed(allowed: &[&str]) -> String {
    let has = |name| allowed.contains(&name);
    let single: Vec<&str> = allowed
        .iter()
        .copied()
        .filter(|name| !["manage", "admin.s", "both", "owner", "other"].contains(name))
        .collect();
    match single[..] {
        _ if allowed.len() == TOKENS.len() => "any token".to_owned(),
        _ if allowed.len() == TOKENS.len() - 2 && !has("other") && !has("monitor") => {
            "any permission but `monitor`".to_owned()
        }
        ["monitor", "check", "look"] => "`monitor`".to_owned(),
        ["check", "look"] => "`check`".to_owned(),
        ["publish", "call", "look"] => "`publish`, `call` or `look`".to_owned(),
        [one] => format!("`{one}`"),
        [] if has("manage") => "`manage`".to_owned(),
        [] if has("both") => "`consume` and `look`".to_owned(),
        [] if has("owner") => "`manage` and `publish`".to_owned(),
        [] if allowed == ["admin.s"] => "`admin`".to_owned(),
        _ => panic!("the page has no words for {allowed:?}"),
    }
}

/// Sends a sample request with this opcode for the queue `orders`. Returns false, and sends
/// nothing, if the opcode is not a client request with a reply to check.
pub(crate) fn send(raw: &mut Raw, opcode: Opcode, id: u32) -> bool {
    let queue = "orders".to_owned();
    let group = "billing".to_owned();
    let id = Some(id);
    let named = wire::QueueName { name: queue.clone() };
    let of_group =
        wire::GroupRequest { queue: queue.clone(), group: group.clone(), start_at: None };
    let letters = wire::DeadLetters { queue: queue.clone(), ..wire::DeadLetters::default() };
    let select =
        wire::SchemaSelect { queue: queue.clone(), version: 1, ..wire::SchemaSelect::default() };
    match opcode {
        Opcode::Publish => {
            let items = vec![wire::PublishItem::default()];
            raw.send(opcode, id, &wire::Publish { queue, items, ..wire::Publish::default() });
        }
        Opcode::Consume => raw.send(
            opcode,
            id,
            &wire::Consume { subscription: 1, queue, group, ..wire::Consume::default() },
        ),
        Opcode::Fetch => {
            raw.send(opcode, id, &wire::Fetch { queue, group, max: 1, ..wire::Fetch::default() })
        }
        Opcode::Call => {
            raw.send(opcode, id, &wire::Call { queue, timeout_ms: 1, ..wire::Call::default() })
        }
        Opcode::QueueInfo
        | Opcode::QueueDelete
        | Opcode::QueuePurge
        | Opcode::SchemaClients
        | Opcode::SchemaCounts
        | Opcode::SchemaDelete => {
            raw.send(opcode, id, &named);
        }
        Opcode::QueueCreate => {
            raw.send(opcode, id, &wire::QueueCreate { name: queue, options: None, sets_up: false })
        }
        Opcode::QueueCopy => raw.send(
            opcode,
            id,
            &wire::QueueCopy { name: queue.clone(), origin: queue, with_groups: true },
        ),
        Opcode::QueueUpdate => raw.send(
            opcode,
            id,
            &wire::QueueUpdate { name: queue, options: None, ..wire::QueueUpdate::default() },
        ),
        Opcode::ClientList => {
            raw.send(opcode, id, &wire::ClientList { queue, ..wire::ClientList::default() })
        }
        Opcode::QueueList => raw.send(opcode, id, &wire::QueueList::default()),
        Opcode::GroupCreate | Opcode::GroupDelete | Opcode::Seek | Opcode::GroupPreview => {
            raw.send(opcode, id, &of_group)
        }
        Opcode::ChangePreview => {
            raw.send(opcode, id, &wire::ChangePreview { queue, ..wire::ChangePreview::default() })
        }
        Opcode::Define => {
            let queues = vec![wire::QueueEdit { queue, ..wire::QueueEdit::default() }];
            raw.send(opcode, id, &wire::Define { queues, dry_run: true, ..wire::Define::default() })
        }
        Opcode::Control => {
            raw.send(opcode, id, &wire::Control { queue, group, ..wire::Control::default() })
        }
        Opcode::ControlsGet => raw.send(opcode, id, &named),
        Opcode::RefusalsGet => raw.send(opcode, id, &named),
        Opcode::History => raw.send(opcode, id, &wire::History { queue, span_ms: 0 }),
        Opcode::LaneList => {
            raw.send(opcode, id, &wire::LaneList { queue, ..wire::LaneList::default() })
        }
        Opcode::CommitOffset => {
            raw.send(opcode, id, &wire::CommitOffset { queue, group, offset: 1 })
        }
        Opcode::Peek => raw.send(opcode, id, &wire::Peek { queue, ..wire::Peek::default() }),
        Opcode::PeekDelayed => {
            raw.send(opcode, id, &wire::PeekDelayed { queue, ..wire::PeekDelayed::default() })
        }
        Opcode::Dump => raw.send(opcode, id, &wire::Dump { queue, ..wire::Dump::default() }),
        Opcode::SetRelease => {
            raw.send(opcode, id, &wire::SetRelease { queue, ..wire::SetRelease::default() })
        }
        Opcode::RetryingByError | Opcode::MessagesRetry => {
            raw.send(opcode, id, &wire::RetryingMessages { queue, group })
        }
        Opcode::CancelDelayed | Opcode::DelayedRun => {
            raw.send(opcode, id, &wire::CancelDelayed { queue, ..wire::CancelDelayed::default() })
        }
        Opcode::Status => raw.send(opcode, id, &wire::Status::default()),
        Opcode::Explain => {
            raw.send(opcode, id, &wire::Explain { queue, ..wire::Explain::default() })
        }
        Opcode::MessageList => {
            raw.send(opcode, id, &wire::MessageList { queue, ..wire::MessageList::default() })
        }
        Opcode::MessageGet | Opcode::MessageRetry | Opcode::MessageReject | Opcode::MessageDrop => {
            raw.send(
                opcode,
                id,
                &wire::MessageName { queue, group, seq: Some(0), ..wire::MessageName::default() },
            );
        }
        Opcode::DeadLetters | Opcode::DeadLettersByError | Opcode::DeadLettersPurge => {
            raw.send(opcode, id, &letters)
        }
        Opcode::MessagesPurge => {
            raw.send(opcode, id, &wire::MessagesPurge { queue, ..wire::MessagesPurge::default() })
        }
        Opcode::Find => {
            raw.send(opcode, id, &wire::Find { queue, value: "4711".to_owned(), max: 0 })
        }
        Opcode::MessageStatus => raw.send(
            opcode,
            id,
            &wire::MessageStatus {
                queue,
                id: vec![7; 16].into(),
                group,
                waits: false,
                ..Default::default()
            },
        ),
        Opcode::Progress => {
            raw.send(opcode, id, &wire::Progress { confirm: true, ..wire::Progress::default() })
        }
        Opcode::RecordList => {
            raw.send(opcode, id, &wire::RecordList { queue, ..wire::RecordList::default() })
        }
        Opcode::RecordsPurge => raw.send(opcode, id, &named),
        Opcode::Redrive => raw.send(
            opcode,
            id,
            &wire::Redrive { letters: Some(letters), ..wire::Redrive::default() },
        ),
        Opcode::ScheduleCreate | Opcode::ScheduleUpdate => {
            raw.send(opcode, id, &wire::ScheduleSet { queue, ..wire::ScheduleSet::default() })
        }
        Opcode::ScheduleInfo
        | Opcode::SchedulePause
        | Opcode::ScheduleResume
        | Opcode::ScheduleRun
        | Opcode::ScheduleDelete => {
            raw.send(
                opcode,
                id,
                &wire::ScheduleName { queue, name: "nightly".to_owned(), ..Default::default() },
            );
        }
        Opcode::ScheduleList => raw.send(opcode, id, &wire::ScheduleList::default()),
        Opcode::SchemaRegister => {
            raw.send(opcode, id, &wire::SchemaRegister { queue, ..wire::SchemaRegister::default() })
        }
        Opcode::SchemaGet => {
            raw.send(opcode, id, &wire::SchemaGet { queue, ..wire::SchemaGet::default() })
        }
        Opcode::SchemaActivate | Opcode::SchemaRetire => raw.send(opcode, id, &select),
        Opcode::SchemaList => raw.send(opcode, id, &wire::SchemaList::default()),
        Opcode::ClusterStatus => raw.send(opcode, id, &wire::ClusterStatus {}),
        Opcode::ClusterChange => raw.send(opcode, id, &wire::ClusterChange::default()),
        Opcode::TokenCreate => raw.send(opcode, id, &wire::TokenCreate::default()),
        Opcode::TokenRotate => raw.send(opcode, id, &wire::TokenRotate::default()),
        Opcode::TokenRevoke => raw.send(opcode, id, &wire::TokenRevoke::default()),
        Opcode::TokenList => raw.send(opcode, id, &wire::TokenList {}),
        Opcode::Backup => raw.send(opcode, id, &wire::Backup::default()),
        Opcode::Audit => raw.send(opcode, id, &wire::Audit::default()),
        // These concern only the connection itself, or its own leases, calls and subscriptions.
        Opcode::Ack
        | Opcode::Nack
        | Opcode::Reject
        | Opcode::Release
        | Opcode::ExtendVisibility => {
            raw.send(opcode, id, &wire::Settle { confirm: true, ..wire::Settle::default() });
        }
        Opcode::Unsubscribe => {
            raw.send(opcode, id, &wire::Unsubscribe { subscription: 7, keep_leases: false })
        }
        Opcode::Hello
        | Opcode::Heartbeat
        | Opcode::Credit
        | Opcode::Cancel
        | Opcode::CallResponse => return false,
        _ if opcode.sender() == "broker" => return false,
        _ => panic!("add a request of {} for the queue `orders`", opcode.name()),
    }
    true
}

/// Returns the tokens that may send each request.
fn requests(
    broker: &Broker,
    secrets: &[(&'static str, String)],
) -> Vec<(String, Vec<&'static str>)> {
    let mut allowed: BTreeMap<u8, Vec<&'static str>> = BTreeMap::new();
    let mut serving = Vec::new();
    for (name, secret) in secrets {
        let mut raw = connected(broker, secret);
        for (id, opcode) in (1..).zip(Opcode::ALL.iter().copied()) {
            if !send(&mut raw, opcode, id) {
                continue;
            }
            let refusal = answer(&mut raw, id).err().filter(|error| error.name == "forbidden");
            if let Some(refusal) = &refusal {
                let is_named = refusal
                    .details
                    .get("token")
                    .is_some_and(|token| refusal.message.contains(token.as_str()));
                assert!(is_named && refusal.details.contains_key("right"), "{refusal:?}");
            }
            let of_opcode = allowed.entry(opcode as u8).or_default();
            of_opcode.extend(refusal.is_none().then_some(*name));
        }

        let serve = wire::Consume {
            subscription: 9,
            queue: "orders".to_owned(),
            role: wire::Role::Serve as i32,
            ..wire::Consume::default()
        };
        raw.send(Opcode::Consume, Some(1_000), &serve);
        let is_refused = answer(&mut raw, 1_000).is_err_and(|error| error.name == "forbidden");
        serving.extend((!is_refused).then_some(*name));
    }

    let named = allowed.into_iter().map(|(opcode, names)| {
        (Opcode::from_u8(opcode).expect("it was one").name().to_owned(), names)
    });
    named.chain([("CONSUME with ROLE_SERVE".to_owned(), serving)]).collect()
}

/// Returns a valid body for a route, so that only a missing permission can cause a refusal.
pub(crate) fn body(method: &str, path: &str) -> Value {
    let leases = json!({"lease_ids": ["00"]});
    let contract = json!({"files": {"order.proto": CONTRACT}});
    match (method, path.rsplit('/').next().unwrap_or_default()) {
        ("GET" | "DELETE", _) => Value::Null,
        (_, "messages") => json!({"payload_text": "x"}),
        (_, "reject") if path.contains("/groups/") => json!({}),
        (_, "release") if path.contains("/delayed/") => json!({"delay_key": "may"}),
        (_, "ack" | "nack" | "reject" | "release") => leases,
        (_, "extend") => json!({"lease_ids": ["00"], "visibility_timeout_ms": 1_000}),
        (_, "progress") => json!({"lease_id": "00", "percent": 1}),
        (_, "call") => json!({"timeout_ms": 1}),
        (_, "lanes") => json!({"lane": "acme", "options": {}}),
        (_, "pause" | "resume") if path.contains("/lanes/") => json!({"lane": "acme"}),
        (_, "seek") => json!({"from": "beginning"}),
        (_, "commit") => json!({"offset": 1}),
        (_, "validate") => json!({"payload_text": ""}),
        (_, "check") => contract,
        ("POST", "{queue}") => contract,
        ("POST", "schemas") => {
            json!({"files": {"order.proto": SERVICE}, "service": "Orders", "queue": "orders"})
        }
        (_, "members") => json!({"id": 2, "raft_address": "localhost:1"}),
        (_, "transfer") => json!({"id": 2}),
        (_, "tokens") => json!({"name": "", "rights": []}),
        _ => json!({}),
    }
}

/// Fills in the placeholders of a route, for the queue `orders` and its group `billing`.
pub(crate) fn filled(path: &str) -> String {
    let filled = path
        .replace("{queue}", "orders")
        .replace("{group}", "billing")
        .replace("{version}", "1")
        .replace("{id}", "2");
    let filled =
        filled.replace("{token}", "nobody").replace("{schedule}", "nightly").replace("{seq}", "0");
    let filled = filled
        .replace("{message}", "01KBCS6XTW0000000000000001")
        .replace("/find", "/find?value=4711");
    if path.ends_with("/diff") { format!("{filled}?from=1") } else { filled }
}

/// Returns the tokens that may use each REST route.
fn routes(broker: &Broker, secrets: &[(&'static str, String)]) -> Vec<(String, Vec<&'static str>)> {
    let document = request(broker, ADMIN, "GET", "/api/v1/openapi.json", &Value::Null).ok();
    let mut routes = Vec::new();
    for (path, item) in document["paths"].as_object().expect("paths") {
        let Some(short) =
            path.strip_prefix("/api/v1").filter(|path| !["/login", "/logout"].contains(path))
        else {
            continue;
        };

        let filled = filled(path);
        for method in
            item.as_object().expect("operations").keys().map(|method| method.to_uppercase())
        {
            let mut allowed = Vec::new();
            for (name, secret) in secrets {
                let answer = request(broker, secret, &method, &filled, &body(&method, path));
                assert!(
                    ![401, 415].contains(&answer.status),
                    "{method} {path} by {name}: {}",
                    answer.text()
                );
                let malformed = answer.status == 400 && answer.text().contains("JSON");
                assert!(
                    !malformed,
                    "{method} {path} wants another body than this test knows: {}",
                    answer.text()
                );
                allowed.extend((answer.status != 403).then_some(*name));
            }
            routes.push((format!("{method} {short}"), allowed));
        }
    }
    routes
}

/// Renders the documentation's table from the observed behaviour.
fn table(
    requests: &[(String, Vec<&'static str>)],
    routes: &[(String, Vec<&'static str>)],
) -> String {
    let order = [
        "any token",
        "any permission but `monitor`",
        "`publish`",
        "`publish`, `call` or `look`",
        "`consume`",
        "`consume` and `look`",
        "`call`",
        "`serve`",
        "`monitor`",
        "`check`",
        "`look`",
        "`contract`",
        "`manage`",
        "`manage` and `publish`",
        "`admin`",
    ];
    let mut rows: BTreeMap<usize, [Vec<String>; 2]> = BTreeMap::new();
    for (at, named) in [requests, routes].into_iter().enumerate() {
        for (name, allowed) in named {
            let needed = needed(allowed);
            let row = order
                .iter()
                .position(|known| **known == needed)
                .unwrap_or_else(|| panic!("{needed} has a row"));
            rows.entry(row).or_default()[at].push(if at == 0 {
                name.clone()
            } else {
                format!("`{name}`")
            });
        }
    }

    let mut text =
        "| needs | requests of the protocol | routes under `/api/v1` |\n|---|---|---|\n".to_owned();
    for (row, [requests, routes]) in rows {
        writeln!(text, "| {} | {} | {} |", order[row], requests.join(", "), routes.join(", "))
            .expect("text grows");
    }
    text
}

#[test]
fn every_request_and_route_requires_the_documented_permission() {
    let broker = start();
    let secrets: Vec<(&str, String)> =
        TOKENS.iter().map(|(name, rights)| (*name, token(&broker, name, rights))).collect();
    let fresh = table(&requests(&broker, &secrets), &routes(&broker, &secrets));
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/protocol.md");
    let page = std::fs::read_to_string(file).expect("docs/reference/protocol.md is there");
    let (before, rest) =
        page.split_once("| needs | requests of the protocol |").expect("the page has the table");
    let (kept, after) = rest.split_once("\n\n").expect("the page goes on behind the table");
    if std::env::var_os("QWERQ_BLESS").is_some() {
        std::fs::write(file, format!("{before}{fresh}\n{after}")).expect("docs/ is writable");
        return;
    }

    let kept = format!("| needs | requests of the protocol |{kept}\n");
    assert!(
        kept == fresh,
        "docs/reference/protocol.md says something else; run this test with QWERQ_BLESS=1. The \
         broker does:\n{fresh}"
    );
}

#[test]
fn a_queue_without_permission_is_hidden_everywhere() {
    let broker = start();
    for queue in ["orders", "secret.plans"] {
        request(&broker, ADMIN, "PUT", &format!("/api/v1/queues/{queue}"), &json!({})).ok();
        request(
            &broker,
            ADMIN,
            "POST",
            &format!("/api/v1/schemas/{queue}"),
            &json!({"files": {"order.proto": CONTRACT}}),
        )
        .ok();
        let schedule = json!({"every_ms": 86_400_000, "body": {}});
        request(
            &broker,
            ADMIN,
            "PUT",
            &format!("/api/v1/queues/{queue}/schedules/daily"),
            &schedule,
        )
        .ok();

        // This message breaks the contract, which creates a metric labelled with the queue.
        let broken = request(
            &broker,
            ADMIN,
            "POST",
            &format!("/api/v1/queues/{queue}/messages"),
            &json!({"payload_text": "no protobuf"}),
        );
        assert_eq!(broken.status, 422, "{}", broken.text());
    }

    let mut worker = connected(&broker, ADMIN);
    worker.send(
        Opcode::Consume,
        Some(1),
        &wire::Consume {
            subscription: 1,
            queue: "secret.plans".to_owned(),
            ..wire::Consume::default()
        },
    );
    answer(&mut worker, 1).expect("it consumes");
    let secret = token(&broker, "shop", &[("look", "orders"), ("publish", "orders")]);
    for path in [
        "/metrics",
        "/api/v1/queues",
        "/api/v1/queues?search=secret",
        "/api/v1/schemas",
        "/api/v1/schedules",
        "/schedules",
        "/api/v1/stats",
        "/api/v1/status",
        "/api/v1/consumers",
        "/api/v1/asyncapi.json",
        "/",
        "/?q=secret",
        "/search?q=secret",
        "/streams",
        "/contracts",
        "/connections",
    ] {
        let answer = request(&broker, &secret, "GET", path, &Value::Null);
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        assert!(!answer.text().contains("secret.plans"), "{path}: {}", answer.text());
        let all = request(&broker, ADMIN, "GET", path, &Value::Null);
        let shows = !["/api/v1/stats", "/streams"].contains(&path);
        assert_eq!(all.text().contains("secret.plans"), shows, "{path}: {}", all.text());
    }

    assert_eq!(request(&broker, &secret, "GET", "/api/v1/stats", &Value::Null).ok()["queues"], 1);
    // The refusal does not reveal whether the queue exists.
    for verb in ["", "/messages", "/explain", "/dlq", "/lanes"] {
        let told = |queue: &str| {
            let answer = request(
                &broker,
                &secret,
                "GET",
                &format!("/api/v1/queues/{queue}{verb}"),
                &Value::Null,
            );
            answer.problem(403, "forbidden")["detail"].to_string().replace(queue, "QUEUE")
        };
        assert_eq!(told("secret.plans"), told("no.such.queue"), "{verb}");
    }
    let page = request(&broker, &secret, "GET", "/queues/secret.plans", &Value::Null);
    assert_eq!(page.status, 403, "{}", page.text());
}

#[test]
fn a_revoked_token_ends_its_connections_and_its_login() {
    let broker = start();
    let secret = token(&broker, "billing", &[("consume", "orders")]);
    let mut worker = connected(&broker, &secret);
    worker.send(
        Opcode::Consume,
        Some(1),
        &wire::Consume { subscription: 1, queue: "orders".to_owned(), ..wire::Consume::default() },
    );
    answer(&mut worker, 1).expect("it consumes");
    let login = ask(
        broker.http,
        "POST",
        "/api/v1/login",
        &[JSON],
        json!({"token": secret}).to_string().as_bytes(),
    );
    let cookie = login
        .header("set-cookie")
        .and_then(|cookie| cookie.split(';').next())
        .expect("a cookie")
        .to_owned();
    let by_cookie =
        || ask(broker.http, "GET", "/api/v1/queues", &[("cookie", &cookie)], b"").status;
    assert_eq!(by_cookie(), 200);
    let others = token(&broker, "shop", &[("publish", "orders")]);
    let mut other = connected(&broker, &others);

    assert_eq!(
        request(&broker, ADMIN, "DELETE", "/api/v1/tokens/billing", &Value::Null).status,
        204
    );
    let error = worker.expect_error("unauthorized");
    assert!(error.message.contains("`billing` was revoked"), "{}", error.message);
    assert!(worker.next().is_none(), "the connection is closed");
    assert_eq!(by_cookie(), 401);

    request(&broker, &secret, "GET", "/api/v1/queues", &Value::Null).problem(401, "unauthorized");
    assert!(send(&mut other, Opcode::Publish, 5));
    answer(&mut other, 5).expect("others go on");
}

#[test]
fn tokens_expire_and_a_rotation_can_keep_the_old_secret() {
    let broker = start();
    let rights = json!([{"right": "publish", "queues": "orders"}]);
    // Double the token's lifetime until a slow machine connects in time.
    let mut raw = (0..).map(|doubled| 1 << doubled).find_map(|seconds| {
        let short = json!({"name": format!("short-{seconds}"), "rights": rights, "expires_in": format!("{seconds}s")});
        let made = request(&broker, ADMIN, "POST", "/api/v1/tokens", &short).ok();
        let mut raw = Raw::connect(broker.address);
        let token = made["secret"].as_str().expect("a secret").to_owned();
        raw.send(Opcode::Hello, None, &wire::Hello { min_protocol: 1, max_protocol: 1, token, ..wire::Hello::default() });
        let is_in = raw.next().is_some_and(|frame| frame.opcode == Opcode::HelloAck as u8);
        is_in.then_some(raw)
    });
    let raw = raw.as_mut().expect("it went on until it was in");
    let error = raw.expect_error("unauthorized");
    assert!(error.message.contains("has expired"), "{}", error.message);
    assert!(raw.next().is_none(), "the connection is closed");

    let first = token(&broker, "billing", &[("look", "orders")]);
    let rotated = |body| {
        request(&broker, ADMIN, "POST", "/api/v1/tokens/billing/rotate", &body).ok()["secret"]
            .as_str()
            .expect("a secret")
            .to_owned()
    };
    let status =
        |secret: &str| request(&broker, secret, "GET", "/api/v1/queues", &Value::Null).status;
    let second = rotated(json!({"keep_former": "1h"}));
    assert_eq!((status(&first), status(&second)), (200, 200));
    let third = rotated(json!({}));
    assert_eq!((status(&first), status(&second), status(&third)), (401, 401, 200));
}

#[test]
fn wrong_tokens_are_throttled_and_a_valid_one_still_works() {
    let broker = start();
    let status =
        |secret: &str| request(&broker, secret, "GET", "/api/v1/queues", &Value::Null).status;
    let mut tried = 0;
    until("a wrong token has to wait", || {
        let began = std::time::Instant::now();
        assert_eq!(status("wrong"), 401);
        tried += 1;
        tried > 100 && began.elapsed() >= std::time::Duration::from_millis(300)
    });
    assert_eq!(status(ADMIN), 200);
}

#[test]
fn pages_offer_only_the_actions_that_the_token_permits() {
    let broker = start();
    request(&broker, ADMIN, "PUT", "/api/v1/queues/orders", &json!({})).ok();
    let offers = |secret: &str, path: &str, what: &str| {
        request(&broker, secret, "GET", path, &Value::Null).text().contains(what)
    };
    let reader = token(&broker, "reader", &[("look", "orders")]);
    let owner = token(
        &broker,
        "owner",
        &[("manage", "orders"), ("publish", "orders"), ("contract", "orders")],
    );
    for (path, what) in [
        ("/", "href=\"/new\""),
        ("/queues/orders", "href=\"/queues/orders/publish\""),
        ("/queues/orders", "href=\"/queues/orders/options\""),
        ("/queues/orders/consumers", "/api/v1/queues/orders/pause"),
        ("/queues/orders/contract", "id=\"candidate\""),
        ("/queues/orders/schedules", "Create schedule"),
    ] {
        assert!(!offers(&reader, path, what), "{path} offers {what} to a reader");
        assert!(offers(&owner, path, what), "{path} offers {what} to its owner");
    }

    let blind = token(&broker, "blind", &[("publish", "invoices.*")]);
    assert!(
        offers(&blind, "/", "your token may not view any")
            && !offers(&blind, "/", "href=\"/audit\"")
    );
    assert!(offers(ADMIN, "/", "href=\"/audit\""));
    assert!(
        offers(&owner, "/connections", ">Services<")
            && !offers(&owner, "/connections", ">Connections<")
    );
    assert!(offers(ADMIN, "/connections", ">Connections<"));
    for path in ["/queues/orders/publish", "/queues/orders/options", "/api/v1/connections"] {
        assert_eq!(request(&broker, &reader, "GET", path, &Value::Null).status, 403, "{path}");
    }
}

#[test]
fn the_publish_permission_shows_state_and_progress_but_no_results_or_errors() {
    use crate::support::find::{
        billed, order, register, status, status_with, wait_request, with_result,
    };
    use crate::support::regions::fetch;
    let broker = start();
    let mut admin = connected(&broker, ADMIN);
    admin.create("q", crate::support::records::record_options());
    register(&mut admin, "q");
    let [good, bad] =
        [1, 2].map(|number| crate::support::find::publish(&mut admin, "q", order(number)));
    let leases = fetch(&mut admin, "q", "g");
    let progress = wire::Progress {
        lease_id: leases[0].lease_id.clone(),
        confirm: true,
        percent: 40,
        text: "taxes".to_owned(),
    };
    let _: wire::Settled = admin.ask(Opcode::Progress, &progress, Opcode::Settled);
    let [mut publisher, mut caller, mut looker] = ["publish", "call", "look"]
        .map(|right| connected(&broker, &token(&broker, right, &[(right, "q")])));
    let seen = status(&mut publisher, "q", &good);
    assert_eq!(
        (&*seen.state, seen.percent, &*seen.progress_text),
        ("in-flight", Some(40), "taxes")
    );
    assert_eq!(
        status_with(&mut publisher, wait_request("q", &good))
            .expect_err("the result is not for it")
            .name,
        "forbidden"
    );

    admin.settle(Opcode::Ack, &leases[0], with_result(billed("inv-1")));
    admin.settle(
        Opcode::Reject,
        &leases[1],
        wire::Settle { reason: "card 1234".to_owned(), ..wire::Settle::default() },
    );
    for (raw, sees) in [(&mut publisher, false), (&mut caller, true), (&mut looker, true)] {
        let good = status(raw, "q", &good);
        let bad = status(raw, "q", &bad);
        assert_eq!(
            (&*good.outcome, good.withheld, good.result),
            ("acknowledged", !sees, sees.then(|| billed("inv-1")))
        );
        assert_eq!(
            (&*bad.state, bad.error.is_empty(), bad.reason.is_empty()),
            ("dead-letter", !sees, !sees)
        );
    }

    // Without a result type a publisher may wait, and learns only that its message has failed.
    let _: wire::Done =
        admin.ask(Opcode::SchemaDelete, &wire::QueueName { name: "q".to_owned() }, Opcode::Done);
    let failed =
        status_with(&mut publisher, wait_request("q", &bad)).expect_err("it is a dead letter");
    assert!(
        failed.name == "message-failed" && !format!("{failed:?}").contains("card"),
        "{failed:?}"
    );
    assert_eq!(
        status_with(&mut publisher, wait_request("q", &good)).expect_err("it has a result").name,
        "forbidden"
    );
}
