//! Lets a page show the real values of masked fields, if its address has `reveal=true`. The broker
//! checks the permission and writes the audit record. The Reveal button, which adds that
//! parameter, is in `assets/reveal.js`.

use std::sync::Arc;

use axum::http::Uri;
use qwerq_broker::front_end::{Caller, LocalSession};
use qwerq_broker::token::Right;
use qwerq_proto::mask::Reveal;

/// Returns the caller with the choice that the page's address makes.
pub(super) fn as_requested(mut caller: Arc<Caller>, address: &Uri) -> Arc<Caller> {
    if address.query().unwrap_or_default().split('&').any(|pair| pair == "reveal=true") {
        // A page can show several queues, of which the visitor may manage only some.
        Arc::make_mut(&mut caller).reveal = Reveal::IfPermitted;
    }
    caller
}

/// Returns whether the page has the button.
pub(super) fn is_offered(session: &LocalSession, address: &Uri) -> bool {
    let principal = &session.caller().principal;
    let queue = address.path().strip_prefix("/queues/").and_then(|rest| rest.split('/').next());
    session.broker().contracts().may_have_masks()
        && match queue {
            Some(queue) => principal.may(Right::Manage, queue),
            None => principal.may_somewhere(Right::Manage),
        }
}
