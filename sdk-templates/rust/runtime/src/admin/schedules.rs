//! Schedule management, using the message types of [`proto::wire`](crate::proto::wire).
//!
//! Changes require the `manage` and `publish` permissions on the queue.

use qwerq_proto::op;
use qwerq_proto::wire::{ScheduleInfo, ScheduleList, ScheduleName, ScheduleSet};

use crate::client::Client;
use crate::error::Error;

impl Client {
    /// Creates a schedule, which publishes a message at set times. Creating the same one again
    /// changes nothing.
    ///
    /// # Errors
    /// Fails with `schedule-exists`, `invalid-argument` or `schema-violation`; see [`Error`].
    pub async fn create_schedule(&self, schedule: &ScheduleSet) -> Result<ScheduleInfo, Error> {
        self.ask(op::ScheduleCreate, schedule).await
    }

    /// Updates the schedule fields that are set. The schedule restarts if its timing changes or the
    /// broker's clock was set back.
    ///
    /// # Errors
    /// Fails with `schedule-not-found`, `invalid-argument` or `schema-violation`; see [`Error`].
    pub async fn update_schedule(&self, schedule: &ScheduleSet) -> Result<ScheduleInfo, Error> {
        self.ask(op::ScheduleUpdate, schedule).await
    }

    /// Returns a schedule with its message, upcoming run times and last run.
    ///
    /// # Errors
    /// Fails with `schedule-not-found`; see [`Error`].
    pub async fn schedule_info(&self, queue: &str, name: &str) -> Result<ScheduleInfo, Error> {
        self.ask(op::ScheduleInfo, &named(queue, name)).await
    }

    /// Returns the schedules of a queue, or of all queues visible to the token, without their
    /// messages.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn list_schedules(&self, queue: Option<&str>) -> Result<Vec<ScheduleInfo>, Error> {
        let mut list =
            ScheduleList { queue: queue.unwrap_or_default().to_owned(), after: String::new() };
        let mut all = Vec::new();
        loop {
            let page = self.ask(op::ScheduleList, &list).await?;
            all.extend(page.schedules);
            if page.next.is_empty() {
                return Ok(all);
            }
            list.after = page.next;
        }
    }

    /// Pauses a schedule. Its runs are skipped until it is resumed.
    ///
    /// # Errors
    /// Fails with `schedule-not-found`; see [`Error`].
    pub async fn pause_schedule(&self, queue: &str, name: &str) -> Result<ScheduleInfo, Error> {
        self.ask(op::SchedulePause, &named(queue, name)).await
    }

    /// Resumes a paused schedule from its next run time.
    ///
    /// # Errors
    /// Fails with `schedule-not-found`; see [`Error`].
    pub async fn resume_schedule(&self, queue: &str, name: &str) -> Result<ScheduleInfo, Error> {
        self.ask(op::ScheduleResume, &named(queue, name)).await
    }

    /// Publishes a schedule's message once, immediately, without affecting its regular runs.
    ///
    /// # Errors
    /// Fails with `schedule-not-found`, and those of a publish; see [`Error`].
    pub async fn run_schedule(&self, queue: &str, name: &str) -> Result<ScheduleInfo, Error> {
        self.ask(op::ScheduleRun, &named(queue, name)).await
    }

    /// Deletes a schedule. The messages that it has published stay.
    ///
    /// # Errors
    /// Fails with `schedule-not-found`; see [`Error`].
    pub async fn delete_schedule(&self, queue: &str, name: &str) -> Result<(), Error> {
        self.ask(op::ScheduleDelete, &named(queue, name)).await.map(drop)
    }
}

fn named(queue: &str, name: &str) -> ScheduleName {
    ScheduleName { queue: queue.to_owned(), name: name.to_owned(), ..ScheduleName::default() }
}
