//! The page of a queue that is only called, and the figures about calls on any queue's page.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::count;
use qwerq_proto::{op, wire};

use super::chart::{Chart, History};
use super::frame::{ErrorPage, Frame, Section, page};
use super::queue_head::QueueHead;
use super::refusals::{self, RefusalView};
use super::services;
use super::status::StatusView;
use super::visit::Visit;

/// Maximum number of problems shown.
const TROUBLES: u32 = 10;

/// Maximum number of callers, and of responders, that the page names.
const SERVICES: usize = 8;

#[derive(Template)]
#[template(path = "calls.html")]
struct CallsPage {
    frame: Frame,
    head: QueueHead,
    status: StatusView,
    /// The callers and the responders, if there are any.
    services: Vec<Services>,
    calls: Vec<(String, String)>,
    history: History,
    charts: Vec<Chart>,
    refusals: Vec<RefusalView>,
}

/// The services that have one role on the queue.
struct Services {
    label: &'static str,
    names: Vec<String>,
    /// The number of services that are not named.
    more: usize,
}

/// Renders the main page of a queue that has calls instead of messages.
pub(super) async fn show(mut visit: Visit, head: QueueHead) -> Result<Response, ErrorPage> {
    let name = head.name.clone();
    let request = wire::Status { queue: name.clone(), limit: TROUBLES, merge: true };
    let status = visit.ask(op::Status, &request).await?;
    let controls = visit.ask(op::ControlsGet, &wire::QueueName { name: name.clone() }).await?;

    let mut services = Vec::new();
    let mut refusals = Vec::new();
    if visit.may_check(&name) {
        let clients = visit.clients(Some(&name)).await?;
        for (role, label) in [("call", "Called by"), ("serve", "Served by")] {
            let mut names = services::names(clients.clone(), role);
            let more = names.split_off(names.len().min(SERVICES)).len();
            if !names.is_empty() {
                services.push(Services { label, names, more });
            }
        }
    }
    if visit.may_look(&name) {
        refusals = refusals::of(&mut visit, &name).await?;
    }

    let history = History::of_calls(&visit, &name);
    Ok(page(&CallsPage {
        status: StatusView::new(&visit, status, &[]),
        services,
        calls: figures(&controls.calls.unwrap_or_default()),
        charts: [history.calls()].into_iter().chain(history.durations("Mean duration")).collect(),
        history,
        refusals,
        frame: visit.frame(name, Section::Queues),
        head,
    }))
}

/// Returns the label and the value of each figure.
pub(super) fn figures(calls: &wire::CallStats) -> Vec<(String, String)> {
    let total = calls.outcomes.iter().map(|it| it.count).sum();
    let mut figures = vec![
        ("Responders".to_owned(), count(calls.responders)),
        ("Total".to_owned(), count(total)),
    ];
    for it in &calls.outcomes {
        let mut label = it.outcome.replace('-', " ");
        if let Some(initial) = label.get_mut(..1) {
            initial.make_ascii_uppercase();
        }
        figures.push((label, count(it.count)));
    }
    for (label, ms) in [("Median", calls.p50_ms), ("99th percentile", calls.p99_ms)] {
        if let Some(ms) = ms {
            figures.push((label.to_owned(), format!("≤ {} ms", count(ms))));
        }
    }
    figures
}
