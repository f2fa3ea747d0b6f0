//! Reads the token of a request, and authenticates those of a port that is not meant for browsers.

use std::sync::Arc;

use hyper::{HeaderMap, header};
use qwerq_broker::front_end::{Broker, Caller, Interface, Phase};
use qwerq_broker::token::Principal;
use qwerq_proto::{ErrorCode, wire};

use crate::peer::Peer;

/// How a port takes tokens.
#[derive(Debug, Clone, Copy)]
pub struct Gate {
    /// The interface that the audit trail records.
    pub interface: Interface,
    /// The port's name in an error, such as `SQS`.
    pub port: &'static str,
    /// The error text for a missing or wrong token, which says how to send one.
    pub remedy: &'static str,
}

impl Gate {
    /// Returns the caller that `token` proves. A refusal is recorded in the audit trail.
    ///
    /// # Errors
    /// `starting`, `origin-refused` for a request from a web page, `unauthorized`, or `not-leader`
    /// if this node cannot know the token yet.
    pub async fn admit(
        self,
        broker: &Broker,
        peer: &Peer,
        headers: &HeaderMap,
        token: &str,
    ) -> Result<Arc<Caller>, wire::Error> {
        if broker.phase() == Phase::Starting {
            return Err(ErrorCode::Starting.with("the broker is starting; try again in a moment"));
        }

        // A browser sends this header with every POST, and a page cannot prevent that.
        let principal = if headers.contains_key(header::ORIGIN) {
            Err(ErrorCode::OriginRefused.with(format!(
                "the {} port rejects requests with an Origin header; web pages must use the REST API",
                self.port
            )))
        } else {
            self.identify(broker, peer, token).await
        };
        let principal = principal.inspect_err(|error| {
            broker.record_refused_login(&peer.address.to_string(), self.interface, error)
        })?;
        Ok(peer.caller(principal, self.interface))
    }

    /// Looks up a token. A cluster node fetches the latest tokens before it refuses one. An address
    /// that sends many wrong tokens is throttled.
    async fn identify(
        self,
        broker: &Broker,
        peer: &Peer,
        token: &str,
    ) -> Result<Principal, wire::Error> {
        let look_up = || {
            let principal = broker.tokens().authenticate(token)?;
            principal.ok_or_else(|| ErrorCode::Unauthorized.with(self.remedy))
        };
        let mut principal = look_up();
        if is_wrong(&principal) && !token.is_empty() {
            let address = Some(peer.address.ip());
            Box::pin(broker.learn_tokens(address)).await?;
            principal = look_up();
            if is_wrong(&principal) {
                broker.tokens().refuse(address).await;
            }
        }
        principal
    }
}

fn is_wrong(principal: &Result<Principal, wire::Error>) -> bool {
    principal.as_ref().is_err_and(|error| error.known_code() == Some(ErrorCode::Unauthorized))
}

/// Returns the token in `Authorization: Bearer TOKEN`, unless the header is repeated.
#[must_use]
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let (value, None) = (values.next()?, values.next()) else {
        return None;
    };
    let (scheme, token) = std::str::from_utf8(value.as_bytes()).ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token)
}
