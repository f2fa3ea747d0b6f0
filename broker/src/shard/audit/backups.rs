//! Records backups in the audit trail. The time of the last complete backup is read from the trail,
//! so it survives restarts and is known on every node.
//!
//! `storage/backup.rs` produces the backups.

use std::cell::Cell;

use prost::Message;
use qwerq_core::{Audited, State};
use qwerq_proto::wire;

use super::value;
use crate::session::Action;
use crate::shard::context::RequestContext;
use crate::shard::{Fault, Shard};

/// The action of a backup that its client has stored completely.
const END: &str = "backup.end";

impl Shard {
    /// Commits the audit record for the start of a backup. Data leaves the broker from now on, even
    /// if the backup never completes.
    pub(in crate::shard) fn record_backup_begin(
        &mut self,
        context: RequestContext,
    ) -> Result<(), Fault> {
        self.commit_record(context, Action::Backup.name(), Vec::new())
    }

    /// Commits the audit record of a completed backup.
    pub(in crate::shard) fn record_backup_end(
        &mut self,
        context: RequestContext,
        bytes: u64,
    ) -> Result<(), Fault> {
        self.commit_record(context, END, vec![value("bytes", "", bytes)])
    }

    fn commit_record(
        &mut self,
        context: RequestContext,
        action: &str,
        values: Vec<wire::AuditValue>,
    ) -> Result<(), Fault> {
        self.commit()?;
        self.audit_log(context).push_record(wire::AuditRecord {
            action: action.to_owned(),
            values,
            ..wire::AuditRecord::default()
        });
        self.commit()
    }
}

/// Finds the last completed backup in the audit trail, reading each record only once.
#[derive(Default)]
pub(in crate::shard) struct LastBackup {
    /// The records below this number have been read.
    seen: Cell<u64>,
    at_ms: Cell<u64>,
}

impl LastBackup {
    /// Returns when the last backup completed, in Unix milliseconds, or 0 if there was none.
    pub(in crate::shard) fn at_ms(&self, state: &State) -> u64 {
        let seen = self.seen.replace(state.next_audited());
        let new = state
            .audited_before(u64::MAX)
            .take_while(|(number, ..)| *number >= seen)
            .filter(|(_, what, _)| *what == Audited::Change);
        if let Some(record) = new
            .filter_map(|(.., record)| wire::AuditRecord::decode(record).ok())
            .find(|record| record.action == END)
        {
            self.at_ms.set(record.at_ms);
        }
        self.at_ms.get()
    }
}
