//! Plans the label that makes a declared queue a job type of its router.

use qwerq_codegen::diagnostic::Place;
use qwerq_proto::router::{FORMER_LABEL, LABEL, split};
use qwerq_proto::{excerpt, wire};
use toml::Value;

use super::{Difference, Plan, Planner};
use crate::broker::setup::Found;

/// The key of qwerq.toml under which a plan shows the label.
const KEY: &str = "jobs";

impl Planner<'_> {
    pub(super) fn plan_router(&mut self) {
        // A table without a contract may refer to the job type of another repository.
        let Some(contract) = &self.wanted.contract else { return };
        let before = self.found.and_then(|found| found.labels.get(LABEL));
        let is_call = !contract.value.0.reply_type.is_empty();

        match (before, &self.wanted.router) {
            (_, Some(service)) if before != Some(service) => {
                if let Some(before) = before {
                    self.warn_of_replaced_service(&contract.place, before, service);
                }
                self.plan.join_router(&contract.place, before, service);
            }
            // The compatibility rules allow adding a reply type, but a responder does not consume
            // stored jobs.
            (Some(_), None) if is_call && self.has_new_contract && !self.is_forced => {
                let queue = &self.wanted.name;
                self.plan.mistakes.note(
                    &contract.place,
                    format!("the job type `{queue}` would become a call"),
                    format!(
                        "give the call another name, or let the jobs finish and use `--force \
                        {queue}`"
                    ),
                );
            }
            (Some(service), None) if is_call || self.prunes => {
                self.plan.leave_router(&contract.place, service);
            }
            _ => {}
        }
    }

    /// Warns that a new job type joins a router that has job types of another service.
    pub(super) fn warn_of_shared_router(&mut self, broker: &Found) {
        let wanted = self.wanted;
        let is_new = self.found.is_none_or(|found| !found.labels.contains_key(LABEL));
        let (Some(service), Some((router, _))) = (&wanted.router, split(&wanted.name)) else {
            return;
        };
        if !is_new || self.is_taken_over {
            return;
        }

        let other = broker
            .all()
            .filter(|it| split(&it.info.name).is_some_and(|(prefix, _)| prefix == router))
            .filter_map(|sibling| sibling.labels.get(LABEL))
            .find(|label| *label != service);
        if let Some(other) = other {
            let text = format!(
                "router {router} also has job types of {}; if that is another team's service, give \
                 the router of {service} its own `name`",
                excerpt(other)
            );
            self.warn(&wanted.place, text);
        }
    }

    /// Warns that the router gets another service. A service that has moved to another package
    /// looks like another team's service of the same name.
    fn warn_of_replaced_service(&mut self, place: &Place, before: &str, service: &str) {
        if self.is_taken_over {
            return;
        }
        let Some((router, _)) = split(&self.wanted.name) else { return };
        let text = format!(
            "{service} replaces {} as the service of router {router}; if that is another team's \
             service, give this router its own `name`, and let them run `qwer-q apply` again",
            excerpt(before)
        );
        self.warn(place, text);
    }
}

impl Plan {
    fn join_router(&mut self, place: &Place, before: Option<&String>, service: &str) {
        let before = before.map(|service| Value::from(service.as_str()));
        let difference = Difference { key: KEY.to_owned(), before, after: Some(service.into()) };
        self.change_queue(place, vec![difference]);
        self.replace_label(FORMER_LABEL, LABEL, service);
    }

    /// Takes the queue out of its router, unless that is planned already.
    pub(super) fn leave_router(&mut self, place: &Place, service: &str) {
        if self.changes.iter().flat_map(|change| &change.values).any(|value| value.key == KEY) {
            return;
        }
        let difference =
            Difference { key: KEY.to_owned(), before: Some(service.into()), after: None };
        self.change_queue(place, vec![difference]);
        self.replace_label(LABEL, FORMER_LABEL, service);
    }

    fn replace_label(&mut self, old: &str, new: &str, service: &str) {
        let label = wire::Header { name: new.to_owned(), value: service.to_owned() };
        self.edit.labels.push(label);
        self.edit.removed_labels.push(old.to_owned());
    }
}
