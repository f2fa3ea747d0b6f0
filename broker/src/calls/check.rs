//! Selects the contract version for a call, and validates requests, replies and responders against
//! it.

use std::sync::Arc;

use prost::Message;
use qwerq_core::options::SchemaMode;
use qwerq_proto::{ErrorCode, FRAME_OVERHEAD_BYTES, MAX_FRAME_BYTES, excerpt, name, wire};

use crate::limits::PREFETCH_MAX;
use crate::metrics::{Metrics, Outcome, Refusal, Sender, Sent, now_ms};
use crate::policies::{Policies, contract_required};
use crate::session::{check_headers, offload};
use qwerq_contracts::registry::{ContractVersion, QueueContract, Registry, Side};

#[derive(Debug)]
pub(super) struct Checker {
    pub(super) registry: Arc<Registry>,
    pub(super) policies: Arc<Policies>,
    pub(super) metrics: Arc<Metrics>,
}

impl Checker {
    /// Validates a request. Returns the contract version that it satisfies, or 0 without a
    /// contract.
    pub(super) fn request(
        &self,
        sender: Sender<'_>,
        call: &wire::Call,
    ) -> Result<u32, wire::Error> {
        check_queue(&call.queue)?;
        check_headers(&call.headers)?;
        self.check_size(&call.queue, "request", &call.payload, &call.headers)?;
        self.check_payload(sender, &call.queue, &call.contract, Side::Message, &call.payload)
    }

    /// Validates a reply against the version that its responder declared, or the active one.
    pub(super) fn reply(
        &self,
        sender: Sender<'_>,
        queue: &str,
        contract: Option<[u8; 32]>,
        response: &wire::CallResponse,
    ) -> Result<u32, wire::Error> {
        if response.error.is_some() {
            return check_error_size(response).map(|()| 0);
        }
        check_headers(&response.headers)?;
        self.check_size(queue, "reply", &response.payload, &response.headers)?;
        let declared = contract.as_ref().map_or(&[][..], |fingerprint| fingerprint);
        self.check_payload(sender, queue, declared, Side::Reply, &response.payload)
    }

    /// Validates a payload and records any rule warning. Returns the version that accepted it, or 0
    /// without a contract.
    fn check_payload(
        &self,
        sender: Sender<'_>,
        queue: &str,
        declared: &[u8],
        side: Side,
        payload: &[u8],
    ) -> Result<u32, wire::Error> {
        let contract = self.registry.get(queue);
        let version = self.version(contract.as_deref(), queue, declared)?;
        if let (Some(contract), Some(version)) = (&contract, &version) {
            let check = |now_ms| {
                let checked =
                    contract.check(version, side, payload, self.policies.unknown(queue), now_ms);
                checked.map_err(|error| contract.with_all_rules(side, payload, now_ms, error))
            };
            // `now` is rounded up, as for a publish. Only rules need it.
            let checked = if contract.rules_version().is_some() {
                offload(version.contract.fingerprint(), payload, || check(now_ms() + 1))
            } else {
                check(0)
            };
            if let Some(warning) = checked.map_err(|error| {
                if side == Side::Message { error.detail("side", "request") } else { error }
            })? {
                self.metrics.note_broken_rules(self.sent(sender, queue), &[(&warning, payload)]);
            }
        }

        let is_declared = version.as_ref().is_some_and(|version| {
            version.contract.fingerprint() == declared
                || version.contract.sorted_fingerprint() == declared
        });
        if !declared.is_empty() && !is_declared {
            // Nothing tells which fields of an unknown contract are secret.
            self.metrics.note_unknown_contract(self.sent(sender, queue), &[], 1);
        }
        Ok(version.map_or(0, |version| version.version))
    }

    /// Records a refused request or reply in the list of refusals.
    pub(super) fn note_refusal(
        &self,
        sender: Sender<'_>,
        queue: &str,
        error: &wire::Error,
        payload: &[u8],
    ) {
        self.metrics.note_refusals(
            self.sent(sender, queue),
            [Refusal::of(Outcome::Refused, error, payload)],
        );
    }

