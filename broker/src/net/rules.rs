//! Evaluates the value rules for a publish on its connection's task, yielding regularly to other
//! connections.
//!
//! The engine bounds the work for one message, but a frame holds up to 65,536 of them.
//! `shard/publish/rules.rs` uses the result.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use prost::Message;
use qwerq_contracts::Unknown;
use qwerq_contracts::registry::{ContractVersion, QueueContract, Side};
use qwerq_proto::ErrorCode;

use crate::limits::STALL_TIMEOUT;
use crate::metrics::arrival_ms;
use crate::session::{Budget, offload};
use crate::shard::PublishCommand;

/// How long a connection checks payloads before it yields.
const SLICE: Duration = Duration::from_millis(1);

/// Once the errors of a publish reach this size, further errors name only their first broken rule.
const ALL_RULES_BYTES: usize = 1 << 20;

/// The nanoseconds that a connection has checked payloads since it last yielded. Many small frames
/// add up too.
#[derive(Debug, Default)]
pub(super) struct TimeSlice(AtomicU32);

impl TimeSlice {
    /// Counts the time since `began`, and yields if the slice is used up. Returns when the next
    /// piece of work begins.
    pub(super) async fn worked_since(&self, began: Instant) -> Instant {
        let now = Instant::now();
        let spent = now - began + Duration::from_nanos(self.0.load(Ordering::Relaxed).into());
        if spent < SLICE {
            self.0.store(spent.subsec_nanos(), Ordering::Relaxed);
            return now;
        }
        self.0.store(0, Ordering::Relaxed);
        tokio::task::yield_now().await;
        Instant::now()
    }
}

/// Validates the structure and the value rules of each payload of a publish.
pub(super) async fn check(
    (budget, time_slice): (&Budget, &TimeSlice),
    (contract, version): (&QueueContract, &ContractVersion),
    unknown: Unknown,
    command: &mut PublishCommand,
) {
    let now_ms = arrival_ms(command.received);
    let began = Instant::now();
    let holds_memory = command.permit.as_ref().is_some_and(|place| !place.is_in_allowance());
    let mut now = began;
    let mut skips_rules = false;
    let mut error_bytes = 0;
    command.rules.enforced_by = contract.enforced().cloned();
    for (at, item) in command.publish.items.iter().enumerate() {
        let own = command.item_versions.get(at).and_then(|number| contract.version(*number));
        let version = own.map_or(version, |own| &**own);
        skips_rules = skips_rules
            || (holds_memory && now - began >= STALL_TIMEOUT && budget.has_waiting_request());
        let checked = match skips_rules {
            false => offload(version.contract.fingerprint(), item.payload, || {
                item.check(contract, version, unknown, now_ms).map_err(|error| {
                    if error_bytes < ALL_RULES_BYTES {
                        contract.with_all_rules(Side::Message, item.payload, now_ms, error)
                    } else {
                        error
                    }
                })
            }),
            true if contract.enforced().is_some() => {
                let text = "checking the value rules of this publish took too long while other \
                    clients were waiting for memory; send fewer messages at once";
                Err(ErrorCode::Overloaded.with(text).retry_after_ms(100))
            }
            true => item.validate(version, unknown).map(|()| None),
        };
        match checked {
            Ok(warning) => command.rules.warnings.extend(warning.map(|warning| (at, warning))),
            Err(error) => {
                error_bytes += error.encoded_len();
                command.violations.push((at, error));
            }
        }
        now = time_slice.worked_since(now).await;
    }
}
