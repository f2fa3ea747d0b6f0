//! The context of a page request: a broker session and the visitor's display preferences.
//!
//! Broker errors convert to an [`ErrorPage`], so that handlers can propagate them with `?`.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use prost_reflect::MessageDescriptor;
use qwerq_broker::front_end::{Broker, Caller, LocalSession, QueueNames, Role};
use qwerq_broker::token::Right;
use qwerq_http::HttpState;
use qwerq_http::dashboard::{Problem, caller};
use qwerq_proto::mask::Reveal;
use qwerq_proto::op::Operation;
use qwerq_proto::{ErrorCode, op, wire};
use qwerq_web::peer::Peer;
use qwerq_web::stored_types::StoredTypes;

use super::frame::{Appearance, ErrorPage, Frame, Section};
use super::message::LoadedContract;
use super::reveal;

/// A name that only a permission for all queues covers.
pub(super) const EVERY_QUEUE: &str = "*";

/// The context of one page request.
pub(super) struct Visit {
    session: LocalSession,
    /// A second session for a page with real values, opened on first use. It keeps the masks.
    masked: Option<LocalSession>,
    appearance: Appearance,
    state: HttpState,
}

impl FromRequestParts<HttpState> for Visit {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &HttpState) -> Result<Visit, Problem> {
        let appearance = Appearance::of(&parts.headers, state.has_tokens());
        let caller = caller(parts)?;
        let appearance = appearance.for_visitor(caller.principal.is_admin());
        let session = state.session(reveal::as_requested(caller, &parts.uri), "dashboard");
        let appearance = appearance.with_reveal(reveal::is_offered(&session, &parts.uri));
        let appearance = appearance.in_cluster(session.broker().config().cluster.is_some());
        let appearance = appearance
            .encrypted(parts.extensions.get::<Peer>().is_some_and(|peer| peer.is_encrypted));
        Ok(Visit { session, masked: None, appearance, state: state.clone() })
    }
}

impl Visit {
    /// Sends a request to the broker. An error becomes an error page.
    pub(super) async fn ask<O: Operation>(
        &mut self,
        operation: O,
        request: &O::Request,
    ) -> Result<O::Reply, ErrorPage> {
        self.session.ask(operation, request).await.map_err(|error| self.refused(error))
    }

    /// Like [`Visit::ask`], but returns the error so that the page can show it.
    pub(super) async fn try_ask<O: Operation>(
        &mut self,
        operation: O,
        request: &O::Request,
    ) -> Result<O::Reply, wire::Error> {
        self.session.ask(operation, request).await
    }

    /// Like [`Visit::try_ask`], for a request whose messages the page does not show. It reveals
    /// nothing, so it adds no record to the audit trail.
    pub(super) async fn try_ask_masked<O: Operation>(
        &mut self,
        operation: O,
        request: &O::Request,
    ) -> Result<O::Reply, wire::Error> {
        if self.caller().reveal == Reveal::Never {
            return self.try_ask(operation, request).await;
        }
        let masked = self.masked.get_or_insert_with(|| {
            let caller = Caller { reveal: Reveal::Never, ..Caller::clone(self.session.caller()) };
            self.state.session(Arc::new(caller), "dashboard")
        });
        masked.ask(operation, request).await
    }

    /// Fails unless the visitor has the permission that the page's actions need.
    pub(super) fn demand(&self, right: Right, queue: &str) -> Result<(), ErrorPage> {
        self.broker()
            .demand(self.caller(), "dashboard.page", right, queue)
            .map_err(|error| self.refused(error))
    }

    /// Fails if this node is not the leader. Pages that send no request to the broker need this
    /// check.
    pub(super) fn leads(&self) -> Result<(), ErrorPage> {
        match self.broker().cluster_status() {
            Some(status) if status.role != Role::Leader => Err(self.refused(status.not_leader())),
            _ => Ok(()),
        }
    }

    pub(super) fn refused(&self, error: wire::Error) -> ErrorPage {
        ErrorPage { appearance: self.appearance, error: Box::new(error) }
    }

    /// Returns up to `limit` streams whose names sort after `after`.
    pub(super) async fn streams(
        &mut self,
        after: &str,
        limit: usize,
    ) -> Result<Vec<wire::QueueInfo>, ErrorPage> {
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let list = wire::QueueList {
            after: after.to_owned(),
            limit,
            mode: "stream".to_owned(),
            ..wire::QueueList::default()
        };
        let listed = self.ask(op::QueueList, &list).await?;
        Ok(listed.queues)
    }

