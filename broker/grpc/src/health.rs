//! The standard health check. It reports what `/readyz` does, and needs no token.

use bytes::Bytes;
use connectrpc::{CodecFormat, ConnectError};
use qwerq_broker::front_end::Broker;
use qwerq_contracts::rpc::Package;
use qwerq_web::readiness;

use crate::codec::{self, Named};
use crate::status;

/// The name of the service.
pub(crate) const SERVICE: &str = "grpc.health.v1.Health";

/// The path of its method. A client that finds no `Watch` takes the server for healthy.
pub(crate) const PATH: &str = "grpc.health.v1.Health/Check";

/// The part of the standard's file that this port serves.
pub(crate) const SOURCE: &str = r#"syntax = "proto3";
package grpc.health.v1;
service Health { rpc Check(HealthCheckRequest) returns (HealthCheckResponse); }
message HealthCheckRequest { string service = 1; }
message HealthCheckResponse {
  enum ServingStatus { UNKNOWN = 0; SERVING = 1; NOT_SERVING = 2; SERVICE_UNKNOWN = 3; }
  ServingStatus status = 1;
}
"#;

const SERVING: i32 = 1;
const NOT_SERVING: i32 = 2;

#[derive(prost::Message)]
struct Request {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(prost::Message)]
struct Reply {
    #[prost(int32, tag = "1")]
    status: i32,
}

impl Named for Request {
    const NAME: &str = "grpc.health.v1.HealthCheckRequest";
}

impl Named for Reply {
    const NAME: &str = "grpc.health.v1.HealthCheckResponse";
}

/// Answers a check of the server, or of a queue's service. It does not reveal which queues exist.
pub(crate) fn check(
    broker: &Broker,
    request: Bytes,
    format: CodecFormat,
) -> Result<Bytes, ConnectError> {
    let Request { service } = codec::decode(request, format).map_err(status::of)?;
    if !["", SERVICE].contains(&&*service) && Package::split(&service, '.').is_none() {
        return Err(ConnectError::not_found("unknown service; leave it empty to check the broker"));
    }
    let status = if readiness::refusal(broker, false).is_none() { SERVING } else { NOT_SERVING };
    codec::encode(&Reply { status }, format).map_err(status::of)
}
