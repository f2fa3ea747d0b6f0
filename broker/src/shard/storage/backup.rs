//! Runs a backup. It waits for a checkpoint that begins after the request, and then a thread reads
//! that checkpoint's snapshot. The client requests the file one part at a time.
//!
//! The snapshot keeps the store and the journal from reusing space, so the backup is aborted if its
//! client stalls or disk space runs low. No failure here is a fault of the shard. `backup/` defines
//! the file format, and docs/adr/storage/0040 has the reasons.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, sync_channel};
use std::time::{Duration, Instant};

use bytes::Bytes;
use qwerq_core::SessionId;
use qwerq_proto::{ErrorCode, Opcode, wire};
use qwerq_storage::store::{Snapshot, StoreError};
use tokio::sync::oneshot;

use crate::backup::{self, Manifest, STALL_TIMEOUT};
use crate::limits::SNAPSHOT_CHUNK_BYTES;
use crate::runtime;
use crate::session::Requester;
use crate::shard::connections::reply;
use crate::shard::task_thread::TaskThread;
use crate::shard::{Command, Fault, Shard};

/// The maximum size of a part. A chunk of small messages fits.
const PART_BYTES: usize = SNAPSHOT_CHUNK_BYTES + (128 << 10);

/// The throughput limit of a backup while clients publish or consume. Otherwise it runs as fast as
/// its client reads.
const BUSY_BYTES_PER_SECOND: f64 = (48 << 20) as f64;

/// The backups of a shard.
#[derive(Default)]
pub(in crate::shard) struct Backups {
    running: Option<Running>,
    /// Why the last backup failed, if its client has not been notified yet.
    failed: Option<(SessionId, wire::Error)>,
    /// All backups share one thread. glibc may give each new thread another arena, and each arena
    /// retains the freed buffers.
    thread: TaskThread,
}

struct Running {
    session: SessionId,
    stage: Stage,
    /// The request that waits for the next part.
    requester: Option<Requester>,
    /// The number of bytes sent so far.
    offset: u64,
    /// When the last part was sent, and the minimum pause before the next one.
    sent_at: Instant,
    pause: Duration,
    /// How many messages had been published and delivered by then.
    traffic: u64,
}

enum Stage {
    /// Its checkpoint has not begun.
    Asked,
    /// Its checkpoint runs.
    Checkpointing(Manifest),
    Reading(Reading),
    /// All parts were sent, and the client has yet to confirm that it has stored them.
    Sent,
}

/// The task that reads the snapshot. Dropping this ends it.
struct Reading {
    /// Each part comes with a flag that marks the last one.
    parts: Option<Receiver<Result<(Bytes, bool), StoreError>>>,
    /// Disconnects when the task has released the snapshot.
    released: Receiver<()>,
    /// Segments of the journal in which the snapshot has messages.
    kept: BTreeSet<u32>,
}

impl Backups {
    pub(in crate::shard) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Segments of the journal that must not be reused.
    pub(super) fn kept(&self) -> impl Iterator<Item = u32> {
        let kept = self.running.iter().filter_map(|running| match &running.stage {
            Stage::Reading(reading) => Some(&reading.kept),
            _ => None,
        });
        kept.flatten().copied()
    }

    /// How long until the backup needs a turn. A checkpoint and the thread wake the shard by
    /// themselves.
    pub(in crate::shard) fn until_due(&self) -> Option<Duration> {
        /// A backup that waits for a checkpoint must notice a full disk, which may be blocking that
        /// checkpoint.
        const LOOK_AGAIN: Duration = Duration::from_secs(1);
        let running = self.running.as_ref()?;
        let is_pausing = running.requester.is_some() && !running.pause.is_zero();
        Some(if is_pausing {
            running.pause.saturating_sub(runtime::since(running.sent_at))
        } else {
            LOOK_AGAIN
        })
    }

    /// Aborts the backup of a closed connection.
    pub(in crate::shard) fn closed(&mut self, session: SessionId) {
        if self.running.take_if(|running| running.session == session).is_some() {
            tracing::warn!("the client disconnected before its backup was complete");
        }
    }
}

