//! Token management. All requests require the `admin` permission.

use std::time::Duration;

use bytes::Bytes;
use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::error::Error;

pub use qwerq_proto::wire::{Token, TokenListResponse as TokenList, TokenRight};

impl Client {
    /// Lists all tokens and reports whether the broker allows unauthenticated access.
    ///
    /// # Errors
    /// Fails with `forbidden` without the `admin` permission; see [`Error`].
    pub async fn list_tokens(&self) -> Result<TokenList, Error> {
        self.ask(op::TokenList, &wire::TokenList {}).await
    }

    /// Creates a token from the SHA-256 hash of a secret that the caller generated. The token
    /// expires after `valid`, or never if that is `None`.
    ///
    /// # Errors
    /// Fails with `token-exists`, `invalid-name`, `invalid-argument` or `forbidden`; see [`Error`].
    pub async fn create_token(
        &self,
        name: &str,
        rights: Vec<TokenRight>,
        secret_hash: [u8; 32],
        valid: Option<Duration>,
    ) -> Result<(), Error> {
        let secret_hash = Bytes::copy_from_slice(&secret_hash);
        let create = wire::TokenCreate {
            name: name.to_owned(),
            rights,
            secret_hash,
            valid_ms: millis(valid),
        };
        self.ask(op::TokenCreate, &create).await.map(drop)
    }

    /// Replaces a token's secret. The previous secret stays valid for `keep_former`, if set.
    ///
    /// # Errors
    /// Fails with `token-not-found` or `forbidden`; see [`Error`].
    pub async fn rotate_token(
        &self,
        name: &str,
        secret_hash: [u8; 32],
        keep_former: Option<Duration>,
    ) -> Result<(), Error> {
        let secret_hash = Bytes::copy_from_slice(&secret_hash);
        let rotate = wire::TokenRotate {
            name: name.to_owned(),
            secret_hash,
            keep_former_ms: millis(keep_former),
        };
        self.ask(op::TokenRotate, &rotate).await.map(drop)
    }

    /// Revokes a token and ends its connections.
    ///
    /// # Errors
    /// Fails with `token-not-found`, `invalid-argument` for the last admin token, `forbidden`; see
    /// [`Error`].
    pub async fn revoke_token(&self, name: &str) -> Result<(), Error> {
        self.ask(op::TokenRevoke, &wire::TokenRevoke { name: name.to_owned() }).await.map(drop)
    }
}

/// Converts to milliseconds, with 0 for `None`.
fn millis(duration: Option<Duration>) -> u64 {
    duration.map_or(0, |duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}
