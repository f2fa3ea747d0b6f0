//! Times out slow requests, and reports whether they may have taken effect. The front end chooses
//! the HTTP status.

use std::borrow::BorrowMut;
use std::pin::{Pin, pin};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use bytes::Bytes;
use hyper::body::{Body as _, Frame, SizeHint};
use qwerq_proto::{ErrorCode, wire};

/// How a request timed out. Both variants hold a `timeout` error.
#[derive(Debug)]
pub enum Overdue {
    /// The body did not arrive, so the request had no effect. The connection must be closed.
    Unread(wire::Error),
    /// The request may still take effect.
    Unfinished(wire::Error),
}

/// Runs a request with a timeout that includes reading its body.
///
/// # Errors
/// Returns [`Overdue`] if the request takes longer than `limit`.
pub async fn within<R: BorrowMut<Request>, F: Future>(
    limit: Duration,
    mut request: R,
    run: impl FnOnce(R) -> F,
) -> Result<F::Output, Overdue> {
    let unread = watch(request.borrow_mut().body_mut());

    // Pinned outside the timeout, so that a body that is still being read stays alive for the check
    // below.
    let mut running = pin!(run(request));
    if let Ok(response) = tokio::time::timeout(limit, &mut running).await {
        return Ok(response);
    }

    let seconds = limit.as_secs();
    if unread.strong_count() > 0 {
        let text = format!(
            "the body did not arrive within {seconds} s, so nothing was done; send the request \
             again"
        );
        return Err(Overdue::Unread(ErrorCode::Timeout.with(text)));
    }

    let text = format!(
        "the broker did not finish within {seconds} s; the request may still take effect, so \
         check before you repeat it"
    );
    Err(Overdue::Unfinished(ErrorCode::Timeout.with(text)))
}

/// Returns a reference that is alive until the body has been read or dropped.
fn watch(body: &mut Body) -> Weak<()> {
    if body.is_end_stream() {
        return Weak::new();
    }
    let alive = Arc::new(());
    let unread = Arc::downgrade(&alive);
    *body = Body::new(Unread { body: std::mem::take(body), _alive: alive });
    unread
}

/// A body that signals when it is dropped. A handler drops its body, read or not, before it acts.
struct Unread {
    body: Body,
    _alive: Arc<()>,
}

impl hyper::body::Body for Unread {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
