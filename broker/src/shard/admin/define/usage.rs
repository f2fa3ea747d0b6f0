//! Collects the usage that a change meets, except for the stored messages. `shard/survey.rs` reads
//! those in steps.

use qwerq_core::Queue;
use qwerq_definition::ContractUsage;

use crate::change::review::Case;
use crate::shard::admin::Planner;
use crate::shard::change::Review;
use crate::shard::clients::seen::SeenClient;
use crate::shard::lookup::copies_of;
use crate::token::Right;
use qwerq_proto::wire;

impl Planner<'_> {
    /// Fills the parts of the usage that the change of a case can affect.
    pub(super) fn fill_usage(&self, case: &mut Case, review: &Review) {
        let asks = case.asks();
        case.hides_counts = !self.may(review, Right::Check, &case.change.after.name);
        let Case { change, usage, .. } = case;
        let view = self.view;
        let Some(queue) = view.state.queue_named(&change.after.name) else { return };
        if asks && (change.before.options != change.after.options || change.sets_filter()) {
            usage.info = view.queue_info(&queue.name).unwrap_or_default();
            usage.longest_wait_ms = view.oldest_wait_ms(queue, view.clock.now()).unwrap_or(0);
        }
        let Some(new) = change.after.contract.as_ref().filter(|_| change.changes_contract()) else {
            if change.before.options.group_expiry_ms != change.after.options.group_expiry_ms {
                usage.own = self.contract_usage(review, queue, false);
            }
            return;
        };

        usage.own = self.contract_usage(review, queue, true);
        // A version that is not from this request has its files in the state.
        usage.new_files = match new.compiled.contract.files() {
            [] => view.schema_files(&new.record),
            files => files.iter().map(|file| file.content.clone()).collect(),
        };
        let mut holders = view.state.queue_named(&queue.dlq_name()).into_iter().chain([queue]);
        usage.holds_messages = holders.any(|holder| holder.stored_messages() > 0);
        usage.untrusted_because = view.incomplete_reason(view.clock.now()).unwrap_or_default();
        for copy in copies_of(view.state, queue).filter(|_| asks) {
            if !review.is_define || self.may(review, Right::Check, &copy.name) {
                usage.copies.push(self.contract_usage(review, copy, false));
            }
        }
        usage.drop_replaced_clients();
    }

    /// Without `has_all_files`, it has only the files of the versions that clients use.
    fn contract_usage(&self, review: &Review, queue: &Queue, has_all_files: bool) -> ContractUsage {
        let view = self.view;
        let mut seen = view.clients_of(queue, view.clock.now());
        seen.retain(|client| client.connected || !client.what.has_lost_group(queue));
        let is_admin = self.may(review, Right::Admin, "");
        let on_wire = |seen: SeenClient| wire::SchemaClient {
            tokens: seen.tokens.iter().filter(|_| is_admin).map(ToString::to_string).collect(),
            ..seen.on_wire(view.clock)
        };
        let mut usage = ContractUsage {
            queue: queue.name.to_string(),
            versions: view.deps.registry.get(&queue.name).unwrap_or_default(),
            clients: seen.into_iter().map(on_wire).collect(),
            ..ContractUsage::default()
        };
        for record in queue.schemas().versions() {
            if has_all_files || usage.clients.iter().any(|client| client.version == record.version)
            {
                usage.files.insert(record.version, view.schema_files(record));
            }
        }
        usage
    }
}