    /// Calls do not see the shard's state, so only a contract proves that their queue exists.
    fn sent<'a>(&self, sender: Sender<'a>, queue: &'a str) -> Sent<'a> {
        Sent { queue, exists: self.registry.get(queue).is_some(), sender }
    }

    /// Checks whether a responder can serve.
    pub(super) fn responder(&self, consume: &wire::Consume) -> Result<(), wire::Error> {
        check_queue(&consume.queue)?;
        if !consume.group.is_empty() {
            return Err(ErrorCode::InvalidArgument.with(format!(
                "responders cannot join a group, because a call can go to any responder of the \
                 queue; omit the group `{}`",
                consume.group
            )));
        }

        if consume.prefetch > PREFETCH_MAX {
            return Err(ErrorCode::InvalidArgument.with(format!(
                "prefetch is {}, but the maximum is {PREFETCH_MAX}",
                consume.prefetch
            )));
        }

        self.version(
            self.registry.get(&consume.queue).as_deref(),
            &consume.queue,
            &consume.contract,
        )
        .map(|_| ())
    }

    /// Selects the version to validate against: the declared one, or else the active one. It must
    /// have a reply type.
    fn version(
        &self,
        contract: Option<&QueueContract>,
        queue: &str,
        declared: &[u8],
    ) -> Result<Option<Arc<ContractVersion>>, wire::Error> {
        let choice = contract
            .map(|contract| contract.choose(queue, declared, self.policies.unknown(queue)))
            .transpose()?;
        match choice.and_then(|choice| choice.version) {
            Some(version) if version.contract.reply_type().is_none() => {
                Err(reply_type_missing(queue, &version))
            }
            Some(version) => Ok(Some(version)),
            None => match self.policies.mode(queue) {
                SchemaMode::Strict => Err(contract_required(queue)),
                SchemaMode::Permissive => Ok(None),
            },
        }
    }

    fn check_size(
        &self,
        queue: &str,
        what: &str,
        payload: &[u8],
        headers: &[wire::Header],
    ) -> Result<(), wire::Error> {
        let size = payload.len()
            + headers.iter().map(|header| header.name.len() + header.value.len()).sum::<usize>();
        let max = self.policies.max_message_bytes(queue);
        if size as u64 <= u64::from(max) {
            return Ok(());
        }
        Err(ErrorCode::MessageTooLarge
            .with(format!(
                "the {what} has {size} bytes of payload and headers, but `{queue}` has \
                 max_message_bytes = {max}"
            ))
            .detail("bytes", size)
            .detail("limit", max))
    }
}

/// Checks that a handler's error still fits into a frame after the broker has marked it.
fn check_error_size(response: &wire::CallResponse) -> Result<(), wire::Error> {
    let size = response.encoded_len();
    let max = (MAX_FRAME_BYTES - FRAME_OVERHEAD_BYTES) as usize;
    if size <= max {
        return Ok(());
    }
    Err(ErrorCode::MessageTooLarge
        .with(format!("the error has {size} bytes, at most {max} are allowed")))
}

fn check_queue(queue: &str) -> Result<(), wire::Error> {
    if name::is_valid(queue) {
        return Ok(());
    }
    let queue = &*excerpt(queue);
    Err(ErrorCode::InvalidName.with(format!(
        "{queue:?} is not a queue name: a name has 1 to 251 of A-Z a-z 0-9 . _ -, \
            and does not begin with `.`, `_` or `-`"
    )))
}

fn reply_type_missing(queue: &str, version: &ContractVersion) -> wire::Error {
    let message_type = version.contract.message_type();
    ErrorCode::ReplyTypeMissing
        .with(format!(
            "the contract of queue `{queue}` has no reply type; register it with one: \
             qwer-q contract register -q {queue} -p FILE -m {message_type} --reply TYPE"
        ))
        .detail("queue", queue)
        .detail("version", version.version)
}
