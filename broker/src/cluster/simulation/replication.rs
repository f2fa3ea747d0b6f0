//! Simulated replication connections. Like TCP, each direction keeps its order, and breaks at the
//! first message that is lost. The requests of a broken connection may still arrive after those of
//! the next one.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::network::{Appended, End, FromLeader, Net, SimRoute, answer_append};
use super::runtime::{WORLD, dice, now, sleep, spawn_on, up_to};
use crate::cluster::network::append;
use crate::cluster::raft::moment::Moment;
use crate::cluster::raft::stream::{Answers, Connection, Requests};
use crate::cluster::raft::types::{AppendRequest, AppendResponse};
use crate::limits::APPENDS_MAX;

/// The sending end of one direction.
struct Pipe<T> {
    net: Net,
    from: u64,
    to: u64,
    /// Each message with the true time of its arrival, or `None` for one that is lost.
    in_transit: UnboundedSender<Option<(Duration, T)>>,
}

impl<T: Send + 'static> Pipe<T> {
    /// Returns both ends of a direction.
    fn open(net: &Net, from: u64, to: u64) -> (Pipe<T>, UnboundedReceiver<T>) {
        let (in_transit, mut messages) = unbounded_channel::<Option<(Duration, T)>>();
        let (arrived, receiver) = unbounded_channel();
        let links = net.clone();
        spawn_on(WORLD, async move {
            while let Some(Some((arrives, message))) = messages.recv().await {
                sleep(arrives.saturating_sub(now())).await;
                if links.is_cut(from, to) || arrived.send(message).is_err() {
                    break;
                }
            }
            // The receiver learns of the end only later.
            sleep(up_to(20, 200)).await;
        });
        (Pipe { net: net.clone(), from, to, in_transit }, receiver)
    }

    /// Sends a message. The sender does not learn whether it arrives.
    fn send(&self, message: T) {
        let delay = self.net.travels(self.from, self.to);
        drop(self.in_transit.send(delay.map(|delay| (now() + delay, message))));
    }

    /// Breaks this direction.
    fn lose(&self) {
        drop(self.in_transit.send(None));
    }
}

/// The leader's sending half of a connection.
pub(super) struct LeaderRequests {
    route: SimRoute,
    pipe: Pipe<FromLeader<Bytes>>,
}

/// The leader's receiving half of a connection.
pub(super) struct FollowerAnswers {
    route: SimRoute,
    arrived: UnboundedReceiver<Appended>,
}

/// Opens a connection with a random limit on unanswered requests. In a rolling upgrade, followers
/// differ in that limit.
pub(super) async fn connect(
    route: &SimRoute,
) -> io::Result<Connection<LeaderRequests, FollowerAnswers>> {
    let SimRoute { net, node: leader, target: follower, .. } = route;
    net.ask(*leader, *follower, (), |_, ()| Box::pin(async { Some(()) })).await?;
    let end = net.end(*follower).ok_or(io::ErrorKind::ConnectionRefused)?;

    let (pipe, requests) = Pipe::open(net, *leader, *follower);
    let (answers, arrived) = Pipe::open(net, *follower, *leader);
    spawn_on(*follower, answer_all(end, requests, answers));
    Ok(Connection::new(
        LeaderRequests { route: route.clone(), pipe },
        FollowerAnswers { route: route.clone(), arrived },
        dice(|rng| rng.pick(&[1, 3, APPENDS_MAX, APPENDS_MAX])),
    ))
}

/// Answers the requests of a connection in order, as `network/server.rs` does.
async fn answer_all(
    end: End,
    mut requests: UnboundedReceiver<FromLeader<Bytes>>,
    answers: Pipe<Appended>,
) {
    let mut appends = FuturesOrdered::new();
    loop {
        tokio::select! {
            biased;
            Some(appended) = appends.next() => {
                let Some(appended) = appended else { return };
                answers.send(appended);
            }
            request = requests.recv() => {
                // A node that is about to restart answers nothing.
                let is_running = !end.flags.replaced.load(Ordering::Acquire);
                let Some(request) = request.filter(|_| is_running) else { return };
                if !appends.is_empty() {
                    answers.net.ledger.count(|covered| &mut covered.streamed_appends);
                }
                appends.push_back(answer_append(end.clone(), request));
            }
        }
    }
}

impl Requests for LeaderRequests {
    async fn send(&mut self, request: &AppendRequest) -> io::Result<()> {
        if self.route.net.faults().mute.contains(&self.route.node) {
            self.pipe.lose();
        } else {
            self.pipe.send(self.route.sends(Bytes::from(append::encode(request).concat())));
        }
        Ok(())
    }
}

impl Answers for FollowerAnswers {
    async fn receive(&mut self, sent: Moment) -> io::Result<AppendResponse> {
        let answer = self.arrived.recv().await.ok_or(io::ErrorKind::ConnectionReset)?;
        self.route.note(&answer, sent);
        Ok(answer.response)
    }
}
