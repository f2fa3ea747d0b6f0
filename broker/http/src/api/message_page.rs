//! Sends a page of stored messages as JSON.
//!
//! Near the memory limit, a page is read and sent in parts. It is not shortened, because a client
//! may take a short page for the last one: a stream's `next` is never null.

use std::io;

use axum::Json;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use qwerq_broker::front_end::LocalSession;
use qwerq_json::{Message, Searched};
use qwerq_proto::wire;
use serde::Serialize;
use tokio::sync::mpsc;
use utoipa::ToSchema;

use crate::HttpState;
use crate::parts::{PIECE_BYTES, Parts};
use crate::problem::Problem;

use super::message::decode_all;
use super::peek::Scan;

/// The JSON text of a [`MessagePage`] up to its first message.
const OPENING: &[u8] = br#"{"messages":["#;

/// Stored messages, oldest first.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MessagePage {
    messages: Vec<Message>,
    /// If set, there may be more, even if this page of a search is empty. Pass it as `from_seq` to
    /// get the next page.
    next: Option<u64>,
    /// Search statistics. Present only if the request has `where`.
    #[serde(skip_serializing_if = "Option::is_none")]
    searched: Option<Searched>,
    /// The number of offsets from the requested one that a stream has deleted. Absent if there is
    /// no gap.
    #[serde(skip_serializing_if = "Option::is_none")]
    skipped: Option<u64>,
}

/// Reads a page, and converts it to a response.
pub(crate) struct PageWriter {
    pub(crate) state: HttpState,
    pub(crate) session: LocalSession,
    pub(crate) queue: String,
    pub(crate) scan: Scan,
    /// The end of a stream before the scan began, or `None` for a queue.
    pub(crate) stream_end: Option<u64>,
}

impl PageWriter {
    pub(crate) async fn respond(mut self) -> Result<Response, Problem> {
        let first = self.next_part().await?;
        if self.scan.is_complete {
            return Ok(Json(self.page(first)).into_response());
        }

        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let last = self.send_parts(first, &sender).await;
            // The client may have left meanwhile.
            let _ = sender.send(last).await;
        });
        let body = Body::new(Parts(receiver));
        Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
    }

    async fn next_part(&mut self) -> Result<Vec<Message>, wire::Error> {
        let found = self.scan.next_part(&self.session).await?;
        Ok(decode_all(&self.session, &self.state.contracts, &self.queue, &found).await)
    }

    /// Sends `part` and the following ones as fast as the client reads them. Returns the last piece
    /// of the text.
    async fn send_parts(
        &mut self,
        mut part: Vec<Message>,
        body: &mpsc::Sender<io::Result<Bytes>>,
    ) -> io::Result<Bytes> {
        let mut text = OPENING.to_vec();
        let mut separator = "";
        loop {
            for message in part {
                text.extend_from_slice(separator.as_bytes());
                separator = ",";
                serde_json::to_writer(&mut text, &message)?;
                if text.len() >= PIECE_BYTES {
                    let piece = Bytes::from(std::mem::take(&mut text));
                    body.send(Ok(piece)).await.map_err(io::Error::other)?;
                }
            }
            if self.scan.is_complete {
                break;
            }
            part = self.next_part().await.map_err(|error| io::Error::other(error.message))?;
        }

        let empty = serde_json::to_vec(&self.page(Vec::new()))?;
        let closing = empty.strip_prefix(OPENING).expect("`messages` is the first field");
        text.extend_from_slice(closing);
        Ok(Bytes::from(text))
    }

    fn page(&self, messages: Vec<Message>) -> MessagePage {
        MessagePage {
            messages,
            next: self.scan.next.or(self.offset_at_end()),
            searched: self.scan.searched.clone(),
            skipped: Some(self.scan.skipped).filter(|skipped| *skipped > 0),
        }
    }

    /// Returns the offset at which a reader continues after it has reached the end of a stream.
    fn offset_at_end(&self) -> Option<u64> {
        let end = self.stream_end?;
        let after_last = self.scan.last_found.map_or(end, |seq| seq + 1);
        Some(if self.scan.searched.is_some() { after_last.max(end) } else { after_last })
    }
}
