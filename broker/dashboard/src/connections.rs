//! The connections page, which lists connected clients and their subscriptions.

use askama::Template;
use axum::response::Response;
use qwerq_broker::quantity::{count, counted};
use qwerq_http::dashboard::{Connection, connected};

use super::consumer;
use super::frame::{ErrorPage, Frame, Section, page};
use super::time::Time;
use super::visit::Visit;
use super::workers::{self, WorkerView};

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
    connections: Vec<ConnectionView>,
    workers: Vec<WorkerView>,
}

/// The connections
#[utoipa::path(get, path = "/connections", tag = "dashboard", responses((status = 200, description = "The page", body = String, content_type = "text/html")))]
pub(super) async fn connections(visit: Visit) -> Result<Response, ErrorPage> {
    let consumers = consumer::of(&visit, None).await?;
    let connections = connected(visit.state(), visit.caller(), &consumers)
        .map_err(|error| visit.refused(error))?;
    let connections: Vec<ConnectionView> =
        connections.into_iter().map(ConnectionView::from).collect();
    Ok(page(&ConnectionsPage {
        frame: visit.frame("Clients", Section::Connections),
        summary: counted(connections.len() as u64, "connection", "connections"),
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
