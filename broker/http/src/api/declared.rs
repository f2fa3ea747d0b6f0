//! What a publisher or a worker says about itself, as a generated client does: the contract
//! version that it was written for, and the name of its service.

use axum::http::HeaderMap;
use bytes::Bytes;
use qwerq_broker::front_end::ClientId;
use qwerq_contracts::Fingerprint;
use qwerq_proto::{ErrorCode, excerpt};

use crate::extract::user_agent;
use crate::problem::Problem;

/// Parses the fingerprint in a request's `contract`. The result is empty if there is none.
pub(super) fn fingerprint(contract: Option<&str>) -> Result<Bytes, Problem> {
    let Some(text) = contract else { return Ok(Bytes::new()) };
    let mut fingerprint = Fingerprint::default();
    hex::decode_to_slice(text, &mut fingerprint).map_err(|_| {
        let text = format!(
            "contract is {:?}, but must be a version's `fingerprint`: 64 hexadecimal digits, as \
             `qwer-q contract get --format json` prints them",
            &*excerpt(text)
        );
        Problem::new(ErrorCode::InvalidArgument, text).detail("field", "contract")
    })?;
    Ok(Bytes::copy_from_slice(&fingerprint))
}

/// Returns the client that a request names. Without a name, that is its User-Agent.
pub(super) fn client<'a>(name: &'a str, version: &'a str, headers: &'a HeaderMap) -> ClientId<'a> {
    ClientId::declared(if name.is_empty() { user_agent(headers).name } else { name }, version)
}
