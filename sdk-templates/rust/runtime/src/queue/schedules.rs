//! The schedules of a typed queue. `schedules` has the untyped requests.

use std::time::{Duration, SystemTime};

use qwerq_proto::{ErrorCode, op, wire};

use crate::codec::wire_time::{from_epoch_millis, millis};
use crate::error::Error;
use crate::payload::Payload;
use crate::queue::Queue;

/// The timing and message options of a schedule; see [`Queue::upsert_schedule`].
#[derive(Debug, Clone, PartialEq)]
pub struct ScheduleOptions {
    request: wire::ScheduleSet,
}

/// How a schedule catches up on runs that it missed, for example while the broker was down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MissedRuns {
    /// Publishes only the latest run. This is the default.
    Last,
    /// Publishes each run, up to 1,000.
    All,
}

impl ScheduleOptions {
    /// Runs at the times of a five-field cron expression, or of a name such as `@daily`.
    #[must_use]
    pub fn cron(expression: impl Into<String>) -> ScheduleOptions {
        ScheduleOptions {
            request: wire::ScheduleSet { cron: Some(expression.into()), ..Default::default() },
        }
    }

    /// Runs at a fixed interval of at least one second.
    #[must_use]
    pub fn every(interval: Duration) -> ScheduleOptions {
        ScheduleOptions {
            request: wire::ScheduleSet { every_ms: Some(millis(interval)), ..Default::default() },
        }
    }

    /// Sets the time zone, such as `Europe/Berlin`. Defaults to UTC.
    #[must_use]
    pub fn tz(mut self, zone: impl Into<String>) -> ScheduleOptions {
        self.request.tz = Some(zone.into());
        self
    }

    /// Sets the policy for missed runs.
    #[must_use]
    pub fn missed(mut self, policy: MissedRuns) -> ScheduleOptions {
        let name = match policy {
            MissedRuns::Last => "last",
            MissedRuns::All => "all",
        };
        self.request.missed = Some(name.to_owned());
        self
    }

    /// Delays every run by a fixed offset of up to `jitter`, to spread out similar schedules.
    #[must_use]
    pub fn jitter(mut self, jitter: Duration) -> ScheduleOptions {
        self.request.jitter_ms = Some(millis(jitter));
        self
    }

    /// Adds a header to each message.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> ScheduleOptions {
        self.request.headers.push(wire::Header { name: name.into(), value: value.into() });
        self
    }

    /// Sets the messages' ordering key. Defaults to the schedule's name; empty means no key.
    #[must_use]
    pub fn ordering_key(mut self, key: impl Into<String>) -> ScheduleOptions {
        self.request.ordering_key = Some(key.into());
        self
    }

    /// Sets the messages' lane.
    #[must_use]
    pub fn lane(mut self, lane: impl Into<String>) -> ScheduleOptions {
        self.request.lane = Some(lane.into());
        self
    }

    /// Sets the messages' priority, from 0 to 9. Defaults to 4.
    #[must_use]
    pub fn priority(mut self, priority: u8) -> ScheduleOptions {
        self.request.priority = Some(priority.into());
        self
    }

    /// Expires each message this long after its run time. Defaults to the queue's `message_ttl`.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> ScheduleOptions {
        self.request.ttl_ms = Some(millis(ttl));
        self
    }
}

/// A schedule that publishes a message of type `M`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Schedule<M> {
    /// The name, which is unique within the queue.
    pub name: String,
    /// The message that each run publishes.
    pub body: M,
    /// The cron expression, unless the schedule has an interval.
    pub cron: Option<String>,
    /// The interval, unless the schedule has a cron expression.
    pub every: Option<Duration>,
    /// The time zone.
    pub tz: String,
    /// Whether the schedule is paused.
    pub paused: bool,
    /// The next run time, or `None` while the schedule is paused.
    pub next_run: Option<SystemTime>,
    /// The scheduled time of the most recent run, if any.
    pub last_run: Option<SystemTime>,
    /// Whether a client upserted the schedule, in which case `apply --prune` keeps it.
    pub from_code: bool,
    /// The policy for missed runs.
    pub missed: MissedRuns,
    /// The upper bound of the delay that is added to every run, if any.
    pub jitter: Option<Duration>,
    /// The names and values of each message's headers.
    pub headers: Vec<(String, String)>,
    /// The messages' ordering key, or `None` if it is the schedule's name. Empty means no key.
    pub ordering_key: Option<String>,
    /// The messages' lane, if any.
    pub lane: Option<String>,
    /// The messages' priority, or `None` for the default.
    pub priority: Option<u8>,
    /// The messages' time to live, or `None` for the queue's `message_ttl`. Zero means no expiry.
    pub ttl: Option<Duration>,
}

