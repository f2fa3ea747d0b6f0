//! Gates the first use of a new data format, and records it in the store. In a cluster, every node
//! must be able to read the format.
//!
//! After the first use the format is part of the state, so later leaders do not need to check every
//! node again.

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use qwerq_core::{Format, QueueOptions, State};
use qwerq_proto::wire;

use super::connections::sessions::Sessions;
use super::context::RequestContext;
use super::inspect::View;
use super::{Command, Shard, ShardDeps};
use crate::store::Store;

impl Shard {
    /// Reports the format that the state needs to the store and the cluster. The reply to a
    /// format's first use waits for the store: the doctor of an older version would mistake the
    /// entry for damage, unless the store is marked as too new.
    pub(super) fn note_format(&mut self) {
        let format = self.state.format();
        if let Some(in_cluster) = &self.in_cluster {
            in_cluster.link.set_format(if self.state.tokens().len() > 0 {
                format.max(Format::TOKENS)
            } else {
                format
            });
        }

        if format <= self.format_note.format {
            return;
        }
        self.format_note.format = format;
        if self.store.format().is_ok_and(|noted| noted >= format) {
            return self.sessions.format_noted(format);
        }

        self.sessions.await_format(format);
        #[cfg(test)]
        if self.checkpoints.are_simulated() {
            write_note(&self.store, format);
            return self.format_noted(format);
        }

        let store = Arc::clone(&self.store);
        let to_shard = self.deps.to_shard.clone();
        let work = move || {
            write_note(&store, format);
            drop(to_shard.send(Command::FormatNoted(format)));
        };
        match thread::Builder::new().name("format note".to_owned()).spawn(work) {
            Ok(thread) => self.format_note.threads.push(thread),
            Err(_) => {
                write_note(&self.store, format);
                self.format_noted(format);
            }
        }
    }

    /// Waits for the notes that are being written, and sends the replies that wait for them.
    #[cfg(test)]
    pub(super) fn await_format_notes(&mut self) {
        if !self.format_note.threads.is_empty() {
            self.format_note
                .threads
                .drain(..)
                .for_each(|thread| thread.join().expect("it does not panic"));
            self.format_noted(self.format_note.format);
            self.sessions.flush();
        }
    }

    /// Called when the store has recorded `format`. The replies that waited for it are sent at the
    /// end of the turn.
    pub(super) fn format_noted(&mut self, format: Format) {
        self.sessions.format_noted(format);
    }
}

/// The progress of recording the data format in the store.
#[derive(Default)]
pub(super) struct Note {
    /// The newest format that the store was asked to record.
    format: Format,
    /// The threads that record a format, at most one per format. They are needed because a
    /// checkpoint may hold the store's write lock.
    threads: Vec<JoinHandle<()>>,
}

impl Drop for Note {
    fn drop(&mut self) {
        // The threads hold the store, which the next shard opens. A panic has already been logged.
        for thread in self.threads.drain(..) {
            drop(thread.join());
        }
    }
}

fn write_note(store: &Store, format: Format) {
    if let Err(error) = store.note_format(format) {
        tracing::warn!(%error, "the store cannot record its new format until the next checkpoint; \
            do not run an older version on it");
    }
}

/// Decides whether a request may store data in a given format.
#[derive(Clone, Copy)]
pub(super) struct FormatGate<'a> {
    deps: &'a ShardDeps,
    state: &'a State,
    sessions: &'a Sessions,
    context: RequestContext,
}

impl<'a> FormatGate<'a> {
    #[inline]
    pub(super) fn new(view: View<'a>, context: RequestContext) -> Self {
        FormatGate { deps: view.deps, state: view.state, sessions: view.sessions, context }
    }

    /// Rejects a flow control feature that some node cannot read.
    pub(super) fn check_flow_control(self, feature: &str) -> Result<(), wire::Error> {
        self.check(Format::FLOW_CONTROL, feature)
    }

    /// Rejects options that some node cannot read.
    pub(super) fn check_options(self, options: &QueueOptions) -> Result<(), wire::Error> {
        self.check(options.format(), "one of these options")
    }

    /// Rejects a format that some node cannot read. `feature` is named in the error.
    ///
    /// Also marks the requesting session as a user of the format, so that its replies wait while
    /// the store records the format's first use.
    pub(super) fn check(self, format: Format, feature: &str) -> Result<(), wire::Error> {
        if let Some(session) = self.context.session.and_then(|id| self.sessions.get(id)) {
            session.format.set(session.format.get().max(format));
        }
        match &self.deps.cluster {
            Some(cluster) if format > self.state.format() => {
                cluster.status().check_format(format.0, feature)
            }
            _ => Ok(()),
        }
    }
}
