//! Finds the queues, rpcs and groups that leave the file although they are still in use.

use std::time::SystemTime;

use qwerq::StartAt;
use qwerq_codegen::diagnostic::Place;
use qwerq_definition::harm;
use qwerq_definition::rule::is_service;
use qwerq_proto::{ErrorCode, wire};
use qwerq_text::quantity::counted;

use super::Check;
use super::harm::{Harm, Origin};
use crate::broker::setup::{Setup, pipelined};
use crate::commands::apply::history::{Departure, Subject};
use crate::commands::apply::plan::{Action, Kind, Plan};
use crate::commands::apply::record::Setting;
use crate::commands::apply::wanted;
use crate::commands::r#gen::removed_rpcs;

/// Returns the advice for a harm. A second file with the same owner looks like an edit that drops
/// the queues of the first, and `otherwise` would then harm that one.
fn advice(otherwise: &str) -> String {
    format!(
        "if another file declares it, give this file an `owner` of its own; otherwise {otherwise}"
    )
}

impl Check<'_> {
    /// `plans` has one for each departure, and receives the warnings.
    pub(super) async fn departure_harms(
        &self,
        departures: &[Departure],
        place: &Place,
        plans: &mut [Plan],
    ) -> Result<Vec<Harm>, qwerq::Error> {
        let lists = pipelined(departures.iter().map(|it| self.client.known_clients(&it.queue)));
        let mut harms = Vec::new();
        for (departure, listed) in departures.iter().zip(lists.await) {
            let known = match listed {
                Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => continue,
                listed => listed?,
            };
            let queue = &departure.queue;
            let Some(setup) = self.found.any(queue) else { continue };

            let warning = if let Subject::Group(group) = &departure.subject {
                harms.extend(self.group_harm(setup, group, &known.clients, place));
                // With `drop-settled`, a stream keeps its groups' messages as a queue does.
                let is_harmless =
                    setup.options.mode() == "stream" && setup.options.on_full() != "drop-settled";
                (!is_harmless).then(|| {
                    format!(
                        "group {group} has left the file, but collects the messages of {queue} \
                         until it is deleted; {}",
                        advice(&format!("run `qwer-q group delete {group} -q {queue}`"))
                    )
                })
            } else {
                let subject = &departure.subject;
                let mut harm =
                    Harm::new(Origin::Queue, queue, place, queue_cause(&setup.info, subject));
                add_users(&mut harm, &setup.info, subject, &known.clients);
                self.add_copies(&mut harm, &known.copies, subject).await?;
                let active = setup.schedules.iter().filter(|(_, schedule)| !schedule.is_paused);
                harm.found.schedules = active.map(|(name, _)| name.clone()).collect();
                harms.extend(harm.affects_anything().then_some(harm));
                (known.unlisted_copies > 0).then(|| {
                    let copies = counted(known.unlisted_copies, "copy", "copies");
                    format!(
                        "the token may not look at {copies} of {queue}, which may still be in use; \
                         give it the `check` permission for them"
                    )
                })
            };
            if let Some(plan) = plans.iter_mut().find(|plan| plan.queue == *queue) {
                plan.warnings.extend(warning.map(|text| (place.clone(), text)));
            }
        }
        Ok(harms)
    }

    /// Finds the tables that would remove settings of their queue, although they may only refer to it.
    /// `plans` starts with those of the file's queues.
    pub(super) fn reduced_table_harms(&self, plans: &[Plan]) -> Vec<Harm> {
        let mut harms = Vec::new();
        for (queue, plan) in self.queues.iter().zip(plans).filter(|_| !self.run.prunes) {
            let changes = |kind| plan.changes.iter().any(|change| change.kind == kind);
            let is_removed = |setting: &Setting| match setting {
                Setting::Schedule(_) | Setting::ScheduleKey { .. } => changes(Kind::Schedule),
                // A queue keeps its mode.
                Setting::Option { name, .. } if name == "mode" => false,
                _ => changes(Kind::Queue),
            };
            if !self.history.lost_with_declaration(&queue.name).iter().any(is_removed) {
                continue;
            }

            let what = "the table no longer declares the queue or its contract, and would remove \
                its settings";
            let mode = plan.options().mode;
            let instead =
                advice(&format!("keep its `message`, or `mode = \"{mode}\"` if it has none"));
            let cause = harm::new("settings-removed", &queue.name, what, instead);
            let mut harm = Harm::new(Origin::Table, &queue.name, &queue.place, cause);
            harm.found.schedules =
                plan.schedules(Action::Delete).map(|it| it.name.clone()).collect();
            harms.push(harm);
        }
        harms
    }

    /// Adds the users of the copies of a departing queue to its harm.
    async fn add_copies(
        &self,
        harm: &mut Harm,
        copies: &[String],
        subject: &Subject,
    ) -> Result<(), qwerq::Error> {
        let lists = pipelined(copies.iter().map(|copy| self.client.schema_clients(copy)));
        for (copy, listed) in copies.iter().zip(lists.await) {
            let clients = match listed {
                Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => continue,
                listed => listed?,
            };
            if let Some(copy) = self.found.any(copy) {
                add_users(harm, &copy.info, subject, &clients);
            }
        }
        Ok(())
    }

    fn group_harm(
        &self,
        setup: &Setup,
        name: &str,
        clients: &[wire::SchemaClient],
        place: &Place,
    ) -> Option<Harm> {
        let queue = &setup.info.name;
        let group = setup.info.groups.iter().find(|group| group.name == name)?;
        let table = self.queues.iter().find(|table| table.name == *queue);

        let successor = table.and_then(|table| {
            // A rollback brings back a group that has stood still since it left the file.
            let returns_behind = |new: &wanted::Group| {
                let is_behind = |it: &wire::GroupInfo| it.ack_floor < group.ack_floor;
                self.history.is_rollback
                    && setup.options.mode() == "stream"
                    && !table.recorded.contains(&Setting::Group(new.name.clone()))
                    && setup.info.groups.iter().any(|it| it.name == new.name && is_behind(it))
            };
            table.groups.iter().find(|new| replays(setup, group, new) || returns_behind(new))
        });
        let what = match successor {
            Some(new) => format!(
                "group {name} was removed or renamed, and group {} would handle its events again",
                new.name
            ),
            None => format!("group {name} was removed or renamed, but is still in use"),
        };
        // Deleting the old group would forget which messages it has handled.
        let mut listed = table.into_iter().flat_map(|table| &table.groups);
        let instead = if successor.is_some()
            || listed.any(|it| !setup.groups.contains_key(&it.name))
        {
            advice("keep its name, because a new group does not continue where it has stopped")
        } else {
            advice(&format!("stop its consumers, and run `qwer-q group delete {name} -q {queue}`"))
        };

        let cause = harm::new("group-removed", queue, what, instead);
        let mut harm =
            Harm::new(Origin::Group, queue, table.map_or(place, |table| &table.place), cause);
        let consumers = clients.iter().filter(|client| client.group == name && is_service(client));
        harm.add_users(queue, consumers, group.lag, 0);
        (harm.affects_anything() || successor.is_some()).then_some(harm)
    }
}

