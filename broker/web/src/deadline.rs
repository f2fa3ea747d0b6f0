//! Times out slow requests, and reports whether they may have taken effect. The front end chooses
//! the HTTP status.

use std::pin::{Pin, pin};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use bytes::Bytes;
use hyper::body::{Body as _, Frame, SizeHint};
use qwerq_proto::{ErrorCode, wire};

/// Why a request has no answer in time. Both have the error `timeout`.
#[derive(Debug)]
pub enum Overdue {
    /// Its body did not arrive, so nothing was done. The connection must close.
    Unread(wire::Error),
    /// It may still take effect.
    Unfinished(wire::Error),
}

/// Gives a request `limit`, its body included.
///
/// # Errors
/// The time has passed.
pub async fn within<F: Future>(
    limit: Duration,
    request: Request,
    run: impl FnOnce(Request) -> F,
) -> Result<F::Output, Overdue> {
    let mut unread = Weak::new();
    let request = request.map(|body| {
        if body.is_end_stream() {
            return body;
        }
        let alive = Arc::new(());
        unread = Arc::downgrade(&alive);
        Body::new(Unread { body, _alive: alive })
    });

    // It outlives the timeout, and so does a body that it still waits for.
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

/// A body whose end can be seen from outside. A handler drops it, read or not, before it acts.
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
