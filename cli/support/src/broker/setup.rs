//! Reads the configuration of a broker's queues: options, active contract, groups and schedules.
//! `apply` compares it with qwerq.toml, and `export` writes it out.
//!
//! This module changes nothing on the broker, and does not access files.

use std::collections::BTreeMap;
use std::future::Future;

use futures_util::{StreamExt, stream};
use qwerq::Client;
use qwerq_core::options::Labels;
use qwerq_proto::{ErrorCode, router, wire};

use crate::failure::Failure;

/// The group that keeps the messages of a queue while `apply` creates its first groups.
pub const HOLDING_GROUP: &str = "qwer-q.apply";

/// Maximum number of requests in flight.
const IN_FLIGHT_MAX: usize = 64;

/// The broker configuration that is visible to the token.
#[derive(Debug, Default)]
pub struct Found {
    /// The selected queues, by name.
    pub queues: BTreeMap<String, Setup>,
    /// The names of the other queues.
    pub others: Vec<String>,
    /// The backlog of each other queue that is a job type and is not empty.
    pub other_jobs: BTreeMap<String, u64>,
    /// The other queues that are calls or job types.
    pub other_rpcs: Vec<wire::QueueInfo>,
    /// Total number of schedules across all queues.
    pub schedules: usize,
    /// Default options for new queues.
    pub defaults: wire::QueueOptions,
}

/// The configuration of one queue.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    pub info: wire::QueueInfo,
    /// The options in force.
    pub options: wire::QueueOptions,
    pub labels: Labels,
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
    let wire::QueueListResponse { queues, controls, labels, defaults, .. } =
        client.list_queues_with_setup().await?;
    let (listed, others): (Vec<_>, Vec<_>) =
        qwerq_proto::controls::paired(queues, controls).partition(|(info, _)| wants(&info.name));
    let mut queues: BTreeMap<_, _> = listed
        .into_iter()
        .map(|(info, controls)| (info.name.clone(), setup(info, controls)))
        .collect();
    for wire::QueueLabels { queue, labels } in labels {
        if let Some(queue) = queues.get_mut(&queue) {
            queue.labels = labels.into_iter().map(|label| (label.name, label.value)).collect();
        }
    }

    let schedules = client.list_schedules(None).await?;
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

    let other_jobs = others
        .iter()
        .filter(|(info, _)| info.depth > 0 && router::name_of(info).is_some())
        .map(|(info, _)| (info.name.clone(), info.depth))
        .collect();
    Ok(Found {
        queues,
        other_jobs,
        other_rpcs: others.iter().map(|(info, _)| info).filter(|it| is_rpc(it)).cloned().collect(),
        others: others.into_iter().map(|(info, _)| info.name).collect(),
        schedules: schedules.len(),
        defaults: defaults.unwrap_or_default(),
    })
}

/// Returns whether a queue is a call or a job type.
pub fn is_rpc(info: &wire::QueueInfo) -> bool {
    info.contract.as_ref().is_some_and(|it| !it.reply_type.is_empty() || !it.router.is_empty())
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
