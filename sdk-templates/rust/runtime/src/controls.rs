//! Requests about pauses, the own options of groups and lanes, and the list of lanes.
//!
//! Each change is a request of its own, so a broker that is too old refuses it and changes nothing.
//! The replies are messages of [`wire`], which may get more fields.

use std::time::Duration;

use qwerq_proto::wire::control::Change;
use qwerq_proto::{ErrorCode, op, wire};

use crate::client::Client;
use crate::error::Error;
use crate::feature::{self, Needed};
use crate::filters;
use crate::subscription::StartAt;
use crate::wire_time::millis;

/// Queues that one request for all of them asks for.
const QUEUES_AT_ONCE: u32 = 1_000;

/// The queue, group or lane that a pause or an option is for:
/// `Target::queue("orders").group("crm")`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    queue: String,
    group: String,
    lane: Option<String>,
}

impl Target {
    /// All groups and lanes of a queue.
    #[must_use]
    pub fn queue(name: impl Into<String>) -> Target {
        Target { queue: name.into(), group: String::new(), lane: None }
    }

    /// Only this group. An empty name stands for all groups.
    #[must_use]
    pub fn group(self, name: impl Into<String>) -> Target {
        Target { group: name.into(), ..self }
    }

    /// Only this lane. An empty name stands for the unnamed lane.
    #[must_use]
    pub fn lane(self, name: impl Into<String>) -> Target {
        Target { lane: Some(name.into()), ..self }
    }

    pub(crate) fn request(&self, change: Change) -> wire::Control {
        let Target { queue, group, lane } = self.clone();
        wire::Control { queue, group, lane, change: Some(change), ..wire::Control::default() }
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&qwerq_proto::controls::named(&self.queue, &self.group, self.lane.as_deref()))
    }
}

/// The newest feature that changes of own options need. An older broker would ignore that part.
pub(crate) fn needed_by(changes: &wire::OptionChanges) -> Option<Needed> {
    changes
        .set
        .as_ref()
        .and_then(feature::needed_by_burst)
        .or(filters::needed().filter(|_| changes.filter.is_some()))
}

impl Client {
    /// Stops deliveries for `duration`, or without one until [`Client::resume`]. Publishes and
    /// leases go on. It replaces an earlier pause of the same target.
    ///
    /// # Errors
    /// `queue-not-found`, `group-not-found`, `wrong-mode` for a lane of a stream, `unsupported` if
    /// the broker is too old; see [`Error`].
    pub async fn pause(
        &self,
        target: &Target,
        duration: Option<Duration>,
    ) -> Result<wire::Controlled, Error> {
        self.control(target, Change::Pause(wire::PauseFor { for_ms: duration.map(millis) })).await
    }

    /// Ends the pause of exactly this target, if it has one. The notes of the reply name other
    /// pauses that still hold.
    ///
    /// # Errors
    /// See [`Client::pause`].
    pub async fn resume(&self, target: &Target) -> Result<wire::Controlled, Error> {
        self.control(target, Change::Resume(true)).await
    }

    /// Changes the options that a group or a lane has instead of the queue's.
    ///
    /// # Errors
    /// `invalid-argument`, and those of [`Client::pause`].
    pub async fn update_own_options(
        &self,
        target: &Target,
        changes: wire::OptionChanges,
    ) -> Result<wire::Controlled, Error> {
        self.control(target, Change::Update(changes)).await
    }

    async fn control(&self, target: &Target, change: Change) -> Result<wire::Controlled, Error> {
        let needed = match &change {
            Change::Update(changes) => needed_by(changes),
            _ => None,
        };
        self.ask_needing(needed, op::Control, &target.request(change)).await
    }

    /// Creates a consumer group that has own options from its first delivery on.
    ///
    /// # Errors
    /// `group-exists`, `queue-not-found`, `invalid-argument`, `unsupported` if the broker is too
    /// old; see [`Error`].
    pub async fn create_group_with(
        &self,
        queue: &str,
        group: &str,
        start_at: StartAt,
        options: wire::QueueOptions,
    ) -> Result<(), Error> {
        let changes = wire::OptionChanges { set: Some(options), inherit: Vec::new(), filter: None };
        let (needed, change) = (needed_by(&changes), Change::Update(changes));
        let request = wire::Control {
            create_at: Some(start_at.into_wire()),
            ..Target::queue(queue).group(group).request(change)
        };
        self.ask_needing(needed, op::Control, &request).await.map(drop)
    }

    /// The pauses of a queue and its groups, and the groups' own options and filters. A broker that
    /// is too old has none. [`InForce`](qwerq_proto::controls::InForce) says what holds for a
    /// group.
    ///
    /// # Errors
    /// `queue-not-found`; see [`Error`].
    pub async fn controls(&self, queue: &str) -> Result<wire::Controls, Error> {
        match self.ask(op::ControlsGet, &wire::QueueName { name: queue.to_owned() }).await {
            Err(error) if error.code() == Some(ErrorCode::Unsupported) => {
                Ok(wire::Controls { queue: queue.to_owned(), ..wire::Controls::default() })
            }
            outcome => outcome,
        }
    }

    /// All queues by name, each with its [controls](Client::controls).
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn list_queues_with_controls(
        &self,
    ) -> Result<Vec<(wire::QueueInfo, wire::Controls)>, Error> {
        let all = self.list_in_parts(false).await?;
        Ok(qwerq_proto::controls::paired(all.queues, all.controls).collect())
    }

    /// All queues by name with their controls and labels, and the options that a new queue gets. A
    /// broker before 0.1.1 gives neither labels nor those options.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn list_queues_with_setup(&self) -> Result<wire::QueueListResponse, Error> {
        self.list_in_parts(true).await
    }

    /// A frame does not hold any number of queues, and the broker does nothing else while it makes
    /// one.
    async fn list_in_parts(&self, with_setup: bool) -> Result<wire::QueueListResponse, Error> {
        let mut list =
            wire::QueueList { limit: QUEUES_AT_ONCE, with_setup, ..wire::QueueList::default() };
        let mut all = wire::QueueListResponse::default();
        loop {
            let listed = self.ask(op::QueueList, &list).await?;
            all.queues.extend(listed.queues);
            all.controls.extend(listed.controls);
            all.labels.extend(listed.labels);
            if listed.next.is_empty() {
                return Ok(wire::QueueListResponse { defaults: listed.defaults, ..all });
            }
            list.after = listed.next;
        }
    }

    /// The `limit` largest lanes of a queue, at most 1,000, and those with an exception or a pause.
    /// It counts for `group`, or for all groups.
    ///
    /// # Errors
    /// See [`Client::pause`].
    pub async fn list_lanes(
        &self,
        queue: &str,
        group: Option<&str>,
        limit: u32,
    ) -> Result<wire::Lanes, Error> {
        let request = wire::LaneList {
            queue: queue.to_owned(),
            group: group.unwrap_or_default().to_owned(),
            limit,
        };
        self.ask(op::LaneList, &request).await
    }
}