fn queue_cause(info: &wire::QueueInfo, subject: &Subject) -> wire::Harm {
    if *subject == Subject::Rpc {
        return rpc_cause(info);
    }
    let instead = advice("keep it until it is empty, and has no clients or schedules");
    harm::new(
        "queue-removed",
        &info.name,
        "the queue was removed or renamed, but is still in use",
        instead,
    )
}

/// Adds what depends on a departing queue, or on one of its copies.
fn add_users(
    harm: &mut Harm,
    info: &wire::QueueInfo,
    subject: &Subject,
    clients: &[wire::SchemaClient],
) {
    // The responders and workers of an rpc do not count, because the deployment replaces them.
    let counts = |client: &&wire::SchemaClient| match subject {
        Subject::Rpc => matches!(client.role.as_str(), "call" | "publish"),
        _ => {
            is_service(client)
                && (!client.stopped || matches!(client.role.as_str(), "call" | "publish"))
        }
    };
    harm.add_users(
        &info.name,
        clients.iter().filter(counts),
        info.depth.saturating_sub(info.delayed),
        info.delayed,
    );
}

/// Whether the run creates the group `new` at a position that the group `old` may have passed.
fn replays(setup: &Setup, old: &wire::GroupInfo, new: &wanted::Group) -> bool {
    let starts_earlier = match new.from {
        None | Some((StartAt::Beginning, _)) => true,
        Some((StartAt::Offset(offset), _)) => offset < old.ack_floor,
        Some((StartAt::Time(time), _)) => time < SystemTime::now(),
        Some((StartAt::End, _)) => false,
    };
    old.ack_floor > setup.info.first_seq && !setup.groups.contains_key(&new.name) && starts_earlier
}

fn rpc_cause(info: &wire::QueueInfo) -> wire::Harm {
    let is_call = info.contract.as_ref().is_some_and(|contract| !contract.reply_type.is_empty());
    let (effect, instead) = if is_call {
        ("its calls fail", "keep the rpc beside the new one until nobody calls it")
    } else {
        ("nobody runs its jobs", "keep the rpc until nobody publishes it, and its queue is empty")
    };
    let finding = removed_rpcs::finding(&info.name, effect, &advice(instead));
    harm::new(&finding.rule, &finding.path, finding.what, finding.instead)
}
