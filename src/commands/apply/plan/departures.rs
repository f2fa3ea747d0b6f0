//! Plans what happens to a queue or rpc that has left the file. It keeps its messages, groups and
//! options. [`History::strips`] decides whether it loses the file's schedules.

use qwerq_codegen::diagnostic::Place;
use qwerq_proto::router::LABEL;

use super::{Action, Change, Kind, Plan};
use crate::broker::setup::Found;
use crate::commands::apply::history::{Departure, History, Subject};

/// Extends `plans` by the departures, and by the file's earlier queues, which the report lists.
/// `place` stands for the whole file.
pub(in crate::commands::apply) fn plan(
    history: &History<'_>,
    departures: &[Departure],
    found: &Found,
    place: &Place,
    plans: &mut Vec<Plan>,
) {
    for plan in plans.iter_mut().filter(|plan| history.restores_rpc(&plan.queue)) {
        plan.note_on_queue(place, "the file has its rpc again");
    }
    for former in history.former_queues() {
        let leftover = Some(former.info.depth);
        plans.push(Plan { leftover, ..Plan::of(&former.info.name) });
    }

    for Departure { queue, subject, schedules, loses_rpc } in departures {
        let at = plans.iter().position(|plan| plan.queue == *queue).unwrap_or_else(|| {
            plans.push(Plan::of(queue));
            plans.len() - 1
        });
        let plan = &mut plans[at];
        match subject {
            Subject::Group(_) => continue,
            Subject::Queue => plan.note_on_queue(place, "it has left the file"),
            Subject::Rpc if *loses_rpc => plan.note_on_queue(place, "its rpc has left the file"),
            Subject::Rpc => plan.note_on_queue(
                place,
                "its service has left the file; the rpc stays until `--force` names the queue",
            ),
        }

        for name in schedules.iter().filter(|_| history.strips(queue)) {
            let change = Change::new(false, Kind::Schedule, name, place, Vec::new());
            plan.changes.push(Change { action: Action::Delete, ..change });
            plan.edit.removed_schedules.push(name.clone());
        }
        let service = found.any(queue).and_then(|setup| setup.labels.get(LABEL));
        if let Some(service) = service.filter(|_| *loses_rpc) {
            plan.leave_router(place, service);
        }
    }
}

impl Plan {
    fn note_on_queue(&mut self, place: &Place, note: &str) {
        self.change_queue(place, Vec::new());
        let changes = self.changes.iter_mut().filter(|change| change.kind == Kind::Queue);
        changes.for_each(|change| change.notes.push(note.to_owned()));
    }
}