impl<M> Schedule<M> {
    /// Returns the options that define this schedule. Pass them to [`Queue::upsert_schedule`] to
    /// change a part of the schedule and keep the rest.
    #[must_use]
    pub fn options(&self) -> ScheduleOptions {
        let header = |(name, value)| wire::Header { name, value };
        let request = wire::ScheduleSet {
            cron: self.cron.clone(),
            every_ms: self.every.map(millis),
            tz: Some(self.tz.clone()),
            jitter_ms: self.jitter.map(millis),
            headers: self.headers.iter().cloned().map(header).collect(),
            ordering_key: self.ordering_key.clone(),
            lane: self.lane.clone(),
            priority: self.priority.map(u32::from),
            ttl_ms: self.ttl.map(millis),
            ..Default::default()
        };
        ScheduleOptions { request }.missed(self.missed)
    }

    fn new(info: wire::ScheduleInfo, message: wire::PublishItem, body: M) -> Schedule<M> {
        Schedule {
            missed: if info.missed == "all" { MissedRuns::All } else { MissedRuns::Last },
            jitter: (info.jitter_ms > 0).then(|| Duration::from_millis(info.jitter_ms)),
            headers: message
                .headers
                .into_iter()
                .map(|header| (header.name, header.value))
                .collect(),
            ordering_key: Some(message.ordering_key).filter(|key| *key != info.name),
            lane: Some(message.lane).filter(|lane| !lane.is_empty()),
            priority: message.priority.and_then(|priority| u8::try_from(priority).ok()),
            ttl: message.ttl_ms.map(Duration::from_millis),
            name: info.name,
            body,
            cron: Some(info.cron).filter(|cron| !cron.is_empty()),
            every: (info.every_ms > 0).then(|| Duration::from_millis(info.every_ms)),
            tz: info.tz,
            paused: info.paused,
            next_run: info.next.first().map(|time| from_epoch_millis(time.at_ms)),
            last_run: info
                .last_run
                .and_then(|run| run.scheduled_for)
                .map(|time| from_epoch_millis(time.at_ms)),
            from_code: info.from_code,
        }
    }
}

impl<M: Payload> Queue<M> {
    /// Creates or replaces the schedule `name`, which publishes `body` to this queue.
    ///
    /// Omitted options return to their defaults. A pause remains, and so does the next run unless
    /// the timing changes, so it is safe to call this at every startup.
    ///
    /// # Errors
    /// Fails with `invalid-argument` or `schema-violation`; see [`Error`].
    pub async fn upsert_schedule(
        &self,
        name: &str,
        body: &M,
        options: ScheduleOptions,
    ) -> Result<Schedule<M>, Error> {
        let message = self.encode(body)?;
        self.publisher().check(&message)?;
        let request = wire::ScheduleSet {
            queue: self.queue_name().to_owned(),
            name: name.to_owned(),
            payload: Some(message.payload.clone()),
            replaces_headers: true,
            from_code: true,
            contract: self.contract().fingerprint_to_wire(),
            descriptors: self.contract().descriptors_to_wire(),
            ..options.request
        };

        let info = self.publisher().client().create_schedule(&request).await?;

        // The reply omits the message.
        let sent = wire::PublishItem {
            payload: message.payload.clone(),
            headers: request.headers,
            ordering_key: request.ordering_key.unwrap_or(request.name),
            lane: request.lane.unwrap_or_default(),
            priority: request.priority,
            ttl_ms: request.ttl_ms,
            ..Default::default()
        };
        self.decode_schedule(info, sent)
    }

    /// Lists the queue's schedules with their messages, using one request per schedule.
    ///
    /// # Errors
    /// Fails with `queue-not-found`, or with [`Error::Decode`] if a message is not an `M`.
    pub async fn schedules(&self) -> Result<Vec<Schedule<M>>, Error> {
        let client = self.publisher().client();
        let queue = self.queue_name();

        let mut schedules = Vec::new();
        for listed in client.list_schedules(Some(queue)).await? {
            let contract = self.contract().fingerprint_to_wire();
            let request =
                wire::ScheduleName { queue: queue.to_owned(), name: listed.name, contract };
            let mut info = match client.ask(op::ScheduleInfo, &request).await {
                Err(error) if error.code() == Some(ErrorCode::ScheduleNotFound) => continue,
                info => info?,
            };
            let message = info.message.take().unwrap_or_default();
            schedules.push(self.decode_schedule(info, message)?);
        }
        Ok(schedules)
    }

    /// Deletes a schedule, and returns whether it existed. Its published messages remain.
    ///
    /// # Errors
    /// Fails if the broker refuses the request or the connection is lost; see [`Error`].
    pub async fn delete_schedule(&self, name: &str) -> Result<bool, Error> {
        match self.publisher().client().delete_schedule(self.queue_name(), name).await {
            Err(error) if error.code() == Some(ErrorCode::ScheduleNotFound) => Ok(false),
            deleted => deleted.map(|()| true),
        }
    }

    fn decode_schedule(
        &self,
        info: wire::ScheduleInfo,
        message: wire::PublishItem,
    ) -> Result<Schedule<M>, Error> {
        let log = &self.publisher().client().shared().log;
        log.broker_warning(self.queue_name(), &info.contract_warning);
        let body = self.decode(0, &message.payload).map_err(|error| Error::Decode(error.into()))?;
        Ok(Schedule::new(info, message, body))
    }
}
