//! Parses the path and query of a page's URL. Invalid parts are ignored, because people edit URLs
//! by hand.

use axum::extract::{FromRequestParts, Path, Query};
use axum::http::request::Parts;
use qwerq_proto::ErrorCode;
use serde::de::DeserializeOwned;

use super::frame::{Appearance, ErrorPage};

/// An extractor for the query string that falls back to the defaults if it is invalid.
pub(super) struct LenientQuery<T>(pub(super) T);

impl<S: Send + Sync, T: DeserializeOwned + Default> FromRequestParts<S> for LenientQuery<T> {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(
        parts: &mut Parts,
        _: &S,
    ) -> Result<LenientQuery<T>, Self::Rejection> {
        Ok(LenientQuery(
            Query::try_from_uri(&parts.uri).map(|Query(query)| query).unwrap_or_default(),
        ))
    }
}

/// The queue that the path names.
pub(super) struct QueueName(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for QueueName {
    type Rejection = ErrorPage;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<QueueName, ErrorPage> {
        match Path::from_request_parts(parts, state).await {
            Ok(Path(name)) => Ok(QueueName(name)),
            Err(_) => {
                let error =
                    ErrorCode::QueueNotFound.with("The URL contains an invalid queue name.");
                Err(ErrorPage {
                    appearance: Appearance::of(&parts.headers, false),
                    error: Box::new(error),
                })
            }
        }
    }
}