impl Shard {
    /// Handles BACKUP.
    pub(in crate::shard) fn backup(
        &mut self,
        requester: Requester,
        request: &wire::Backup,
    ) -> Result<(), Fault> {
        let failed =
            self.leader.backups.failed.take_if(|(session, _)| *session == requester.session);
        let is_begin = request.offset == 0 && !request.stored;
        let refusal = match &mut self.leader.backups.running {
            Some(_) if is_begin => {
                ErrorCode::Overloaded.with("another backup is running, and only one runs at a time")
            }
            None if is_begin && self.space.is_low() => disk_is_low(),
            None if is_begin => return self.begin_backup(requester),
            Some(running) if running.session == requester.session => {
                let is_next = running.requester.is_none() && request.offset == running.offset;
                if !is_next || request.stored != matches!(running.stage, Stage::Sent) {
                    let text = "request the parts in order, and set `stored` after the last one";
                    ErrorCode::InvalidArgument.with(text).detail("offset", running.offset)
                } else if request.stored {
                    return self.end_backup(requester, request.offset);
                } else {
                    running.requester = Some(requester);
                    return Ok(());
                }
            }
            _ => failed.map_or_else(
                || {
                    ErrorCode::InvalidArgument
                        .with("this connection has no backup; begin at offset 0")
                },
                |(_, why)| why,
            ),
        };
        self.leader.replies.push(reply::error(requester, &refusal));
        Ok(())
    }

    fn begin_backup(&mut self, requester: Requester) -> Result<(), Fault> {
        // The audit record also ensures that the checkpoint has something to write.
        self.record_backup_begin(requester.into())?;
        self.checkpoints.is_wanted = true;
        self.leader.backups.running = Some(Running {
            session: requester.session,
            stage: Stage::Asked,
            requester: Some(requester),
            offset: 0,
            sent_at: runtime::now(),
            pause: Duration::ZERO,
            traffic: 0,
        });
        tracing::info!("a backup begins");
        Ok(())
    }

    fn end_backup(&mut self, requester: Requester, bytes: u64) -> Result<(), Fault> {
        self.leader.backups.running = None;
        self.record_backup_end(requester.into(), bytes)?;
        self.leader.replies.push(reply::frame(
            requester,
            Opcode::BackupPart,
            &wire::BackupPart { data: Bytes::new(), last: true },
        ));
        tracing::info!(bytes, "the backup is whole");
        Ok(())
    }

    /// Captures the manifest of a requested backup when its checkpoint begins.
    pub(super) fn backup_checkpoint_begins(&mut self) {
        let Some(Running { stage: stage @ Stage::Asked, .. }) = &mut self.leader.backups.running
        else {
            return;
        };
        *stage = Stage::Checkpointing(Manifest {
            format: backup::FORMAT,
            created_at_ms: self.clock.wall(),
            broker_version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster_id: self.deps.cluster.as_ref().map(|cluster| cluster.status().cluster_id),
            queues: self.state.queue_count() as u64,
            messages: self
                .state
                .queues()
                .map(|queue| queue.messages().count() + queue.delayed().count())
                .sum(),
            bytes: self
                .state
                .stored_queues()
                .map(|queue| queue.messages().bytes() + queue.delayed().bytes())
                .sum(),
        });
    }

    /// Starts reading the snapshot when the backup's checkpoint has ended. `kept` has the journal
    /// segments that still hold its messages.
    pub(super) fn backup_checkpoint_ended(&mut self, kept: &BTreeSet<u32>) {
        let Some(running) = &mut self.leader.backups.running else { return };
        let Stage::Checkpointing(manifest) = &running.stage else { return };
        let snapshot = self
            .store
            .snapshot()
            .map(|snapshot| snapshot.with_journal(self.payloads.journal()))
            .map_err(|error| error.to_string());
        let thread = &mut self.leader.backups.thread;
        match snapshot.and_then(|snapshot| {
            Reading::begin(
                thread,
                manifest.clone(),
                snapshot,
                kept.clone(),
                self.deps.to_shard.clone(),
            )
        }) {
            Ok(reading) => running.stage = Stage::Reading(reading),
            Err(why) => self.fail_backup(unreadable(&why)),
        }
    }

