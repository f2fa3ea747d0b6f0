//! Changes registered versions: activates one again, retires one, or deletes the whole contract.

use qwerq_core::{Body, QueueId};
use qwerq_proto::{ErrorCode, Opcode, encode_frame, wire};

use crate::session::Requester;
use crate::shard::lookup::queue_of;

use super::compatibility::{Progress, refusal};
use super::register::{Outcome, no_such_version, version_on_wire};
use super::value_rules::with_rules;
use crate::shard::Fault;
use crate::shard::admin::Admin;
use crate::shard::admin::queues::lane_by::check_needs_no_contract;
use crate::shard::command::{ActivateCommand, Compare};
use crate::shard::connections::reply;
use crate::shard::connections::sessions::Session;

impl Admin<'_> {
    pub(in crate::shard) fn schema_activate(&mut self, mut command: ActivateCommand) -> Result<(), Fault> {
        let requester = command.requester;
        match self.activate_version(&command)? {
            Outcome::Answered(answer) => self.answer_schema(requester, &answer),
            // A connection that is gone does not come back with a verdict, and needs no answer.
            Outcome::Compare(compare) => drop(command.check.wanted.take().map(|wanted| wanted.send(compare))),
        }
        Ok(())
    }

    fn activate_version(&mut self, command: &ActivateCommand) -> Result<Outcome, Fault> {
        let select = &command.select;
        let queue = match queue_of(self.state(), &select.queue) {
            Ok(queue) => queue,
            Err(error) => return Ok(Outcome::refused(error)),
        };
        let version = queue.schemas().version(select.version).ok_or_else(|| no_such_version(queue, select.version));
        if let Err(error) = version.and_then(|version| self.check_version_suits_dead_letters(queue, version)) {
            return Ok(Outcome::refused(error));
        }
        if let Err(error) =
            self.check_version_keeps_lane_field(queue, select.version).and_then(|()| self.check_version_makes_sense(queue, select.version))
        {
            return Ok(Outcome::refused(error));
        }
        if let Err(error) = self.check_version_keeps_filters(queue, select.version, &command.check.filters, select.force) {
            return Ok(Outcome::refused(error));
        }
        let checked = match self.check(queue, Some(select.version), command.protected, queue.options.rules, &command.check) {
            Progress::Done(checked) => checked,
            Progress::Compare(bases, readers) => {
                let candidate = Some(self.candidate(queue, select.version));
                return Ok(Outcome::Compare(Box::new(Compare { candidate, bases, readers })));
            }
        };
        if let Err(error) = self.check_version_accepts_schedules(queue, select.version) {
            return Ok(Outcome::refused(error));
        }
        let clients = self.clients_hit(queue, &checked, command.protected, self.clock().now());
        match refusal(queue, &checked, command.protected, clients) {
            Some(error) if !select.force => return Ok(Outcome::refused(error)),
            _ => {}
        }
        let (id, mut said) = (queue.id, checked.on_wire(queue));
        if let Some(version) = self.parts().registry.get(&queue.name).as_ref().and_then(|contract| contract.version(select.version)) {
            said = with_rules(said, &version.contract, queue.options.rules);
        }
        if queue.schemas().active().is_none_or(|active| active.version != select.version) {
            self.commit_alone(Body::SchemaActive { queue: id, version: select.version })?;
            self.follow_active(id, select.version);
        }
        let response = self.selected(id, select.version);
        Ok(Outcome::done(wire::SchemaResponse { version: response.version, existed: response.existed, ..said }))
    }

    /// Tells the connections that a known version has become the active one.
    pub(in crate::shard::admin) fn follow_active(&mut self, id: QueueId, version: u32) {
        let queue = self.state().queue(id).expect("the caller has just found it");
        self.parts().registry.activate(&queue.name, Some(version));
        self.mark_contract(id, version);
        self.tell_schema_changed(id);
    }

    /// Sends SCHEMA_CHANGED to the connections that have asked for it.
    pub(in crate::shard::admin) fn tell_schema_changed(&mut self, id: QueueId) {
        let queue = self.state().queue(id).expect("the caller has just changed it");
        let listens = |session: &Session| session.schema_events && session.caller.who.knows(&queue.name);
        let listeners: Vec<_> = self.sessions().iter().filter(|(_, session)| listens(session)).map(|(id, _)| id).collect();
        let Some(active) = queue.schemas().active().filter(|_| !listeners.is_empty()) else { return };
        let changed = wire::SchemaChanged { version: Some(version_on_wire(queue, active)) };
        for session in listeners {
            self.notify(session, |out| encode_frame(out, Opcode::SchemaChanged, None, &changed));
        }
    }

    pub(in crate::shard) fn schema_retire(&mut self, requester: Requester, select: &wire::SchemaSelect) -> Result<(), Fault> {
        let found = queue_of(self.state(), &select.queue).and_then(|queue| {
            let schemas = queue.schemas();
            if schemas.version(select.version).is_none() {
                return Err(no_such_version(queue, select.version));
            }
            if schemas.active().is_some_and(|active| active.version == select.version) {
                let text = format!(
                    "version {} is the active one of `{}`; register another or roll back to one, then retire it",
                    select.version, queue.name
                );
                return Err(ErrorCode::InvalidArgument.with(text).detail("queue", &queue.name));
            }
            Ok(queue.id)
        });
        let answer = match found {
            Ok(id) => {
                self.commit_alone(Body::SchemaRetired { queue: id, version: select.version })?;
                self.parts().registry.retire(&select.queue, select.version);
                Ok(self.selected(id, select.version))
            }
            Err(error) => Err(error),
        };
        self.answer_schema(requester, &answer);
        Ok(())
    }

    fn selected(&self, id: QueueId, version: u32) -> wire::SchemaResponse {
        let queue = self.state().queue(id).expect("the caller has just found it");
        let record = queue.schemas().version(version).expect("the caller has just found it");
        wire::SchemaResponse { version: Some(version_on_wire(queue, record)), existed: true, ..wire::SchemaResponse::default() }
    }

    pub(in crate::shard) fn schema_delete(&mut self, requester: Requester, name: &str) -> Result<(), Fault> {
        let found = queue_of(self.state(), name).and_then(|queue| match queue.schemas().versions() {
            [] => Err(no_such_version(queue, 0)),
            _ => check_needs_no_contract(queue)
                .and_then(|()| self.check_has_no_filters(queue))
                .and_then(|()| self.check_dead_letters_need_no_contract(queue))
                .map(|()| queue.id),
        });
        match found {
            Ok(id) => {
                self.commit_alone(Body::SchemaDeleted { queue: id })?;
                self.parts().registry.remove(name);
                self.reply(reply::frame(requester, Opcode::Done, &wire::Done::default()));
            }
            Err(error) => self.reply(reply::error(requester, &error)),
        }
        Ok(())
    }
}
