//! Pauses, option overrides for groups and lanes, and lane listing.
//!
//! The replies are messages of [`wire`], which may gain fields in later versions.

use std::time::Duration;

use qwerq_proto::wire::control::Change;
use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::codec::wire_time::millis;
use crate::consume_options::StartAt;
use crate::error::Error;

/// The page size for listing queues.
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
    /// Targets all groups and lanes of a queue.
    #[must_use]
    pub fn queue(name: impl Into<String>) -> Target {
        Target { queue: name.into(), group: String::new(), lane: None }
    }

    /// Narrows the target to one group. An empty name selects all groups.
    #[must_use]
    pub fn group(self, name: impl Into<String>) -> Target {
        Target { group: name.into(), ..self }
    }

    /// Narrows the target to one lane. An empty name selects the unnamed lane.
    #[must_use]
    pub fn lane(self, name: impl Into<String>) -> Target {
        Target { lane: Some(name.into()), ..self }
    }

    fn request(&self, change: Change) -> wire::Control {
        let Target { queue, group, lane } = self.clone();
        wire::Control { queue, group, lane, change: Some(change), ..wire::Control::default() }
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&qwerq_proto::controls::named(&self.queue, &self.group, self.lane.as_deref()))
    }
}

impl Client {
    /// Pauses deliveries for `duration`, or until [`Client::resume`] if it is `None`. Publishes and
    /// existing leases are unaffected. It replaces an earlier pause of the same target.
    ///
    /// # Errors
    /// Fails with `queue-not-found`, `group-not-found` or `wrong-mode` for a lane of a stream; see
    /// [`Error`].
    pub async fn pause(
        &self,
        target: &Target,
        duration: Option<Duration>,
    ) -> Result<wire::Controlled, Error> {
        self.control(target, Change::Pause(wire::PauseFor { for_ms: duration.map(millis) })).await
    }

    /// Resumes deliveries to exactly this target. The reply's notes list other pauses that still
    /// apply.
    ///
    /// # Errors
    /// See [`Client::pause`].
    pub async fn resume(&self, target: &Target) -> Result<wire::Controlled, Error> {
        self.control(target, Change::Resume(true)).await
    }

    /// Updates a group's or lane's overrides of the queue's options.
    ///
    /// # Errors
    /// Fails with `invalid-argument`, [`harmful-change`](Client::accepting_harm), or any error of
    /// [`Client::pause`].
    pub async fn update_own_options(
        &self,
        target: &Target,
        changes: wire::OptionChanges,
    ) -> Result<wire::Controlled, Error> {
        self.update_target(target, changes, None).await
    }

    /// Replaces the owner `from` of a queue or group with `to`. An empty name stands for no owner.
    ///
    /// # Errors
    /// Fails with `queue-exists` or `group-exists` if a third owner has it; see [`Error`].
    pub async fn change_owner(&self, target: &Target, from: &str, to: &str) -> Result<(), Error> {
        let change = wire::OwnerChange { from: from.to_owned(), to: to.to_owned() };
        self.control(target, Change::Owner(change)).await.map(drop)
    }

    /// Stores a record of `qwer-q apply`.
    ///
    /// # Errors
    /// See [`Error`].
    #[doc(hidden)]
    pub async fn declare(&self, queue: &str, declaration: wire::Declaration) -> Result<(), Error> {
        self.control(&Target::queue(queue), Change::Declare(declaration)).await.map(drop)
    }

    async fn control(&self, target: &Target, change: Change) -> Result<wire::Controlled, Error> {
        self.ask(op::Control, &target.request(change)).await
    }

    /// Updates a group or lane. With `create_at`, the group is new.
    pub(crate) async fn update_target(
        &self,
        target: &Target,
        changes: wire::OptionChanges,
        create_at: Option<StartAt>,
    ) -> Result<wire::Controlled, Error> {
        let request = wire::Control {
            create_at: create_at.map(StartAt::into_wire),
            refuses_harm: self.refuses_harm,
            ..target.request(Change::Update(changes))
        };
        self.ask(op::Control, &request).await
    }

    /// Creates a consumer group with option overrides that apply from its first delivery.
    ///
    /// # Errors
    /// Fails with `group-exists`, `queue-not-found` or `invalid-argument`; see [`Error`].
    pub async fn create_group_with(
        &self,
        queue: &str,
        group: &str,
        start_at: StartAt,
        options: wire::QueueOptions,
    ) -> Result<(), Error> {
        let changes = wire::OptionChanges { set: Some(options), inherit: Vec::new(), filter: None };
        let target = Target::queue(queue).group(group);
        self.update_target(&target, changes, Some(start_at)).await.map(drop)
    }

    /// Returns the pauses of a queue and its groups, and each group's option overrides and filter.
    /// Use [`InForce`](qwerq_proto::controls::InForce) to compute a group's effective settings.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn controls(&self, queue: &str) -> Result<wire::Controls, Error> {
        self.ask(op::ControlsGet, &wire::QueueName { name: queue.to_owned() }).await
    }

    /// Lists all queues with their [controls](Client::controls), sorted by name.
    ///
    /// # Errors
    /// Fails if the broker refuses the request or the connection is lost; see [`Error`].
    pub async fn list_queues_with_controls(
        &self,
    ) -> Result<Vec<(wire::QueueInfo, wire::Controls)>, Error> {
        let all = self.list_in_parts(false).await?;
        Ok(qwerq_proto::controls::paired(all.queues, all.controls).collect())
    }

    /// Lists all queues with their controls and labels, sorted by name, and the default options for
    /// new queues.
    ///
    /// # Errors
    /// Fails if the broker refuses the request or the connection is lost; see [`Error`].
    pub async fn list_queues_with_setup(&self) -> Result<wire::QueueListResponse, Error> {
        self.list_in_parts(true).await
    }

    /// Lists queues page by page, because one large reply could exceed the frame limit and stall
    /// the broker.
    async fn list_in_parts(&self, with_setup: bool) -> Result<wire::QueueListResponse, Error> {
        let mut list =
            wire::QueueList { limit: QUEUES_AT_ONCE, with_setup, ..wire::QueueList::default() };
        let mut all = wire::QueueListResponse::default();
        loop {
            let listed = self.ask(op::QueueList, &list).await?;
            all.queues.extend(listed.queues);
            all.controls.extend(listed.controls);
            all.labels.extend(listed.labels);
            all.declarations.extend(listed.declarations);
            if listed.next.is_empty() {
                return Ok(wire::QueueListResponse { defaults: listed.defaults, ..all });
            }
            list.after = listed.next;
        }
    }

    /// Lists the `limit` largest lanes of a queue (at most 1,000), plus lanes with an override or a
    /// pause. Counts cover `group`, or all groups if it is `None`.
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
