//! Warns about an rpc whose queue is gone, because it was removed, or because it or its service was
//! renamed. This never fails the check: only a broker knows whether the rpc still has callers.

use qwerq::SchemaFinding;
use qwerq_codegen::contract::ContractSource;

use super::against::Base;
use crate::commands::r#gen::removed_rpcs;

/// Returns the warning for a contract that only `base` has, if it is one of the project's own rpcs.
pub(super) fn finding(base: &Base, removed: &ContractSource) -> Option<SchemaFinding> {
    // Only downloaded contracts have a version. Dropping one does not affect its other clients.
    if removed.version > 0 {
        return None;
    }
    let queue = &removed.queue;
    let effect = if removed.reply_type.is_some() {
        "its calls fail"
    } else if base.declared.is_job(queue) || base.contracts.routers.contains_key(queue) {
        "nobody runs its jobs"
    } else {
        return None;
    };

    let instead = format!(
        "keep the rpc until `qwer-q contract clients {queue}` shows that nobody uses it; a \
         renamed service keeps its queues if `name` in qwerq.toml is their old prefix"
    );
    Some(removed_rpcs::finding(queue, effect, &instead))
}
