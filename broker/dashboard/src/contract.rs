//! A queue's contract page: its versions, their source and clients, and a form to check or register
//! a new version.

use askama::Template;
use axum::response::Response;
use qwerq_contracts::{Answer, bundled};
use qwerq_json::{SchemaClient, StoredCount};
use qwerq_proto::{op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::contracts::GEN_COMMANDS;
use super::extract::{LenientQuery, QueueName};
use super::frame::{ErrorPage, Frame, Section, page};
use super::queue_head::{QueueHead, Tab};
use super::services;
use super::time::Time;
use super::visit::Visit;

/// How many hexadecimal digits of a fingerprint are shown.
const FINGERPRINT_DIGITS: usize = 12;

/// The query parameters of the contract page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// The version whose source is shown. Defaults to the active version.
    version: String,
}

struct VersionView {
    number: u32,
    state: &'static str,
    state_class: &'static str,
    types: String,
    registered_at: Time,
    registered_by: String,
    token: String,
    fingerprint: String,
    /// The waiting, delayed and dead messages.
    stored: [String; 3],
    is_shown: bool,
    /// Whether this is the version just before the one shown.
    is_older: bool,
    can_activate: bool,
    can_retire: bool,
}

struct FileView {
    path: String,
    text: String,
    /// Whether the file is a well-known import, which is collapsed because it is rarely of
    /// interest.
    is_folded: bool,
}

struct ClientView {
    name: String,
    token: String,
    role: String,
    group: String,
    version: String,
    seen: Option<Time>,
}

#[derive(Template)]
#[template(path = "contract.html")]
struct ContractPage {
    frame: Frame,
    head: QueueHead,
    command: String,
    compatibility: String,
    versions: Vec<VersionView>,
    shown: u32,
    files: Vec<FileView>,
    gen_commands: [&'static str; 4],
    /// Whether the visitor may see the clients and the counts of stored messages.
    may_check: bool,
    clients: Vec<ClientView>,
    message_type: String,
    reply_type: String,
    result_type: String,
    path: String,
}

/// The contract of a queue
#[utoipa::path(
    get, path = "/queues/{queue}/contract", tag = "dashboard", params(("queue" = String, Path, description = "Name of the queue"), Params),
    responses(
        (status = 200, description = "The page", body = String, content_type = "text/html"),
        (status = 404, description = "An error page: there is no such queue or version", body = String, content_type = "text/html"),
    )
)]
pub(super) async fn contract(
    mut visit: Visit,
    QueueName(name): QueueName,
    LenientQuery(shown): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    let queue = visit.queue_of_contract(&name).await?;
    let head = QueueHead::of(&mut visit, &queue, Tab::Contract).await?;
    let list = wire::SchemaList { all_versions: true, queue: name.clone() };
    let list = visit.ask(op::SchemaList, &list).await?;
    let got: Option<wire::SchemaResponse> = match list.versions.is_empty() {
        true => None,
        false => {
            let get = wire::SchemaGet {
                queue: name.clone(),
                version: shown.version.parse().unwrap_or(0),
                ..wire::SchemaGet::default()
            };
            Some(visit.ask(op::SchemaGet, &get).await?)
        }
    };
    let may_check = visit.may_check(&name);
    let clients = if may_check { visit.clients(Some(&name)).await? } else { Vec::new() };
    let mut counts = None;
    if got.is_some() && may_check {
        counts = Some(visit.ask(op::SchemaCounts, &wire::QueueName { name: name.clone() }).await?);
    }
    let path = root_file(&mut visit, &name).await.unwrap_or_else(|| "message.proto".to_owned());
    let (current, sources) =
        got.map(|got| (got.version.unwrap_or_default(), got.sources)).unwrap_or_default();
    let older = list
        .versions
        .iter()
        .map(|version| version.version)
        .filter(|version| *version < current.version)
        .max();
    let view = |version: wire::SchemaVersion| {
        version_view(version, counts.as_ref(), current.version, older)
    };
    let mut versions: Vec<VersionView> = list.versions.into_iter().map(view).collect();
    versions.sort_by_key(|version| std::cmp::Reverse(version.number));
    let files: Vec<FileView> = sources.into_iter().filter(bundled::is_shown).map(file).collect();
    Ok(page(&ContractPage {
        frame: visit.frame(
            format!("Contract of {name}"),
            if head.is_stream { Section::Streams } else { Section::Queues },
        ),
        command: format!("qwer-q contract register -q {name} -p message.proto -m my.v1.Message"),
        compatibility: queue.options.and_then(|options| options.compatibility).unwrap_or_default(),
        versions,
        shown: current.version,
        path,
        may_check,
        files,
        gen_commands: GEN_COMMANDS,
        clients: SchemaClient::latest_builds(clients).into_iter().map(client).collect(),
        message_type: current.message_type,
        reply_type: current.reply_type,
        result_type: current.result_type,
        head,
    }))
}

/// Returns the name of the .proto file that pasted text replaces. That is the file of the message
/// type, unless the file of the reply or result type imports it.
async fn root_file(visit: &mut Visit, queue: &str) -> Option<String> {
    let active = visit.active_contract(queue).await?;
    let message = active.message?;
    let own = message.parent_file();
    let answer = active.version.contract.reply_type().or(active.version.contract.result_type());
    let of_answer = answer.and_then(|name| message.parent_pool().get_message_by_name(name));
    let importing = of_answer
        .map(|answer| answer.parent_file())
        .filter(|file| file.dependencies().any(|import| import == own));
    Some(importing.unwrap_or(own).name().to_owned())
}

fn version_view(
    version: wire::SchemaVersion,
    counts: Option<&wire::SchemaCounts>,
    shown: u32,
    older: Option<u32>,
) -> VersionView {
    let (state, state_class) = match (version.active, version.retired) {
        (true, _) => ("active", "on"),
        (false, true) => ("retired", "warn"),
        (false, false) => ("accepted", ""),
    };
    let types = match Answer::of(&version.reply_type, &version.result_type) {
        Answer::None => version.message_type,
        Answer::Reply(reply) => format!("{} → {reply}", version.message_type),
        Answer::Result(result) => format!("{} → {result} (result)", version.message_type),
    };
    VersionView {
        number: version.version,
        state,
        state_class,
        types,
        registered_at: Time::at(version.registered_at_ms),
        registered_by: version.registered_by,
        token: version.token,
        fingerprint: hex::encode(&version.fingerprint).chars().take(FINGERPRINT_DIGITS).collect(),
        stored: counts.map_or_else(
            || ["–"; 3].map(str::to_owned),
            |counts| StoredCount::new(counts, version.version).cells(),
        ),
        is_shown: version.version == shown,
        is_older: Some(version.version) == older,
        can_activate: !version.active,
        can_retire: !version.active && !version.retired,
    }
}

fn file(file: wire::SourceFile) -> FileView {
    FileView {
        is_folded: file.path.starts_with("google/protobuf/"),
        path: file.path,
        text: file.text,
    }
}

fn client(entry: wire::ClientUse) -> ClientView {
    let client = entry.client.unwrap_or_default();
    ClientView {
        token: entry.token,
        name: services::label(&client.client, &entry.application),
        role: client.role,
        group: client.group,
        version: match (client.version, client.contract.is_empty()) {
            (0, true) => "none declared".to_owned(),
            (0, false) => "unknown here".to_owned(),
            (version, _) => format!("v{version}"),
        },
        seen: (!client.connected).then(|| Time::at(client.last_seen_ms)),
    }
}
