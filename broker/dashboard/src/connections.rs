//! The Clients page: the services, the connected workers, and for admins all connections.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::{count, counted};
use qwerq_broker::token::Right;
use qwerq_http::dashboard::{Connection, connected};
use serde::Deserialize;
use utoipa::IntoParams;

use super::consumer;
use super::extract::LenientQuery;
use super::frame::{ErrorPage, Frame, Section, page};
use super::pager::{self, Pager};
use super::services::{self, Service};
use super::time::Time;
use super::visit::Visit;
use super::workers::{self, WorkerView};

/// The query parameters of the Clients page.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct Params {
    /// The page of the table of services, starting at 1.
    page: String,
}

struct ConnectionView {
    client: String,
    number: String,
    peer: String,
    since: Time,
    consumers: String,
    in_flight: String,
}

#[derive(Template)]
#[template(path = "connections.html")]
struct ConnectionsPage {
    frame: Frame,
    summary: String,
    services: Vec<Service>,
    pager: Pager,
    /// `None` unless the visitor is an admin.
    connections: Option<Vec<ConnectionView>>,
    workers: Vec<WorkerView>,
    sees_all_workers: bool,
}

/// The services, workers and connections
#[utoipa::path(get, path = "/connections", tag = "dashboard", params(Params), responses((status = 200, description = "The page", body = String, content_type = "text/html")))]
pub(super) async fn connections(
    mut visit: Visit,
    LenientQuery(params): LenientQuery<Params>,
) -> Result<Response, ErrorPage> {
    let consumers = consumer::of(&visit, None).await?;
    let services = services::of(visit.clients(None).await?);
    let mut summary = counted(services.len() as u64, "service", "services");
    let (services, pager) = pager::numbered(services, params.page.parse().unwrap_or(1), |number| {
        format!("/connections?page={number}")
    });

    let mut connections = None;
    if visit.caller().principal.is_admin() {
        let all = connected(visit.state(), visit.caller(), &consumers)
            .map_err(|error| visit.refused(error))?;
        summary = format!("{summary}, {}", counted(all.len() as u64, "connection", "connections"));
        connections = Some(all.into_iter().map(ConnectionView::from).collect());
    }
    Ok(page(&ConnectionsPage {
        frame: visit
            .frame("Clients", Section::Connections)
            .listing(visit.may_everywhere(Right::Check)),
        sees_all_workers: visit.may_everywhere(Right::Look),
        summary,
        services,
        pager,
        connections,
        workers: workers::of(consumers),
    }))
}

impl From<Connection> for ConnectionView {
    fn from(connection: Connection) -> ConnectionView {
        ConnectionView {
            client: connection.client,
            peer: connection.peer,
            since: Time::parse(&connection.connected_at),
            number: connection.session.to_string(),
            consumers: count(connection.consumers as u64),
            in_flight: count(connection.in_flight),
        }
    }
}
