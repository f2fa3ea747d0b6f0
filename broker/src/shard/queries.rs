//! Queries, with which metrics, STATUS and front ends read from the shard. A query belongs to no
//! session, changes no durable state, and is answered at once, even by a follower. The caller
//! checks permissions.

use std::any::Any;
use std::sync::Arc;

use qwerq_core::LeaseId;
use qwerq_proto::wire;
use tokio::sync::oneshot;

use super::{Command, Fault, Shard};
use crate::metrics::QueueStats;
use crate::policies::QueueView;
use crate::problems::{CommonCause, Problem};
use crate::session::local::QueueNames;

/// A function that the shard runs, and the channel for its result.
pub struct Query(Box<dyn Answer>);

trait Answer: Any + Send {
    fn answer(self: Box<Self>, shard: &mut Shard) -> Result<(), Fault>;
}

type Read<T> = Box<dyn FnOnce(&mut Shard) -> Result<T, Fault> + Send>;

struct Typed<T>(Read<T>, oneshot::Sender<T>);

impl<T: Send + 'static> Answer for Typed<T> {
    fn answer(self: Box<Self>, shard: &mut Shard) -> Result<(), Fault> {
        let Typed(read, reply) = *self;
        if !reply.is_closed() {
            drop(reply.send(read(shard)?));
        }
        Ok(())
    }
}

impl Query {
    /// The command that runs `read` on the shard's thread, and the receiver of its result.
    pub(crate) fn of<T: Send + 'static>(
        read: impl FnOnce(&mut Shard) -> Result<T, Fault> + Send + 'static,
    ) -> (Command, oneshot::Receiver<T>) {
        let (reply, result) = oneshot::channel();
        (Command::Query(Query(Box::new(Typed(Box::new(read), reply)))), result)
    }

    pub(super) fn answer(self, shard: &mut Shard) -> Result<(), Fault> {
        self.0.answer(shard)
    }

    /// Answers without a shard, if the query's result has this type.
    pub(crate) fn answer_with<T: 'static>(self, result: T) {
        if let Ok(typed) = (self.0 as Box<dyn Any>).downcast::<Typed<T>>() {
            drop(typed.1.send(result));
        }
    }
}

/// The methods that a query may call, besides [`Shard::stats`], [`Shard::baseline`] and
/// [`Shard::backlog_trends`].
impl Shard {
    /// Returns the metrics of one queue.
    pub(crate) fn stats_of(&self, queue: &str) -> Option<QueueStats> {
        self.state.queue_named(queue).map(|queue| self.view().queue_stats(queue, false))
    }

    /// Returns the options and labels of one queue.
    pub(crate) fn view_of(&self, queue: &str) -> Option<Arc<QueueView>> {
        let leads = !self.is_follower();
        self.view().view_of(queue, leads)
    }

    /// Returns one page of queue names.
    pub(crate) fn queue_names(&self, wanted: &QueueNames) -> Vec<Arc<str>> {
        self.view().names(wanted)
    }

    /// Returns the cause and remedy of each problem. Each problem is paired with the name of its
    /// queue.
    pub(crate) fn causes(
        &mut self,
        problems: &[(Arc<str>, Problem)],
    ) -> Result<Vec<Option<wire::Trouble>>, Fault> {
        self.reader().causes(problems)
    }

    /// The causes by which problems are merged, for the first one or more of `problems`.
    pub(crate) fn common_causes(
        &mut self,
        problems: &[(Arc<str>, Option<String>, Problem)],
    ) -> Result<Vec<Option<CommonCause>>, Fault> {
        self.reader().common_causes(problems)
    }

    /// Lists all consumers, or those of one queue.
    pub(crate) fn consumers(&self, queue: Option<&str>) -> Vec<super::ConsumerInfo> {
        self.view().consumers(queue)
    }

    /// Returns the name of a lease's queue, or `None` if the lease is stale.
    pub(crate) fn leased_from(&self, lease: &[u8]) -> Option<Arc<str>> {
        let queue = self.leader.dispatch.queue_of(LeaseId::from_bytes(lease)?)?;
        self.state.queue(queue).map(|queue| Arc::clone(&queue.name))
    }
}
