//! Finds the queues, rpcs and groups that leave the file although they are still in use.

use qwerq::StartAt;
use qwerq_codegen::diagnostic::Place;
use qwerq_proto::{COMMAND_LINE, ErrorCode, wire};

use super::Check;
use super::harm::{Cause, Harm, Origin};
use crate::broker::setup::{Setup, pipelined};
use crate::commands::apply::history::{Departure, Subject};
use crate::commands::r#gen::removed_rpcs;

/// Follows the advice, because the broker cannot tell two similar files of one owner apart.
const OTHER_FILE: &str = "if another file declares it, give each file its own `owner`";

impl Check<'_> {
    pub(super) async fn departure_harms(
        &self,
        departures: &[Departure],
        place: &Place,
    ) -> Result<Vec<Harm>, qwerq::Error> {
        let lists = pipelined(departures.iter().map(|it| self.client.schema_clients(&it.queue)));
        let mut harms = Vec::new();
        for (departure, listed) in departures.iter().zip(lists.await) {
            let clients = match listed {
                Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => continue,
                listed => listed?,
            };
            let Some(setup) = self.found.any(&departure.queue) else { continue };
            harms.extend(match &departure.subject {
                Subject::Group(group) => self.group_harm(setup, group, clients, place),
                _ => self.queue_harm(setup, departure, clients, place),
            });
        }
        Ok(harms)
    }

    fn queue_harm(
        &self,
        setup: &Setup,
        departure: &Departure,
        mut clients: Vec<wire::SchemaClient>,
        place: &Place,
    ) -> Option<Harm> {
        let info = &setup.info;
        let cause = if departure.subject == Subject::Rpc {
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
        for (name, schedule) in &setup.schedules {
            let is_moved = !self.history.is_renamed
                && departure.schedules.contains(name)
                && self.history.moves_schedule(name);
            if !schedule.is_paused && !is_moved {
                harm.schedules.push(name.clone());
            }
        }
        harm.affects_anything().then_some(harm)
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

        // Under a new name, a stream's group would handle its whole history again.
        let has_history =
            setup.options.mode() == "stream" && group.ack_floor > setup.info.first_seq;
        let successor = table.into_iter().flat_map(|table| &table.groups).find(|new| {
            has_history
                && !setup.groups.contains_key(&new.name)
                && matches!(new.from, None | Some((StartAt::Beginning, _)))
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
