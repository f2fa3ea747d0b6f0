//! The methods Renew, Ack, Retry and Reject. A lease that has ended is no error, so that each of
//! them can be repeated.

use bytes::Bytes;
use qwerq_broker::front_end::LocalSession;
use qwerq_proto::{ErrorCode, Opcode, excerpt, wire};

use crate::call::QueueCall;
use crate::rpc;
use crate::status::invalid;

type Settled = Result<rpc::Settled, wire::Error>;

pub(crate) async fn renew(call: &QueueCall<'_>, request: rpc::Leases) -> Settled {
    let opcode = Opcode::ExtendVisibility;
    settle(call, &call.session(""), opcode, request.leases, wire::Settle::default()).await
}

pub(crate) async fn ack(call: &QueueCall<'_>, request: rpc::QueueAck) -> Settled {
    let session = call.session("");
    let mut ack = wire::Settle::default();
    if let Some(result) = request.result {
        if request.leases.len() != 1 {
            return Err(invalid("result", "it belongs to one job, so give exactly one lease"));
        }
        ack = match call.is_json() {
            true => Box::pin(with_json_result(call, &session, &result)).await?,
            false => wire::Settle { result: Some(result), contract: call.contract.clone(), ..ack },
        };
    }
    settle(call, &session, Opcode::Ack, request.leases, ack).await
}

async fn with_json_result(
    call: &QueueCall<'_>,
    session: &LocalSession,
    text: &[u8],
) -> Result<wire::Settle, wire::Error> {
    let typed = call.version_for_json(session, Opcode::Ack).await?;
    let (result, reason) = match typed.decode_result(text) {
        Ok(Some(result)) => (result, String::new()),
        Ok(None) => return Err(invalid("result", "the queue's contract has no result type")),
        // With a reason, the broker treats the result as invalid bytes.
        Err(error) if error.known_code() == Some(ErrorCode::SchemaViolation) => {
            (Bytes::new(), error.message)
        }
        Err(error) => return Err(error),
    };
    let contract = typed.fingerprint();
    Ok(wire::Settle { result: Some(result), reason, contract, ..wire::Settle::default() })
}

pub(crate) async fn retry(call: &QueueCall<'_>, failure: rpc::Failure) -> Settled {
    fail(call, Opcode::Nack, failure).await
}

pub(crate) async fn reject(call: &QueueCall<'_>, failure: rpc::Failure) -> Settled {
    if failure.snooze || failure.delay_ms.is_some() {
        let text = "a rejected message does not run again; use Retry with `delay_ms` or `snooze`";
        return Err(ErrorCode::InvalidArgument.with(text));
    }
    fail(call, Opcode::Reject, failure).await
}

async fn fail(call: &QueueCall<'_>, opcode: Opcode, failure: rpc::Failure) -> Settled {
    let rpc::Failure { lease, error, stack, delay_ms, snooze } = failure;
    let request = wire::Settle { reason: error, stack, delay_ms, snooze, ..Default::default() };
    settle(call, &call.session(""), opcode, vec![lease], request).await
}

async fn settle(
    call: &QueueCall<'_>,
    session: &LocalSession,
    opcode: Opcode,
    leases: Vec<String>,
    mut request: wire::Settle,
) -> Settled {
    request.lease_ids = leases.iter().map(|lease| lease_id(lease)).collect::<Result<_, _>>()?;
    let settled = session.settle(opcode, call.queue.clone(), request).await?;

    let mut lost = Vec::new();
    for wire::RefusedLease { index, error } in settled.refused {
        if let Some(error) = error.filter(|it| it.known_code() != Some(ErrorCode::StaleLease)) {
            return Err(error);
        }
        lost.push(leases[index as usize].clone());
    }
    Ok(rpc::Settled { lost })
}

fn lease_id(lease: &str) -> Result<Bytes, wire::Error> {
    match hex::decode(lease) {
        Ok(id) if qwerq_core::LeaseId::from_bytes(&id).is_some() => Ok(id.into()),
        _ => {
            Err(invalid("lease", format!("{:?} is not the lease of a delivery", &*excerpt(lease))))
        }
    }
}
