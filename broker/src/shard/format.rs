//! Whether the shard may store something in a new format, and how it records the first use. In a
//! cluster it may only if every node reads it.
//!
//! The leader asks before the first use. The state then has the format, so a later leader does not
//! need to hear from every node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};

use qwerq_core::{Format, QueueOptions, State};
use qwerq_proto::wire;

use super::{Command, Parts, Shard};
use crate::store::Store;

impl Shard {
    /// Tells the store and the cluster which format the state needs. The reply to the first use
    /// waits for the store: the doctor of an older version would take the entry for damage, unless
    /// the store says that it is too new.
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
        self.note_first_use();
        self.sessions.await_format(format);
        #[cfg(test)]
        if self.checkpoints.are_simulated() {
            write_note(&self.store, format);
            return self.format_noted(format);
        }
        let (store, back) = (Arc::clone(&self.store), self.parts.back.clone());
        let work = move || {
            write_note(&store, format);
            drop(back.send(Command::FormatNoted(format)));
        };
        match thread::Builder::new().name("format note".to_owned()).spawn(work) {
            Ok(thread) => self.format_note.threads.push(thread),
            Err(_) => {
                write_note(&self.store, format);
                self.format_noted(format);
            }
        }
    }

    /// Remembers which format the connection whose command is carried out has asked for. Only such
    /// connections wait for a note.
    pub(super) fn note_first_use(&mut self) {
        let format = Format(self.parts.checked_format.load(Ordering::Relaxed));
        if format > Format::FIRST {
            self.parts.checked_format.store(0, Ordering::Relaxed);
            if let Some(session) =
                self.leader.admin.asking.and_then(|session| self.sessions.get_mut(session))
            {
                session.format = session.format.max(format);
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

    /// The note is written. The replies that have waited for it leave at the end of the turn.
    pub(super) fn format_noted(&mut self, format: Format) {
        self.sessions.format_noted(format);
    }
}

/// What the store was told of formats.
#[derive(Default)]
pub(super) struct Note {
    /// The newest one.
    format: Format,
    /// The threads that write notes: one for each format at most. The store's write lock may be a
    /// checkpoint's.
    threads: Vec<JoinHandle<()>>,
}

impl Drop for Note {
    fn drop(&mut self) {
        // They hold the store, which the next shard opens. One that panicked has said so.
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

fn write_note(store: &Store, format: Format) {
    if let Err(error) = store.note_format(format) {
        tracing::warn!(%error, "the store cannot note its new format before the next checkpoint; \
            run no older version on it");
    }
}

/// Refuses a feature of flow control that a node cannot read. `what` names it for the user.
pub(super) fn check_flow_control(
    parts: &Parts,
    state: &State,
    what: &str,
) -> Result<(), wire::Error> {
    check(parts, state, Format::FLOW_CONTROL, what)
}

/// Refuses options that a node cannot read.
pub(super) fn check_options(
    parts: &Parts,
    state: &State,
    options: &QueueOptions,
) -> Result<(), wire::Error> {
    check(parts, state, options.format(), "one of these options")
}

/// Refuses a format that a node cannot read. `what` names the feature for the user.
pub(super) fn check(
    parts: &Parts,
    state: &State,
    format: Format,
    what: &str,
) -> Result<(), wire::Error> {
    parts.checked_format.fetch_max(format.0, Ordering::Relaxed);
    match &parts.cluster {
        Some(cluster) if format > state.format() => cluster.status().check_format(format.0, what),
        _ => Ok(()),
    }
}