    /// Sends the next part if it is requested and ready, or aborts a backup that must not continue.
    pub(in crate::shard) fn serve_backup(&mut self) {
        let Some(running) = &mut self.leader.backups.running else { return };
        let waited = runtime::since(running.sent_at);
        if self.space.is_low() && !matches!(running.stage, Stage::Sent) {
            return self.fail_backup(disk_is_low());
        }

        let Some(requester) = running.requester else {
            if waited >= STALL_TIMEOUT {
                let text = format!(
                    "the backup has ended, because the client read nothing for {} s",
                    STALL_TIMEOUT.as_secs()
                );
                self.fail_backup(ErrorCode::Timeout.with(text));
            }
            return;
        };

        let Stage::Reading(Reading { parts: Some(parts), .. }) = &running.stage else { return };
        if waited < running.pause {
            return;
        }
        running.pause = Duration::ZERO;
        let (data, last) = match parts.try_recv() {
            Ok(Ok(part)) => part,
            Ok(Err(error)) => return self.fail_backup(unreadable(&error.to_string())),
            Err(TryRecvError::Disconnected) => {
                return self.fail_backup(unreadable("its thread has ended"));
            }
            Err(TryRecvError::Empty) => return,
        };
        let traffic = self.deps.metrics.published.get() + self.deps.metrics.consumed.get();
        let is_busy = std::mem::replace(&mut running.traffic, traffic) != traffic;
        running.pause = if is_busy {
            Duration::from_secs_f64(data.len() as f64 / BUSY_BYTES_PER_SECOND)
        } else {
            Duration::ZERO
        };
        running.requester = None;
        running.sent_at = runtime::now();
        running.offset += data.len() as u64;
        if last {
            running.stage = Stage::Sent;
        }

        self.leader.replies.push(reply::frame(
            requester,
            Opcode::BackupPart,
            &wire::BackupPart { data, last },
        ));
    }

    /// Aborts the backup. Its client gets the error now, or with its next request.
    fn fail_backup(&mut self, error: wire::Error) {
        let Some(running) = self.leader.backups.running.take() else { return };
        tracing::warn!(why = error.message, "a backup has failed");
        match running.requester {
            Some(requester) => self.leader.replies.push(reply::error(requester, &error)),
            None => self.leader.backups.failed = Some((running.session, error)),
        }
    }
}

fn disk_is_low() -> wire::Error {
    let text = "the broker's disk is almost full, and during a backup it cannot reuse space; free \
        some space, and back up again";
    ErrorCode::StorageFull.with(text)
}

fn unreadable(why: &str) -> wire::Error {
    ErrorCode::Internal.with(format!("the broker cannot read its data for the backup: {why}"))
}

impl Reading {
    fn begin(
        thread: &mut TaskThread,
        manifest: Manifest,
        snapshot: Snapshot,
        kept: BTreeSet<u32>,
        shard: Sender<Command>,
    ) -> Result<Reading, String> {
        let (sender, parts) = sync_channel(1);
        let (holding, released) = sync_channel(0);
        let read = move || {
            // An error of `None` means that the backup has ended.
            let send = |part| {
                sender.send(part).map_err(|_| None)?;
                shard.send(Command::Mark(None, oneshot::channel().0)).map_err(|_| None)
            };
            let written = backup::write(&manifest, &snapshot, |record| {
                let record = Bytes::from(record);
                record
                    .chunks(PART_BYTES)
                    .try_for_each(|part| send(Ok((record.slice_ref(part), false))))
            });
            drop(snapshot);
            drop(holding);
            let _: Result<(), Option<StoreError>> = match written {
                Ok(end) => send(Ok((end.into(), true))),
                Err(error) => error.map_or(Ok(()), |error| send(Err(error))),
            };
        };
        thread.run("backup", read).map_err(|error| error.to_string())?;
        Ok(Reading { parts: Some(parts), released, kept })
    }
}

