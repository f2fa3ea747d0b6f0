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
use crate::commands::apply::plan::Plan;
use crate::commands::apply::record::Setting;
use crate::commands::apply::wanted;
use crate::commands::r#gen::removed_rpcs;

/// Follows the advice, because the broker cannot tell two similar files of one owner apart.
const OTHER_FILE: &str = "if another file declares it, give each file its own `owner`";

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
                (!departure.is_guess && !is_harmless).then(|| {
                    format!(
                        "group {group} has left the file, but collects the messages of {queue} \
                         until you run `qwer-q group delete {group} -q {queue}`"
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
                if departure.is_guess {
                    harms.extend(similar_file_harm(departure, &harm.found.schedules, place));
                    harm.found.schedules.clear();
                }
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
        let instead = format!(
            "keep its name, or stop its consumers and run `qwer-q group delete {name} -q {queue}`; \
             {OTHER_FILE}"
        );

        let cause = harm::new("group-removed", queue, what, instead);
        let mut harm =
            Harm::new(Origin::Group, queue, table.map_or(place, |table| &table.place), cause);
        let consumers = clients.iter().filter(|client| client.group == name && is_service(client));
        harm.add_users(queue, consumers, group.lag, 0);
        (harm.affects_anything() || successor.is_some()).then_some(harm)
    }
}

/// Asks what should become of the `active` schedules that a similar file has declared.
fn similar_file_harm(departure: &Departure, active: &[String], place: &Place) -> Option<Harm> {
    let queue = &departure.queue;
    let declared = departure.schedules.iter().filter(|name| active.contains(name));
    let schedules: Vec<String> = declared.cloned().collect();
    let first = schedules.first()?;
    let cause = harm::new(
        "similar-file",
        queue,
        "the file may have renamed this queue, whose schedule would keep running",
        format!(
            "if it is another file's queue, give each file its own `owner`, and pass `--take-over \
             QUEUE` if one changes; if you have renamed it, first run `qwer-q schedule delete \
             {first} -q {queue}`"
        ),
    );

    let mut harm = Harm::new(Origin::SimilarFile, queue, place, cause);
    harm.found.schedules = schedules;
    Some(harm)
}

fn queue_cause(info: &wire::QueueInfo, subject: &Subject) -> wire::Harm {
    if *subject == Subject::Rpc {
        return rpc_cause(info);
    }
    let instead = format!("keep it until it is empty and has no clients; {OTHER_FILE}");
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
        _ => is_service(client),
    };
    harm.add_users(
        &info.name,
        clients.iter().filter(counts),
        info.depth.saturating_sub(info.delayed),
        info.delayed,
    );
}

/// Whether the run creates the group `new` at a position that the stream's group `old` may have
/// passed.
pub(super) fn replays(setup: &Setup, old: &wire::GroupInfo, new: &wanted::Group) -> bool {
    let starts_earlier = match new.from {
        None | Some((StartAt::Beginning, _)) => true,
        Some((StartAt::Offset(offset), _)) => offset < old.ack_floor,
        Some((StartAt::Time(time), _)) => time < SystemTime::now(),
        Some((StartAt::End, _)) => false,
    };
    setup.options.mode() == "stream"
        && old.ack_floor > setup.info.first_seq
        && !setup.groups.contains_key(&new.name)
        && starts_earlier
}

fn rpc_cause(info: &wire::QueueInfo) -> wire::Harm {
    let is_call = info.contract.as_ref().is_some_and(|contract| !contract.reply_type.is_empty());
    let (effect, instead) = if is_call {
        ("its calls fail", "keep the rpc beside the new one until nobody calls it")
    } else {
        ("nobody runs its jobs", "keep the rpc until nobody publishes it, and its queue is empty")
    };
    let finding = removed_rpcs::finding(&info.name, effect, &format!("{instead}; {OTHER_FILE}"));
    harm::new(&finding.rule, &finding.path, finding.what, finding.instead)
}
