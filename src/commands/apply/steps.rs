//! The requests that change one queue, and their order. Each leaves a state from which the next run
//! can resume.
//!
//! The `plan` module chooses the steps.

use std::collections::BTreeSet;
use std::time::Duration;

use qwerq::{Client, StartAt, Target};
use qwerq_proto::{ErrorCode, wire};

use crate::broker::setup::{HOLDING_GROUP, pipelined};

/// The maximum pause of a group while it has no filter. If the run is interrupted, the pause
/// expires.
const PAUSE: Duration = Duration::from_secs(60);

/// Returns the options in which a queue that `apply` creates differs from the broker's defaults.
pub(super) fn own_defaults() -> wire::QueueOptions {
    wire::QueueOptions { groups: Some("declared".to_owned()), ..wire::QueueOptions::default() }
}

/// The order of steps. Steps in the same phase do not depend on each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Claims the existing queue and groups, so that a concurrent run of another owner fails before
    /// it changes them.
    Owners,
    /// Removes the dead letter queue while the message type changes, before the later steps of all
    /// queues.
    Unlink,
    /// Creates or updates the queue, with the options that need no contract.
    Queue,
    /// Claims a new queue.
    NewOwner,
    /// Pauses the groups that will briefly have no filter.
    Hold,
    /// Changes or removes the filters and schedules that the new contract would break.
    Clear,
    Contract,
    /// Sets `lane_by`, `find_by` and the labels, and creates the holding group.
    Lanes,
    /// Creates groups. This precedes new filters, so that the groups still receive messages that a
    /// filter would drop.
    NewGroups,
    /// Updates existing groups, claims new ones, and sets schedules.
    Members,
    /// Ends the temporary pauses and the holding group, enforces value rules, and starts refusing
    /// undeclared groups.
    Finish,
    /// Sets the dead letter queue, after the other steps of all queues.
    DeadLetters,
}

#[derive(Debug, Clone)]
pub(super) enum Step {
    CreateQueue(Box<wire::QueueOptions>),
    UpdateQueue(Box<wire::QueueOptions>),
    /// The labels to set, and the names of those to remove.
    UpdateLabels(Vec<wire::Header>, Vec<String>),
    /// Changes the owner of the named group, or else of the queue.
    ChangeOwner(Option<String>, wire::OwnerChange),
    Register(wire::SchemaRegister),
    /// Creates the holding group, which retains all messages.
    Hold,
    /// Deletes the holding group.
    Release,
    CreateGroup(String, StartAt, Box<wire::OptionChanges>),
    UpdateGroup(String, Box<wire::OptionChanges>),
    /// Creates and changes groups in one step.
    UpdateGroups(Vec<wire::GroupUpdate>),
    PauseGroup(String),
    /// Pauses a group until somebody resumes it.
    StopGroup(String),
    ResumeGroup(String),
    CreateSchedule(Box<wire::ScheduleSet>),
    UpdateSchedule(Box<wire::ScheduleSet>),
    DeleteSchedule(String),
    PauseSchedule(String),
}

/// Executes a queue's steps. Stops after the first phase with an error.
pub(super) async fn take(
    client: &Client,
    queue: &str,
    steps: &[(Phase, Step)],
) -> Result<(), qwerq::Error> {
    for phase in steps.chunk_by(|a, b| a.0 == b.0) {
        pipelined(phase.iter().map(|(_, step)| step.take(client, queue)))
            .await
            .into_iter()
            .collect::<Result<(), _>>()?;
    }
    Ok(())
}

/// Whether another client has created, deleted or claimed something since the plan was made.
/// Planning again resolves this.
pub(super) fn is_conflict(error: &qwerq::Error) -> bool {
    use ErrorCode::{
        GroupExists, GroupNotFound, QueueExists, QueueNotFound, ScheduleExists, ScheduleNotFound,
    };
    matches!(
        error.code(),
        Some(
            QueueExists
                | QueueNotFound
                | GroupExists
                | GroupNotFound
                | ScheduleExists
                | ScheduleNotFound
        )
    )
}

/// Checks that the token has permission for every step. A contract's dry run has already checked
/// the `contract` permission.
pub(super) async fn check_permissions(
    client: &Client,
    queue: &str,
    steps: &[(Phase, Step)],
) -> Result<(), qwerq::Error> {
    let needed: BTreeSet<_> = steps.iter().flat_map(|(_, step)| step.permissions()).collect();
    let manages_queue = needed.contains(&Permission::ManageQueue);
    let manages_group = needed.iter().any(|it| matches!(it, Permission::ManageGroup(_)));
    let registers = steps.iter().any(|(_, step)| matches!(step, Step::Register(_)));

    for permission in needed {
        match permission {
            Permission::ManageGroup(_) if manages_queue => {}
            Permission::ManageGroup(group) => client.check_may_manage_group(queue, group).await?,
            Permission::CreateQueue if manages_queue || manages_group || registers => {}
            Permission::CreateQueue | Permission::ManageQueue => {
                client.check_may_manage(queue).await?
            }
            Permission::Publish => client.check_may_publish(queue).await?,
        }
    }
    Ok(())
}

