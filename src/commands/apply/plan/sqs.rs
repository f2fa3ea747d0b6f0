//! Plans SQS attributes and tags. They are stored as queue labels, and `qwerq_sqs::declared` has
//! their rules.

use qwerq_core::options::Labels;
use qwerq_proto::{OWNER_LABEL, router, wire};
use qwerq_sqs::declared::Declared;

use super::options::on_wire;
use super::{Planner, differences};
use crate::commands::apply::record::Setting;
use crate::commands::apply::wanted::{self, Given};
use crate::commands::toml_keys;

impl Planner<'_> {
    pub(super) fn plan_sqs(&mut self) {
        let wanted = self.wanted;
        let options = on_wire(&self.options);
        let none = Labels::new();
        let (stored, options_before) =
            self.found.map_or((&none, &options), |found| (&found.labels, &found.options));
        let before = Declared::of(stored, options_before);
        // A changed option can invalidate an attribute.
        let all = Declared::of(stored, &options);
        let kept = match (self.prunes, self.is_guest) {
            (true, _) => Declared::default(),
            (false, true) => all.clone(),
            (false, false) => made_by_hand(wanted, all.clone()),
        };
        let (mut declared, place) = match &wanted.sqs {
            Some(Given { value, place }) => (value.clone(), place),
            None if self.prunes || kept != all => (Declared::default(), &wanted.place),
            None => return,
        };
        declared.attributes = kept.attributes.into_iter().chain(declared.attributes).collect();
        declared.tags = kept.tags.into_iter().chain(declared.tags).collect();
        let labels = match declared.labels(&wanted.name, &options) {
            Ok(labels) => labels,
            Err(why) => return self.plan.mistakes.note_sentence(place, &why, "correct the value"),
        };
        let labels_before =
            before.labels(&wanted.name, options_before).unwrap_or_else(|_| stored.clone());
        if labels == labels_before {
            return;
        }

        let stays = |name: &String| {
            labels.contains_key(name)
                || name.starts_with(router::LABEL)
                || name.starts_with(OWNER_LABEL)
        };
        self.plan.edit.removed_labels.extend(labels_before.into_keys().filter(|name| !stays(name)));
        let values = differences(
            &toml_keys::of_each_in_sqs(&before),
            &toml_keys::of_each_in_sqs(&Declared::of(&labels, &options)),
        );
        self.plan
            .edit
            .labels
            .extend(labels.into_iter().map(|(name, value)| wire::Header { name, value }));
        self.plan.change_queue(&wanted.place, values);
    }
}

/// Removes the attributes and tags that the file has declared at its last run.
pub(super) fn made_by_hand(wanted: &wanted::Queue, mut all: Declared) -> Declared {
    let recorded = &wanted.recorded;
    all.attributes.retain(|name, _| !recorded.contains(&Setting::SqsAttribute(name.clone())));
    all.tags.retain(|name, _| !recorded.contains(&Setting::SqsTag(name.clone())));
    all
}
