//! /api/v1/backup: streams a backup file as the response body.
//!
//! A failure after the first byte closes the connection without the final HTTP chunk, so that the
//! client sees a truncated response.

use std::io;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use qwerq_broker::front_end::LocalSession;
use qwerq_proto::{op, wire};
use tokio::sync::mpsc;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::Session;
use crate::parts::Parts;
use crate::problem::Problem;

/// The backup route, which waits for a checkpoint.
pub(super) fn long_poll_routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(backup))
}

/// Download a backup of all data, for `qwer-q restore`
#[utoipa::path(
    get, path = "/api/v1/backup", tag = "operation",
    responses((status = 200, description = "The file of the backup", body = Vec<u8>, content_type = "application/octet-stream"))
)]
pub(crate) async fn backup(Session(session): Session) -> Result<Response, Problem> {
    let first = session.ask(op::Backup, &wire::Backup::default()).await?;
    let (sender, parts) = mpsc::channel(1);
    tokio::spawn(async move {
        if let Err(error) = send(session, first, &sender).await {
            // The client may have disconnected.
            let _ = sender.send(Err(io::Error::other(error.message))).await;
        }
    });
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, "attachment; filename=\"backup.qwerq\""),
    ];
    Ok((headers, Body::new(Parts(parts))).into_response())
}

/// Streams the parts until the backup is complete or the client disconnects.
async fn send(
    session: LocalSession,
    mut part: wire::BackupPart,
    body: &mpsc::Sender<io::Result<Bytes>>,
) -> Result<(), wire::Error> {
    let mut offset = 0;
    loop {
        offset += part.data.len() as u64;
        // The channel has capacity again once the connection has taken the part.
        if body.send(Ok(part.data)).await.is_err() || body.reserve().await.is_err() {
            return Ok(());
        }
        let next = session.ask(op::Backup, &wire::Backup { offset, stored: part.last }).await;
        if part.last {
            // The file is complete, even if the broker could not record that.
            return Ok(());
        }
        part = next?;
    }
}