    /// Fetches one queue.
    pub(super) async fn queue(&mut self, name: &str) -> Result<wire::QueueInfo, ErrorPage> {
        self.ask(op::QueueInfo, &wire::QueueName { name: name.to_owned() }).await
    }

    /// Like [`Visit::queue`], for the pages of a contract. A visitor who may read the contract but
    /// not monitor the queue gets only the name and the options.
    pub(super) async fn queue_of_contract(
        &mut self,
        name: &str,
    ) -> Result<wire::QueueInfo, ErrorPage> {
        let principal = &self.caller().principal;
        if principal.may(Right::Monitor, name) || !principal.knows(name) {
            return self.queue(name).await;
        }
        self.leads()?;
        let missing = || ErrorCode::QueueNotFound.with(format!("there is no queue `{name}`"));
        let view = self.broker().queue(name).await.ok_or_else(|| self.refused(missing()))?;
        let options = Some(view.options.clone());
        Ok(wire::QueueInfo { name: name.to_owned(), options, ..wire::QueueInfo::default() })
    }

    /// Returns whether the visitor has a permission for every queue.
    pub(super) fn may_everywhere(&self, right: Right) -> bool {
        self.caller().principal.may(right, EVERY_QUEUE)
    }

    /// Returns the clients of one queue, or of all queues that the visitor may check.
    pub(super) async fn clients(
        &mut self,
        queue: Option<&str>,
    ) -> Result<Vec<wire::ClientUse>, ErrorPage> {
        self.session.clients(queue).await.map_err(|error| self.refused(error))
    }

    /// Returns whether the visitor may see the messages of a queue, and not only its counts.
    pub(super) fn may_look(&self, queue: &str) -> bool {
        self.caller().principal.may(Right::Look, queue)
    }

    /// Returns whether the visitor may see the clients of a queue, and which contract versions its
    /// messages have.
    pub(super) fn may_check(&self, queue: &str) -> bool {
        self.caller().principal.may(Right::Check, queue)
    }

    /// Returns the first `limit` queues that use `queue` as their named dead letter queue.
    pub(super) async fn sources(&self, queue: &str, limit: usize) -> Vec<Arc<str>> {
        let dead_letter_queue = Some(queue.to_owned());
        let wanted = QueueNames { dead_letter_queue, limit, ..QueueNames::default() };
        self.broker().queue_names(self.caller(), wanted).await
    }

    /// Returns the state shared with the API's handlers.
    pub(super) fn state(&self) -> &HttpState {
        &self.state
    }

    /// Returns the active version of the contract of `queue`, if it has one.
    pub(super) async fn active_contract(&mut self, queue: &str) -> Option<LoadedContract> {
        let contract = self
            .session
            .broker()
            .contracts()
            .get(queue)
            .filter(|_| self.caller().principal.knows(queue))?;
        let version = contract.active()?;
        let typed = self.state.contracts().version(&self.session, queue, version.version).await;
        Some(LoadedContract {
            version: Arc::clone(version),
            message: typed.map(|typed| typed.types.message.clone()),
        })
    }

    /// Returns the version that validated a message of `queue`.
    pub(super) async fn contract_of(
        &mut self,
        types: &mut StoredTypes,
        queue: &str,
        message: &wire::Delivered,
    ) -> Option<LoadedContract> {
        let typed = types.of_message(self.state.contracts(), &self.session, queue, message).await?;
        Some(LoadedContract { version: typed.version, message: typed.descriptor })
    }

    /// Returns the type of a message's result.
    pub(super) async fn result_type(
        &mut self,
        queue: &str,
        tracked: &wire::Tracked,
    ) -> Option<MessageDescriptor> {
        let version = tracked.result_version;
        StoredTypes::default()
            .of_answer(self.state.contracts(), &self.session, queue, version, tracked.result())
            .await
    }

    /// Returns the authenticated visitor.
    pub(super) fn caller(&self) -> &Caller {
        self.session.caller()
    }

    pub(super) fn broker(&self) -> &Broker {
        self.session.broker()
    }

    pub(super) fn appearance(&self) -> Appearance {
        self.appearance
    }

    pub(super) fn frame(&self, title: impl Into<String>, section: Section) -> Frame {
        self.appearance.frame(title, section)
    }
}
