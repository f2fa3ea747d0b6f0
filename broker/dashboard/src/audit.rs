//! The audit trail page, which lists changes and refused requests.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::count;
use qwerq_proto::{op, wire};
use serde::Deserialize;
use utoipa::IntoParams;

use super::extract::LenientQuery;
use super::frame::{ErrorPage, Frame, Section, page};
use super::pager::{Pager, ROWS};
use super::time::Time;
use super::visit::Visit;

/// The query parameters of the audit page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// Show only records about this queue.
    queue: String,
    /// Show only records before this number.
    before: String,
}

struct Row {
    at: Time,
    who: String,
    from: String,
    action: String,
    queue: String,
    text: String,
    outcome: String,
    is_refused: bool,
}

#[derive(Template)]
#[template(path = "audit.html")]
struct AuditPage {
    frame: Frame,
    queue: String,
    rows: Vec<Row>,
    pager: Pager,
}

/// The audit trail
#[utoipa::path(
    get, path = "/audit", tag = "dashboard", params(Params),
    responses((status = 200, description = "The page", body = String, content_type = "text/html"))
)]
pub(super) async fn audit(
    mut visit: Visit,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    let limit = u32::try_from(ROWS).expect("a page is short");
    let before = params.before.parse().ok();
    let audit = wire::Audit { queue: params.queue.clone(), limit, before, since_ms: None };
    let listed = visit.ask(op::Audit, &audit).await?;
    // Queue names need no URL encoding.
    let of_queue =
        if params.queue.is_empty() { String::new() } else { format!("queue={}&", params.queue) };
    let pager = Pager {
        previous: before.map(|_: u64| format!("/audit?{}", of_queue.trim_end_matches('&'))),
        previous_text: "Newest",
        next: listed.next.map(|next| format!("/audit?{of_queue}before={next}")),
        next_text: "Older",
        ..Pager::default()
    };
    let rows = listed.records.into_iter().map(row).collect();
    Ok(page(&AuditPage {
        frame: visit.frame("Audit", Section::Audit),
        queue: params.queue,
        rows,
        pager,
    }))
}

fn row(record: wire::AuditRecord) -> Row {
    let is_refused = record.count > 0;
    let changed =
        record.values.iter().map(|value| match (value.before.as_str(), value.after.as_str()) {
            ("", after) => format!("{}: {after}", value.name),
            (before, "") => format!("{}: {before}, removed", value.name),
            (before, after) => format!("{}: {before} → {after}", value.name),
        });
    let parts =
        [record.subject, record.reason].into_iter().filter(|part| !part.is_empty()).chain(changed);
    Row {
        at: Time::at(record.at_ms),
        who: record.who,
        from: record.from,
        action: record.action,
        queue: record.queue,
        text: parts.collect::<Vec<_>>().join("; "),
        outcome: if record.count > 1 {
            format!("{}, {} times", record.outcome, count(record.count))
        } else {
            record.outcome
        },
        is_refused,
    }
}