/// A permission that a step requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Permission<'a> {
    ManageQueue,
    ManageGroup(&'a str),
    /// Creating the queue without options from the file. The manager of any of its groups may do
    /// that, and so may a token that registers its contract.
    CreateQueue,
    Publish,
}

impl Step {
    fn permissions(&self) -> Vec<Permission<'_>> {
        match self {
            Step::Register(_) => Vec::new(),
            Step::CreateQueue(options) if **options == own_defaults() => {
                vec![Permission::CreateQueue]
            }
            Step::CreateQueue(_)
            | Step::UpdateQueue(_)
            | Step::UpdateLabels(..)
            | Step::ChangeOwner(None, _)
            | Step::Hold
            | Step::Release => vec![Permission::ManageQueue],
            Step::ChangeOwner(Some(group), _)
            | Step::CreateGroup(group, ..)
            | Step::UpdateGroup(group, _)
            | Step::PauseGroup(group)
            | Step::StopGroup(group)
            | Step::ResumeGroup(group) => vec![Permission::ManageGroup(group)],
            Step::UpdateGroups(updates) => {
                updates.iter().map(|update| Permission::ManageGroup(&update.group)).collect()
            }
            Step::CreateSchedule(_)
            | Step::UpdateSchedule(_)
            | Step::DeleteSchedule(_)
            | Step::PauseSchedule(_) => vec![Permission::ManageQueue, Permission::Publish],
        }
    }

    /// Converts the step to an entry of a batched group update, if it creates or changes a group.
    pub(super) fn as_group_update(&self) -> Option<wire::GroupUpdate> {
        let (group, changes, create_at) = match self {
            Step::CreateGroup(group, from, changes) => (group, changes, Some((*from).into())),
            Step::UpdateGroup(group, changes) => (group, changes, None),
            _ => return None,
        };
        Some(wire::GroupUpdate {
            group: group.clone(),
            update: Some((**changes).clone()),
            create_at,
        })
    }

    async fn take(&self, client: &Client, queue: &str) -> Result<(), qwerq::Error> {
        let group = |name: &str| Target::queue(queue).group(name);
        match self {
            Step::CreateQueue(options) => {
                client.begin_queue(queue, (**options).clone()).await.map(drop)
            }
            Step::UpdateQueue(options) if options.mode.is_some() => {
                client.update_queue_and_mode(queue, (**options).clone()).await.map(drop)
            }
            Step::ChangeOwner(name, change) => {
                let target = group(name.as_deref().unwrap_or_default());
                client.change_owner(&target, &change.from, &change.to).await
            }
            Step::UpdateQueue(options) => {
                client.update_queue(queue, (**options).clone()).await.map(drop)
            }
            Step::UpdateLabels(set, removed) => {
                client.update_labels(queue, set.clone(), removed.clone()).await.map(drop)
            }
            Step::Register(schema) => client.register_contract(schema).await.map(drop),
            Step::Hold => client.create_group(queue, HOLDING_GROUP, StartAt::Beginning).await,
            Step::Release => client.delete_group(queue, HOLDING_GROUP).await,
            Step::CreateGroup(name, from, changes) => {
                match (&changes.filter, changes.set.clone()) {
                    (None, None) => client.create_group(queue, name, *from).await,
                    (None, Some(options)) => {
                        client.create_group_with(queue, name, *from, options).await
                    }
                    (Some(filter), options) => client
                        .create_group_where(queue, name, filter, *from, options.unwrap_or_default())
                        .await
                        .map(drop),
                }
            }
            Step::UpdateGroup(name, changes) => {
                client.update_own_options(&group(name), (**changes).clone()).await.map(drop)
            }
            Step::UpdateGroups(groups) => {
                client.update_groups(queue, groups.clone()).await.map(drop)
            }
            Step::PauseGroup(name) => client.pause(&group(name), Some(PAUSE)).await.map(drop),
            Step::StopGroup(name) => client.pause(&group(name), None).await.map(drop),
            Step::ResumeGroup(name) => client.resume(&group(name)).await.map(drop),
            Step::CreateSchedule(set) => client.create_schedule(set).await.map(drop),
            Step::UpdateSchedule(set) => client.update_schedule(set).await.map(drop),
            Step::DeleteSchedule(name) => client.delete_schedule(queue, name).await,
            Step::PauseSchedule(name) => client.pause_schedule(queue, name).await.map(drop),
        }
    }
}
