//! The contracts page, which lists the active contract version of each queue.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::counted;
use qwerq_proto::{op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::extract::LenientQuery;
use super::frame::{ErrorPage, Frame, Section, page};
use super::pager::{self, Pager};
use super::time::Time;
use super::visit::{EVERY_QUEUE, Visit};

/// The query parameters of the contracts page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// The page number, starting at 1.
    page: String,
}

struct Row {
    queue: String,
    message_type: String,
    /// The type of its replies or results.
    answer: String,
    version: u32,
    registered_at: Time,
    registered_by: String,
    owner: String,
}

#[derive(Template)]
#[template(path = "contracts.html")]
struct ContractsPage {
    frame: Frame,
    summary: String,
    command: &'static str,
    gen_commands: [&'static str; 4],
    has_owners: bool,
    rows: Vec<Row>,
    pager: Pager,
}

/// The commands that generate clients from the broker's contracts.
pub(super) const GEN_COMMANDS: [&str; 4] = [
    "qwer-q gen --lang rust --out src/queues",
    "qwer-q gen --lang typescript --out src/queues",
    "qwer-q gen --lang go --out queues",
    "qwer-q gen --lang python --out queues",
];

/// All contracts
#[utoipa::path(
    get, path = "/contracts", tag = "dashboard", params(Params),
    responses((status = 200, description = "The page", body = String, content_type = "text/html"))
)]
pub(super) async fn contracts(
    mut visit: Visit,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    let list = visit.ask(op::SchemaList, &wire::SchemaList::default()).await?;
    let mut versions = list.versions;
    versions.sort_by(|a, b| (&a.message_type, &a.queue).cmp(&(&b.message_type, &b.queue)));
    let summary = counted(versions.len() as u64, "queue with a contract", "queues with a contract");
    let (versions, pager) = pager::numbered(versions, params.page.parse().unwrap_or(1), |number| {
        format!("/contracts?page={number}")
    });
    Ok(page(&ContractsPage {
        frame: visit
            .frame("Contracts", Section::Contracts)
            .listing(visit.caller().principal.knows(EVERY_QUEUE)),
        summary,
        command: "qwer-q contract register -q orders -p order.proto -m shop.v1.Order",
        gen_commands: GEN_COMMANDS,
        has_owners: versions.iter().any(|version| !version.owner.is_empty()),
        rows: versions.into_iter().map(row).collect(),
        pager,
    }))
}

fn row(version: wire::SchemaVersion) -> Row {
    Row {
        registered_at: Time::at(version.registered_at_ms),
        queue: version.queue,
        message_type: version.message_type,
        answer: if version.result_type.is_empty() {
            version.reply_type
        } else {
            format!("{} (result)", version.result_type)
        },
        version: version.version,
        registered_by: version.registered_by,
        owner: version.owner,
    }
}
