//! [`Worker`]: the thread that reads what [`Prefetch`](super::Prefetch) requests.
//!
//! It serves the queues round-robin, and sends one result for each queue's turn.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use qwerq_core::QueueId;
use qwerq_storage::store::{MessageKey, StoreReader};

use super::{Part, Prefetched, Request};
use crate::shard::command::Command;

/// How long the thread reads for one queue before it answers.
const TURN_TIME: Duration = Duration::from_millis(10);

/// The thread and its channel. `None` while it is being dropped.
pub(super) struct Worker(Option<(Sender<Vec<Request>>, JoinHandle<()>)>);

impl Worker {
    /// Starts the thread, which sends [`Command::Prefetched`] to `to_shard`.
    pub(super) fn start(store: StoreReader, to_shard: Sender<Command>) -> io::Result<Worker> {
        let (requests, inbox) = channel();
        let thread = thread::Builder::new()
            .name("prefetch".to_owned())
            .spawn(move || work(&store, &inbox, &to_shard))?;
        Ok(Worker(Some((requests, thread))))
    }

    /// Sends requests to the thread, or returns them if it has exited.
    pub(super) fn ask(&self, requests: Vec<Request>) -> Result<(), Vec<Request>> {
        self.0.as_ref().expect("it is not being dropped").0.send(requests).map_err(|error| error.0)
    }
}

impl Drop for Worker {
    /// Waits for the thread, because it holds the store open and the next shard opens it again.
    fn drop(&mut self) {
        if let Some((requests, thread)) = self.0.take() {
            drop(requests);
            // A panic of the thread is already in the log.
            let _ = thread.join();
        }
    }
}

fn work(store: &StoreReader, inbox: &Receiver<Vec<Request>>, to_shard: &Sender<Command>) {
    let mut waiting = BTreeMap::<QueueId, VecDeque<Request>>::new();
    let mut turns = VecDeque::new();
    loop {
        match if turns.is_empty() {
            inbox.recv().map_err(TryRecvError::from)
        } else {
            inbox.try_recv()
        } {
            Ok(requests) => {
                for request in requests {
                    turns.extend((!waiting.contains_key(&request.queue)).then_some(request.queue));
                    waiting.entry(request.queue).or_default().push_back(request);
                }
            }
            Err(TryRecvError::Empty) => {
                let queue = turns.pop_front().expect("the thread would have waited");
                let mut requests =
                    waiting.remove(&queue).expect("a queue with a turn has requests");
                drop(to_shard.send(Command::Prefetched(queue, read(store, &mut requests))));
                if !requests.is_empty() {
                    waiting.insert(queue, requests);
                    turns.push_back(queue);
                }
            }
            Err(TryRecvError::Disconnected) => return,
        }
    }
}

/// Reads for one turn. Adjacent parts are merged, so that interleaved lanes count as one sequential
/// reader.
fn read(store: &StoreReader, requests: &mut VecDeque<Request>) -> Prefetched {
    let began = Instant::now();
    let mut done = Prefetched::default();
    while let Some(Request { queue, from, bytes, is_ahead }) = requests.pop_front() {
        done.requests += 1;
        if done.parts.last().is_some_and(|last| last.seqs.contains(&from)) {
            continue;
        }
        let first = MessageKey { queue: queue.0, space: MessageKey::LIVE, number: from };

        // A damaged or missing message counts as prefetched, so that the shard reads it and finds
        // the damage itself.
        let (seqs, bytes) = store.prefetch(first, bytes).unwrap_or((from..from + 1, 0));
        match done.parts.last_mut() {
            Some(last) if last.seqs.end == seqs.start => {
                last.seqs.end = seqs.end;
                last.bytes += bytes;
            }
            _ => done.parts.push(Part { seqs, bytes, is_ahead }),
        }

        if began.elapsed() >= TURN_TIME {
            break;
        }
    }
    done
}
