//! [`Call`]: who has sent a request, and the broker session that serves it.

use std::sync::{Arc, Mutex, PoisonError};

use axum::http::HeaderMap;
use bytes::Bytes;
use connectrpc::{CodecFormat, RequestContext};
use qwerq_broker::front_end::{Caller, ClientId, Interface, LocalSession};
use qwerq_contracts::rpc::Package;
use qwerq_proto::{ErrorCode, Opcode, excerpt, wire};
use qwerq_web::contracts::Typed;
use qwerq_web::peer::{Peer, client_name};
use qwerq_web::token::{Gate, bearer};

use crate::take::Unsent;
use crate::{Endpoint, NAME};

const GATE: Gate = Gate {
    interface: Interface::Grpc,
    port: "gRPC",
    remedy: "send the broker's token in the metadata, as `authorization: Bearer TOKEN`",
};

/// Returns the caller that a request's token proves.
pub(crate) async fn authenticate(
    endpoint: &Endpoint,
    peer: &Peer,
    headers: &HeaderMap,
) -> Result<Arc<Caller>, wire::Error> {
    GATE.admit(&endpoint.broker, peer, headers, bearer(headers).unwrap_or_default()).await
}

/// What the entrance passes to a method, as an extension of the request.
pub(crate) struct Call {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) peer: Peer,
    /// `None` for a health check.
    caller: Option<Arc<Caller>>,
    unsent: Mutex<Option<Unsent>>,
}

impl Call {
    pub(crate) fn new(endpoint: Arc<Endpoint>, peer: Peer, caller: Option<Arc<Caller>>) -> Call {
        Call { endpoint, peer, caller, unsent: Mutex::default() }
    }

    /// Returns the call of a request.
    pub(crate) fn of(context: &RequestContext) -> Arc<Call> {
        let call = context.extensions().get::<Arc<Call>>();
        Arc::clone(call.expect("the entrance adds it to each request"))
    }

    pub(crate) fn caller(&self) -> &Arc<Caller> {
        self.caller.as_ref().expect("only a health check has no caller")
    }

    /// Keeps the leases of a Take until its response is sent.
    pub(crate) fn keep_unsent(&self, unsent: Unsent) {
        *self.unsent.lock().unwrap_or_else(PoisonError::into_inner) = Some(unsent);
    }

    pub(crate) fn take_unsent(&self) -> Option<Unsent> {
        self.unsent.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// A call to a method of a queue's service.
pub(crate) struct QueueCall<'a> {
    pub(crate) call: &'a Call,
    pub(crate) context: &'a RequestContext,
    pub(crate) format: CodecFormat,
    pub(crate) queue: String,
    /// The fingerprint in the path, or empty for `c_active`.
    pub(crate) contract: Bytes,
    /// Whether the path says that the caller's version has secret fields.
    pub(crate) has_secrets: bool,
}

impl<'a> QueueCall<'a> {
    pub(crate) fn new(
        call: &'a Call,
        context: &'a RequestContext,
        format: CodecFormat,
        Package { queue, contract, has_secrets }: Package,
    ) -> QueueCall<'a> {
        let contract = contract.map(|it| Bytes::copy_from_slice(&it)).unwrap_or_default();
        QueueCall { call, context, format, queue, contract, has_secrets }
    }

    pub(crate) fn is_json(&self) -> bool {
        self.format == CodecFormat::Json
    }

    /// Returns the contract version that converts the call's JSON.
    pub(crate) async fn version_for_json(
        &self,
        session: &LocalSession,
        needed_for: Opcode,
    ) -> Result<Typed, wire::Error> {
        let queue = &self.queue;
        let contracts = &self.call.endpoint.contracts;
        if let Some(typed) = contracts.for_json(session, needed_for, queue, &self.contract).await? {
            return Ok(typed);
        }
        let (code, why) = match session.broker().queue(queue).await {
            Some(_) => (ErrorCode::ContractRequired, "has no contract, which JSON needs"),
            None => (ErrorCode::QueueNotFound, "does not exist"),
        };
        Err(code.with(format!("queue `{}` {why}; run `qwer-q apply`", excerpt(queue))))
    }

    /// Returns the session of a client that is given as `NAME` or `NAME/VERSION`. If that is empty,
    /// the User-Agent names it.
    pub(crate) fn session(&self, client: &str) -> LocalSession {
        let client = match client.rsplit_once('/') {
            _ if client.is_empty() => ClientId::named(client_name(self.context.headers(), NAME)),
            Some((name, version)) => ClientId::declared(name, version),
            None => ClientId::declared(client, ""),
        };
        self.call.peer.sessions().get(&self.call.endpoint.broker, self.call.caller(), client)
    }
}
