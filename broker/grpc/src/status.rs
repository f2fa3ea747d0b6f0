//! Converts the broker's errors to gRPC's statuses.

use axum::http::{HeaderName, HeaderValue};
use connectrpc::{ConnectError, ErrorCode as Status};
use qwerq_proto::{Class, ErrorCode, wire};

use crate::rpc;

/// The trailer with the name of the broker's error.
pub(crate) const ERROR_TRAILER: HeaderName = HeaderName::from_static("qwerq-error");

/// The maximum length of a status message. Percent-encoding may triple it, and stubs refuse
/// metadata above 8 KiB.
const MESSAGE_BYTES_MAX: usize = 2 << 10;

/// Returns the status of a failed call.
pub(crate) fn of(error: wire::Error) -> ConnectError {
    let code = error.known_code().unwrap_or(ErrorCode::Internal);
    let text = &error.message[..error.message.floor_char_boundary(MESSAGE_BYTES_MAX)];
    let mut status = ConnectError::new(status_for(code), format!("{}: {text}", code.name()));
    status.trailers_mut().insert(ERROR_TRAILER, HeaderValue::from_static(code.name()));
    status
}

/// Only UNAVAILABLE asks a client to repeat its request.
fn status_for(code: ErrorCode) -> Status {
    match code {
        ErrorCode::Unauthorized => Status::Unauthenticated,
        ErrorCode::Forbidden | ErrorCode::OriginRefused => Status::PermissionDenied,
        ErrorCode::QueueNotFound | ErrorCode::GroupNotFound => Status::NotFound,
        ErrorCode::QueueFull | ErrorCode::DedupFull => Status::ResourceExhausted,
        ErrorCode::VersionRetired
        | ErrorCode::ContractUnknown
        | ErrorCode::ContractRequired
        | ErrorCode::GroupRequired
        | ErrorCode::GroupNotDeclared
        | ErrorCode::TlsRequired => Status::FailedPrecondition,
        ErrorCode::Unsupported => Status::Unimplemented,
        ErrorCode::FrameTooLarge => Status::InvalidArgument,
        _ => match code.class() {
            Class::Rejection => Status::InvalidArgument,
            Class::Unavailable => Status::Unavailable,
            Class::Protocol | Class::Fault => Status::Internal,
        },
    }
}

impl From<wire::Error> for rpc::Refusal {
    fn from(error: wire::Error) -> rpc::Refusal {
        rpc::Refusal {
            code: error.known_code().unwrap_or(ErrorCode::Internal).name().to_owned(),
            message: error.message,
            details: error.details.into_iter().collect(),
        }
    }
}

/// Returns the error for a field with an invalid value.
pub(crate) fn invalid(field: &str, why: impl std::fmt::Display) -> wire::Error {
    ErrorCode::InvalidArgument.with(format!("{field}: {why}")).detail("field", field)
}
