//! Authenticates requests. The access key id is the token, and the signature is ignored. Requests
//! from web pages are refused.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};
use qwerq_broker::front_end::{Broker, Caller, Interface};
use qwerq_proto::wire;
use qwerq_web::peer::Peer;
use qwerq_web::token::Gate;

use crate::parameter::is_word;
use crate::request::text_of;

/// The region used in ARNs if the request names none.
const REGION: &str = "us-east-1";

const GATE: Gate = Gate {
    interface: Interface::Sqs,
    port: "SQS",
    remedy: "the access key id must be a token of this broker; the secret key may be anything",
};

/// The token and region from the `Authorization` header.
#[derive(Clone, Copy)]
pub(crate) struct Credential<'a> {
    token: &'a str,
    pub(crate) region: &'a str,
}

impl Credential<'_> {
    /// Parses `Credential=TOKEN/DATE/REGION/SERVICE/aws4_request` from the right, because a token
    /// may contain any character.
    pub(crate) fn of(headers: &HeaderMap) -> Credential<'_> {
        let read = || {
            let authorization =
                std::str::from_utf8(headers.get(header::AUTHORIZATION)?.as_bytes()).ok()?;
            let (scope, _) =
                authorization.split_once("Credential=")?.1.rsplit_once("/aws4_request")?;
            let mut parts = scope.rsplitn(4, '/');
            let region = parts.nth(1)?;
            let token = parts.nth(1)?;
            Some(Credential { token, region: if is_word(region) { region } else { REGION } })
        };
        read().unwrap_or(Credential { token: "", region: REGION })
    }
}

/// Authenticates a request from `peer`. A refusal is recorded in the audit trail.
pub(crate) async fn admit(
    broker: &Broker,
    headers: &HeaderMap,
    peer: &Peer,
) -> Result<Arc<Caller>, wire::Error> {
    GATE.admit(broker, peer, headers, Credential::of(headers).token).await
}

/// Returns whether a browser is using a host name that a web page may have pointed at this port.
/// Such a GET request has no `Origin` header.
pub(crate) fn may_be_dns_rebinding(headers: &HeaderMap) -> bool {
    let is_browser =
        text_of(headers, header::USER_AGENT).is_some_and(|agent| agent.starts_with("Mozilla/"));
    let host = text_of(headers, header::HOST).and_then(|host| host.parse::<Authority>().ok());
    is_browser
        && !host.is_some_and(|host| {
            host.host() == "localhost"
                || host.host().trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_read_from_the_right() {
        for (scope, token, region) in [
            ("secret/20261226/eu-west-1/sqs/aws4_request", "secret", "eu-west-1"),
            (
                "a/b=,c/aws4_request/d/20261226/eu-west-1/sqs/aws4_request",
                "a/b=,c/aws4_request/d",
                "eu-west-1",
            ),
            ("secret/20261226/no:region/sqs/aws4_request", "secret", REGION),
            ("secret/sqs/aws4_request", "", REGION),
            ("secret", "", REGION),
        ] {
            let value =
                format!("AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=00");
            let headers = HeaderMap::from_iter([(header::AUTHORIZATION, value.parse().unwrap())]);
            let credential = Credential::of(&headers);
            assert_eq!((credential.token, credential.region), (token, region), "{scope}");
        }
    }
}
