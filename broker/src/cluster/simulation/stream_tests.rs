//! Tests of `raft/stream.rs` with a scripted follower, on the simulation's clock.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use openraft::EntryPayload;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::runtime::{self, Ending, WORLD};
use crate::cluster::raft::election_timeout::ElectionTimeout;
use crate::cluster::raft::lease::Lease;
use crate::cluster::raft::moment::Moment;
use crate::cluster::raft::record::log_id;
use crate::cluster::raft::stream::{Answers, Connection, Requests};
use crate::cluster::raft::types::{AppendRequest, AppendResponse, Entry, Vote};
use crate::limits::APPENDS_MAX;

/// The number of entries and the commit index of each request that the follower has received.
type Received = Arc<Mutex<Vec<(usize, u64)>>>;

impl Requests for Received {
    async fn send(&mut self, request: &AppendRequest) -> io::Result<()> {
        let commit = request.leader_commit.map_or(0, |commit| commit.index + 1);
        self.lock().unwrap().push((request.entries.len(), commit));
        Ok(())
    }
}

impl Answers for UnboundedReceiver<AppendResponse> {
    async fn receive(&mut self, _: Moment) -> io::Result<AppendResponse> {
        self.recv().await.ok_or(io::ErrorKind::UnexpectedEof.into())
    }
}

/// A stream between a scripted leader and a scripted follower.
struct Script {
    input: UnboundedSender<AppendRequest>,
    answers: UnboundedSender<AppendResponse>,
    received: Received,
    /// The number of entries that each result confirms, or `None` for an error.
    results: Arc<Mutex<Vec<Option<u64>>>>,
    lease: Arc<Lease>,
    entries: u64,
    _ending: Ending,
}

impl Script {
    fn start(requests_max: usize) -> Script {
        let ending = runtime::begin(0);
        let (input, mut requests) = unbounded_channel();
        let (answers, arrived) = unbounded_channel();
        let script = Script {
            input,
            answers,
            received: Received::default(),
            results: Arc::default(),
            lease: Arc::new(Lease::new(1, ElectionTimeout::MAX)),
            entries: 0,
            _ending: ending,
        };
        let mut connection = Connection::new(Arc::clone(&script.received), arrived, requests_max);
        let lease = Arc::clone(&script.lease);
        let confirmed = Arc::clone(&script.results);
        runtime::spawn_on(WORLD, async move {
            let input = stream::poll_fn(move |context| requests.poll_recv(context));
            let mut results = connection.stream(input, &lease, 2);
            while let Some(result) = results.next().await {
                let last = result.ok().and_then(Result::ok);
                confirmed.lock().unwrap().push(last.map(|it| it.map_or(0, |it| it.index + 1)));
            }
        });
        script
    }

    /// Offers a request with `count` further entries.
    fn offer(&mut self, count: u64, commit: u64) {
        let id = |number: u64| (number > 0).then(|| log_id(1, number));
        let blank = |number| Entry { log_id: log_id(1, number), payload: EntryPayload::Blank };
        let request = AppendRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: id(self.entries),
            entries: (self.entries + 1..=self.entries + count).map(blank).collect(),
            leader_commit: id(commit),
        };
        self.entries += count;
        self.input.send(request).unwrap();
        pass(0);
    }

    fn answer(&self) {
        self.answers.send(AppendResponse::Success).unwrap();
        pass(0);
    }

    fn received(&self) -> Vec<(usize, u64)> {
        self.received.lock().unwrap().clone()
    }

    fn results(&self) -> Vec<Option<u64>> {
        self.results.lock().unwrap().clone()
    }
}

fn pass(ms: u64) {
    let until = runtime::now() + Duration::from_millis(ms);
    while runtime::step() || runtime::advance(until) {}
}

#[test]
fn requests_after_the_first_overlap_as_far_as_the_follower_allows() {
    for (requests_max, sent) in [(1, 2), (2, 3), (APPENDS_MAX, 5)] {
        let mut script = Script::start(requests_max);
        for _ in 0..5 {
            script.offer(1, 0);
        }
        assert_eq!(script.received().len(), 1);

        script.answer();
        assert_eq!(script.received().len(), sent);
        script.answer();
        assert_eq!(script.results(), [Some(1), Some(2)], "an answer confirms only its request");
    }
}

#[test]
fn commit_index_waits_ten_milliseconds_for_entries_unless_it_is_a_heartbeat() {
    let mut script = Script::start(APPENDS_MAX);
    script.offer(0, 0);
    assert_eq!(script.received(), [(0, 0)], "a heartbeat is the first request of its stream");
    script.answer();

    script.offer(2, 0);
    script.offer(0, 1);
    pass(9);
    script.offer(1, 1);
    assert_eq!(script.received()[1..], [(2, 0), (1, 1)]);

    script.offer(0, 2);
    pass(9);
    script.offer(0, 3);
    assert_eq!(script.received().len(), 3);
    pass(1);
    assert_eq!(script.received()[3..], [(0, 3)]);
}

#[test]
fn no_entry_is_sent_while_lease_renewal_is_paused() {
    let mut script = Script::start(APPENDS_MAX);
    script.lease.pause_renewal(true);
    script.offer(1, 0);
    assert_eq!((script.received(), script.results()), (vec![], vec![None]));
}

#[test]
fn stream_fails_if_the_follower_stops_answering() {
    let mut script = Script::start(APPENDS_MAX);
    script.offer(1, 0);
    script.answer();
    pass(60_000);
    assert_eq!(script.results(), [Some(1)], "an idle stream has no timeout");

    script.offer(1, 0);
    pass(4_000);
    assert_eq!(script.results(), [Some(1), None]);
}
