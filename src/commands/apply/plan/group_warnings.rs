//! Warns about settings that make a group repeat or miss messages unexpectedly.

use std::collections::BTreeSet;

use qwerq::SchemaFinding;
use qwerq_contracts::compatibility::{Reader, Verdict};
use qwerq_contracts::narrows_filter;
use qwerq_core::options::Mode;
use qwerq_proto::{duration, excerpt, router};
use qwerq_text::quantity::counted;

use super::Planner;

impl Planner<'_> {
    /// Warns that `group_expiry` does not spare declared groups.
    pub(super) fn warn_of_group_expiry(&mut self) {
        let wanted = self.wanted;
        let expiry_ms = self.options.group_expiry_ms;
        let option = wanted.place_of("group_expiry_ms");
        let mut groups: BTreeSet<&str> = wanted.groups.iter().map(|it| it.name.as_str()).collect();
        if let (Some(found), Some(_)) = (self.found, option) {
            // A group with an owner is declared in some other file.
            let owned = found.groups.iter().filter(|(_, group)| !group.owner.is_empty());
            groups.extend(owned.map(|(name, _)| name.as_str()));
        }
        if expiry_ms == 0 || groups.is_empty() {
            return;
        }

        // All job types of a router share one warning.
        let router = router::split(&wanted.name).filter(|_| self.plan.is_job);
        let queue = router.map_or(wanted.name.as_str(), |(router, _)| router);
        let text = format!(
            "group_expiry also deletes the declared groups of {queue} ({}) after {} without a \
             consumer, and they lose their positions, filters and options; set `group_expiry = \
             \"none\"` on the queue, or make it longer than any outage",
            excerpt(&Vec::from_iter(groups).join(", ")),
            duration::format_ms(expiry_ms)
        );
        self.plan.expiry_warning = Some((option.unwrap_or(&wanted.place).clone(), text));
    }

    /// Warns that a new filter on a stream does not apply to the events that the old one rejected.
    pub(super) fn warn_of_wider_filters(&mut self) {
        let wanted = self.wanted;
        let Some(found) = self.found else { return };
        if self.options.mode != Mode::Stream || found.info.first_seq == found.info.next_seq {
            return;
        }

        for group in &wanted.groups {
            let (Some(new), Some(old)) = (&group.filter, found.groups.get(&group.name)) else {
                continue;
            };
            if old.filtered == 0
                || new.value == old.filter
                || !self.may_select_rejected(&old.filter, &new.value)
            {
                continue;
            }
            let text = format!(
                "group {0} of {1} has passed over {2}, which a wider filter does not bring back; \
                 to replay the stream, including the events that the group has handled, run \
                 `qwer-q group seek {1} -g {0} --from beginning` after this change",
                group.name,
                wanted.name,
                counted(old.filtered, "event", "events")
            );
            self.warn(&new.place, text);
        }
    }

    /// Returns the oneof members that the new contract adds, and that a filter may select.
    fn new_members(&self, filter: &str) -> Option<Vec<SchemaFinding>> {
        let old = self.contract_before.as_ref()?.candidate(0);
        let readers = [Reader { filter: filter.to_owned(), ..Reader::default() }];
        let verdict =
            Verdict::check(&self.contract.as_ref()?.candidate(0), &[old], &readers).ok()?;
        Some(verdict.unknown_members(&readers[0]))
    }

    /// Whether the filter `new` may select a stored event that `old` has rejected.
    fn may_select_rejected(&self, old: &str, new: &str) -> bool {
        let mut covered = vec![format!("({old})")];
        // No stored event has a oneof member that the same run adds.
        if let Some(members) = self.new_members(new)
            && let Some(typed) = &self.contract
            && let Ok(filter) = typed.contract.filter(new)
        {
            for path in filter.fields() {
                let name = path.rsplit('.').next();
                if members.iter().any(|member| member.path.rsplit('.').next() == name) {
                    covered.push(format!("has({path})"));
                }
            }
        }
        !narrows_filter(&covered.join(" || "), new)
    }
}
