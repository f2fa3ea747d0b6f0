//! Finds the queues, rpcs and groups that leave the file although they are still in use.

use std::time::SystemTime;

use qwerq::StartAt;
use qwerq_codegen::diagnostic::Place;
use qwerq_proto::{COMMAND_LINE, ErrorCode, wire};
use qwerq_text::quantity::counted;

use super::Check;
use super::harm::{Cause, Harm, Origin};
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
                harms.extend(self.group_harm(setup, group, known.clients, place));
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
                let mut harm = queue_harm(setup, &departure.subject, known.clients, place);
                harm.copies = self.copy_harms(&known.copies, &departure.subject, place).await?;
                let active = setup.schedules.iter().filter(|(_, schedule)| !schedule.is_paused);
                harm.schedules = active.map(|(name, _)| name.clone()).collect();
                if departure.is_guess {
                    harms.extend(similar_file_harm(departure, &harm.schedules, place));
                    harm.schedules.clear();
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

    /// Returns the harms of those copies of a departing queue that are still in use.
    async fn copy_harms(
        &self,
        copies: &[String],
        subject: &Subject,
        place: &Place,
    ) -> Result<Vec<Harm>, qwerq::Error> {
        let lists = pipelined(copies.iter().map(|copy| self.client.schema_clients(copy)));
        let mut harms = Vec::new();
        for (copy, listed) in copies.iter().zip(lists.await) {
            let clients = match listed {
                Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => continue,
                listed => listed?,
            };
            let harm = self.found.any(copy).map(|it| queue_harm(it, subject, clients, place));
            harms.extend(harm.filter(Harm::affects_anything));
        }
        Ok(harms)
    }

    fn group_harm(
        &self,
        setup: &Setup,
        name: &str,
        mut clients: Vec<wire::SchemaClient>,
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

        let cause = Cause { rule: "group-removed".to_owned(), path: queue.clone(), what, instead };
        let mut harm = Harm::new(queue, table.map_or(place, |table| &table.place), cause);
        harm.origin = Origin::Group;
        clients.retain(|client| client.group == name && is_service(client));
        harm.clients = clients;
        harm.add_backlog(group.lag, 0);
        (harm.affects_anything() || successor.is_some()).then_some(harm)
    }
}

/// Asks what should become of the `active` schedules that a similar file has declared.
fn similar_file_harm(departure: &Departure, active: &[String], place: &Place) -> Option<Harm> {
    let queue = &departure.queue;
    let declared = departure.schedules.iter().filter(|name| active.contains(name));
    let schedules: Vec<String> = declared.cloned().collect();
    let first = schedules.first()?;
    let cause = Cause {
        rule: "similar-file".to_owned(),
        path: queue.clone(),
        what: "the file may have renamed this queue, whose schedule would keep running".to_owned(),
        instead: format!(
            "if it is another file's queue, give each file its own `owner`, and pass `--take-over \
             QUEUE` if one changes; if you have renamed it, first run `qwer-q schedule delete \
             {first} -q {queue}`"
        ),
    };

    let mut harm = Harm::new(queue, place, cause);
    harm.origin = Origin::SimilarFile;
    harm.schedules = schedules;
    Some(harm)
}

fn queue_harm(
    setup: &Setup,
    subject: &Subject,
    mut clients: Vec<wire::SchemaClient>,
    place: &Place,
) -> Harm {
    let info = &setup.info;
    let cause = if *subject == Subject::Rpc {
        // Its responders and workers do not count, because the deployment replaces them.
        clients.retain(|client| matches!(client.role.as_str(), "call" | "publish"));
        rpc_cause(info)
    } else {
        clients.retain(is_service);
        Cause {
            rule: "queue-removed".to_owned(),
            path: info.name.clone(),
            what: "the queue was removed or renamed, but is still in use".to_owned(),
            instead: format!("keep it until it is empty and has no clients; {OTHER_FILE}"),
        }
    };

    let mut harm = Harm::new(&info.name, place, cause);
    harm.origin = Origin::Queue;
    harm.clients = clients;
    harm.add_backlog(info.depth.saturating_sub(info.delayed), info.delayed);
    harm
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

/// Somebody who once tried a queue from the command line does not depend on it.
fn is_service(client: &wire::SchemaClient) -> bool {
    client.connected || client.client != COMMAND_LINE
}

fn rpc_cause(info: &wire::QueueInfo) -> Cause {
    let is_call = info.contract.as_ref().is_some_and(|contract| !contract.reply_type.is_empty());
    let (effect, instead) = if is_call {
        ("its calls fail", "keep the rpc beside the new one until nobody calls it")
    } else {
        ("nobody runs its jobs", "keep the rpc until nobody publishes it, and its queue is empty")
    };
    let finding = removed_rpcs::finding(&info.name, effect, &format!("{instead}; {OTHER_FILE}"));
    Cause { rule: finding.rule, path: finding.path, what: finding.what, instead: finding.instead }
}
