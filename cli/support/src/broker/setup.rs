//! Reads the configuration of a broker's queues: options, active contract, groups and schedules.
//! `apply` compares it with qwerq.toml, and `export` writes it out.
//!
//! This module changes nothing on the broker, and does not access files.

use std::collections::BTreeMap;
use std::future::Future;

use futures_util::{StreamExt, stream};
use qwerq::Client;
use qwerq_core::options::Labels;
use qwerq_proto::mask::{self, MASK};
use qwerq_proto::{ErrorCode, wire};

use crate::failure::Failure;

/// Maximum number of requests in flight.
const IN_FLIGHT_MAX: usize = 64;

/// The broker configuration that is visible to the token.
#[derive(Debug, Default)]
pub struct Found {
    /// The selected queues, by name.
    pub queues: BTreeMap<String, Setup>,
    /// The other queues, by name. Their schedules have no message.
    pub others: BTreeMap<String, Setup>,
    /// Total number of schedules across all queues.
    pub schedules: usize,
    /// Default options for new queues.
    pub defaults: wire::QueueOptions,
}

impl Found {
    /// Looks up a queue, whether it was selected or not.
    #[must_use]
    pub fn any(&self, queue: &str) -> Option<&Setup> {
        self.queues.get(queue).or_else(|| self.others.get(queue))
    }

    /// Returns all queues.
    pub fn all(&self) -> impl Iterator<Item = &Setup> {
        self.queues.values().chain(self.others.values())
    }
}

/// The configuration of one queue.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    pub info: wire::QueueInfo,
    /// The options in force.
    pub options: wire::QueueOptions,
    pub labels: Labels,
    /// What earlier runs of `apply` have recorded.
    pub declarations: Vec<wire::Declaration>,
    pub groups: BTreeMap<String, Group>,
    pub schedules: BTreeMap<String, Schedule>,
}

#[derive(Debug, Clone, Default)]
pub struct Group {
    /// Options set on the group itself.
    pub options: wire::QueueOptions,
    /// The group's filter expression; empty if it has none.
    pub filter: String,
    /// The number of messages that its filters have rejected.
    pub filtered: u64,
    /// Whether the group itself is paused.
    pub is_paused: bool,
    /// Empty if it has no owner.
    pub owner: String,
}

#[derive(Debug, Clone)]
pub struct Schedule {
    /// The request that would create this schedule.
    pub set: wire::ScheduleSet,
    pub is_paused: bool,
    /// Whether an application manages it through a typed queue.
    pub is_from_code: bool,
}

/// Runs requests without waiting for each reply. The results are in the order of the requests.
pub async fn pipelined<T>(requests: impl IntoIterator<Item = impl Future<Output = T>>) -> Vec<T> {
    stream::iter(requests).buffered(IN_FLIGHT_MAX).collect().await
}

/// Reads the broker's configuration for the queues whose names satisfy `wants`.
pub async fn read(client: &Client, wants: impl Fn(&str) -> bool) -> Result<Found, Failure> {
    let wire::QueueListResponse { queues, controls, labels, defaults, declarations, .. } =
        client.list_queues_with_setup().await?;
    let mut all: BTreeMap<_, _> = qwerq_proto::controls::paired(queues, controls)
        .map(|(info, controls)| (info.name.clone(), setup(info, controls)))
        .collect();
    for wire::QueueLabels { queue, labels } in labels {
        if let Some(queue) = all.get_mut(&queue) {
            queue.labels = labels.into_iter().map(|label| (label.name, label.value)).collect();
        }
    }
    for wire::QueueDeclarations { queue, declarations } in declarations {
        if let Some(queue) = all.get_mut(&queue) {
            queue.declarations = declarations;
        }
    }
    let (mut queues, mut others): (BTreeMap<_, _>, BTreeMap<_, _>) =
        all.into_iter().partition(|(name, _)| wants(name));

    let schedules = client.list_schedules(None).await?;
    for listed in &schedules {
        if let Some(queue) = others.get_mut(&listed.queue) {
            queue.schedules.insert(listed.name.clone(), schedule(listed.clone()));
        }
    }
    let wanted = schedules.iter().filter(|schedule| queues.contains_key(&schedule.queue));
    for info in
        pipelined(wanted.map(|schedule| client.schedule_info(&schedule.queue, &schedule.name)))
            .await
    {
        let info = match info {
            // The schedule was deleted after the listing.
            Err(error)
                if matches!(
                    error.code(),
                    Some(ErrorCode::ScheduleNotFound | ErrorCode::QueueNotFound)
                ) =>
            {
                continue;
            }
            info => info?,
        };
        if let Some(queue) = queues.get_mut(&info.queue) {
            queue.schedules.insert(info.name.clone(), schedule(info));
        }
    }

    Ok(Found { queues, others, schedules: schedules.len(), defaults: defaults.unwrap_or_default() })
}

fn setup(info: wire::QueueInfo, controls: wire::Controls) -> Setup {
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for listed in &info.groups {
        groups.entry(listed.name.clone()).or_default().owner.clone_from(&listed.owner);
    }
    for own in controls.groups {
        let group = groups.entry(own.name).or_default();
        group.options = own.options.unwrap_or_default();
        group.filter = own.filter;
        group.filtered = own.filtered;
        group.is_paused = own.pause.is_some();
    }
    Setup { options: info.options.clone().unwrap_or_default(), info, groups, ..Setup::default() }
}

impl Schedule {
    /// Whether the broker has masked a part of the schedule's message.
    pub fn is_masked(&self) -> bool {
        let set = &self.set;
        mask::is_masked(set.payload())
            || [set.ordering_key(), set.lane()].contains(&MASK)
            || set.headers.iter().any(|header| header.name == MASK)
    }
}

fn schedule(info: wire::ScheduleInfo) -> Schedule {
    let mut message = info.message.unwrap_or_default();
    message.headers.sort_by(|a, b| a.name.cmp(&b.name));
    let set = wire::ScheduleSet {
        queue: info.queue,
        name: info.name,
        cron: Some(info.cron).filter(|cron| !cron.is_empty()),
        every_ms: Some(info.every_ms).filter(|ms| *ms > 0),
        tz: Some(info.tz),
        missed: Some(info.missed),
        jitter_ms: Some(info.jitter_ms),
        payload: Some(message.payload),
        headers: message.headers,
        replaces_headers: true,
        ordering_key: Some(message.ordering_key),
        lane: Some(message.lane),
        priority: Some(message.priority.unwrap_or(qwerq_proto::PRIORITY_DEFAULT.into())),
        ttl_ms: message.ttl_ms,
        from_code: false,
        ..wire::ScheduleSet::default()
    };
    Schedule { set, is_paused: info.paused, is_from_code: info.from_code }
}