impl Drop for Reading {
    /// Waits for the task, which reads one more chunk at most. It holds the store open, and a node
    /// may have to replace its store.
    fn drop(&mut self) {
        drop(self.parts.take());
        let _ = self.released.recv();
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::backup::Backup;
    use crate::session::Operation;
    use crate::shard::tests::{CLIENT, Stepped};

    impl Stepped {
        /// Sends BACKUP, and runs turns until it is answered.
        async fn ask_backup(
            &mut self,
            offset: usize,
            stored: bool,
        ) -> Result<wire::BackupPart, wire::Error> {
            let request = Operation::Backup(wire::Backup { offset: offset as u64, stored });
            self.send(Command::operation(Requester::in_tests(CLIENT.session, Some(9)), request));
            while self.is_silent() {
                self.turn();
                std::thread::yield_now();
            }
            let answer = self.frames().await.remove(0);
            match answer.opcode == Opcode::Error as u8 {
                true => Err(wire::Error::decode(answer.payload).unwrap()),
                false => Ok(wire::BackupPart::decode(answer.payload).unwrap()),
            }
        }

        /// Publishes 30 MiB of large messages.
        async fn fill(&mut self, byte: u8) {
            for number in 0..60 {
                self.publish(
                    number,
                    "orders",
                    wire::PublishItem {
                        payload: vec![byte; 512 << 10].into(),
                        ..wire::PublishItem::default()
                    },
                );
                self.turn();
            }
            self.checkpoint();
            self.frames().await;
        }
    }

    #[tokio::test]
    async fn the_journal_keeps_the_messages_of_a_backup_that_are_purged_meanwhile() {
        let data = tempfile::tempdir().unwrap();
        let mut stepped = Stepped::start(data.path());
        stepped.fill(1).await;
        let mut file = stepped.ask_backup(0, false).await.unwrap().data.to_vec();
        assert!(
            stepped.shard.leader.backups.kept().count() > 0,
            "the messages stay in the journal"
        );

        stepped.send(Command::operation(
            CLIENT,
            Operation::QueuePurge(wire::QueuePurge {
                name: "orders".to_owned(),
                ..wire::QueuePurge::default()
            }),
        ));
        stepped.turn();
        stepped.checkpoint();
        stepped.fill(2).await;
        loop {
            let part = stepped.ask_backup(file.len(), false).await.unwrap();
            file.extend_from_slice(&part.data);
            if part.last {
                break;
            }
        }

        let mut sound = 0;
        let read = Backup::open(&file[..]).unwrap().read(|piece| {
            sound += u32::from(matches!(piece, qwerq_storage::store::Piece::Message(_, stored) if stored.ends_with(&[1; 100])));
            Ok::<_, backup::ReadError>(())
        });
        assert_eq!((read.unwrap(), sound), (file.len() as u64, 60));
    }

    #[tokio::test]
    async fn a_backup_ends_with_the_reason_when_its_reader_stalls_or_the_disk_gets_low() {
        type Problem = fn(&mut Shard);
        let stalls: Problem =
            |shard| shard.leader.backups.running.as_mut().unwrap().sent_at -= STALL_TIMEOUT;
        let fills: Problem = |shard| {
            shard.space.shortage = qwerq_storage::store::Shortage(1);
            shard.space.checked_at = runtime::now() + Duration::from_secs(3_600);
        };
        let data = tempfile::tempdir().unwrap();
        let mut stepped = Stepped::start(data.path());
        for (problem, code) in [(stalls, "timeout"), (fills, "storage-full")] {
            let offset = stepped.ask_backup(0, false).await.unwrap().data.len();
            assert_eq!(stepped.ask_backup(0, false).await.unwrap_err().name, "overloaded");
            assert_eq!(
                stepped.ask_backup(offset, true).await.unwrap_err().name,
                "invalid-argument",
                "it is not whole"
            );
            problem(&mut stepped.shard);
            stepped.turn();
            assert!(
                stepped.shard.leader.backups.running.is_none(),
                "{code}: the snapshot is released"
            );
            assert_eq!(stepped.ask_backup(offset, false).await.unwrap_err().name, code);
        }
        assert_eq!(stepped.ask_backup(0, false).await.unwrap_err().name, "storage-full");
    }
}
