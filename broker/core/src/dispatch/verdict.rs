//! Decides what happens to a message whose lease ends without an ack: whether that uses an attempt,
//! how long the message waits, whether it keeps its place, and which consumer receives it next.
//!
//! [`decide`] is a pure function, and `lease/ending.rs` carries out its [`Verdict`]. In short:
//!
//! | the lease ends by | attempt | wait | place | next consumer |
//! |---|---|---|---|---|
//! | a nack | used | backoff | alternates | another |
//! | a timeout | used | none | provisional | another |
//! | a graceful stop, if prefetched | no | none | kept | any |
//! | a graceful stop that cuts off the job | used | as requested | kept | successor |
//! | a connection that is closed in order | no | none | kept | any |
//! | a crash of a sequential consumer, if prefetched | no | none | kept | any |
//! | a crash of a sequential consumer, if running | used | none | kept | successor |
//! | a crash of a concurrent consumer | if running | none | forfeited | successor, for the oldest |
//! | the fourth timeout or crash in a row, or a later one | used | backoff | none | an idle one, alone |
//! | the fifth crash alone, with successes in between | used | as after the last attempt | none | none |
//!
//! [`Place`] and [`Recipient`] define the terms of the last two columns, and `deliver/isolation.rs`
//! delivers a message alone, unless it is cleared (`select/suspects.rs`). If the last attempt is
//! used, the queue's `on_failure` applies instead of another delivery.
//!
//! A worker stops gracefully in four steps. It unsubscribes, releases its prefetched messages,
//! nacks the jobs that outlast its grace period with a delay of 0, and closes its connection.
//!
//! A restart of the broker needs no verdict: it forgets all leases that are not stored.

#[cfg(test)]
mod tests;

use crate::dispatch::proposal::Reason;
use crate::entry::Cause;
use crate::options::OnFailure;

/// A message with more failed attempts than this never keeps its place, so that one which crashes
/// every consumer cannot block the others.
pub(crate) const FAILED_ATTEMPTS_MAX: u32 = 3;

/// A message with more [lost attempts](Verdict::is_lost) in a row than this waits for its backoff,
/// and is delivered alone. Fewer are retried at once, because a deploy or a failed machine is the
/// more likely cause.
pub(crate) const LOST_ATTEMPTS_MAX: u32 = 3;

/// A message is given up at this many crashes while it was delivered alone, if other messages have
/// succeeded in between. Without a success, an outage may be the cause.
pub(crate) const CRASHES_ALONE_MAX: u32 = 5;

/// How often a group's oldest message may be released before released messages lose their place.
///
/// Without this limit, a script that takes ten messages, releases them and exits would get the same
/// ten in every run. `max_deliveries` would not end that, because a release is not a failure.
pub(crate) const RELEASES_MAX: u32 = 3;

/// The way in which a lease ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// Its handler has failed. Without a delay, the group's backoff applies.
    Nack { delay_ms: Option<u64> },
    /// Its handler has postponed the message.
    Snooze { delay_ms: Option<u64> },
    /// Its handler has given up on the message.
    Reject,
    /// Its ack has a result that violates the contract.
    InvalidResult,
    /// The message was not sent, because its consumer would misread it.
    Incompatible,
    /// Its consumer has returned the message unhandled.
    Release,
    /// Its consumer has unsubscribed without keeping it, or did not claim it after a restart.
    Abandoned,
    /// Its deadline has passed.
    Timeout { is_behind_in_run: bool },
    /// Its connection has ended.
    Disconnect(Disconnect, Job),
    /// Its consumer has settled it after an earlier message of its key run failed.
    BehindFailure { is_nack: bool },
    /// An operator has retried the message.
    OperatorRetry,
    /// An operator has dead-lettered or dropped the message.
    OperatorRemoval { is_dead_letter: bool },
}

/// What is known about a connection when it ends.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Hangup {
    /// The client has closed it in order.
    pub(crate) is_graceful: bool,
    /// The broker was recently paused for so long that a healthy client may have given up.
    pub(crate) follows_pause: bool,
    /// The broker is about to shut down or to hand over its leadership.
    pub(crate) is_draining: bool,
}

/// What the end of its connection means for a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disconnect {
    /// The client has finished, or the broker is at fault.
    Blameless,
    /// The broker is the likely cause, and the client can claim its leases on a new connection.
    Reconnecting,
    /// The consumer has crashed, or was killed during its shutdown. Its messages keep their order.
    Crash,
    /// It has crashed while it could run several jobs, which together may have been the cause.
    ConcurrentCrash,
}

impl Hangup {
    /// Classifies the disconnect for a subscription. `claims` is whether its client claims leases,
    /// and `is_concurrent` whether it is still open and runs several jobs or batches at once.
    pub(crate) fn classify(self, claims: bool, is_concurrent: bool) -> Disconnect {
        let is_caused_by_pause = self.follows_pause && !self.is_graceful;
        if claims && (self.is_draining || is_caused_by_pause) {
            Disconnect::Reconnecting
        } else if self.is_graceful || is_caused_by_pause {
            Disconnect::Blameless
        } else if is_concurrent && !self.is_draining {
            Disconnect::ConcurrentCrash
        } else {
            Disconnect::Crash
        }
    }
}

impl Disconnect {
    /// Whether a message may be the cause. If so, a batch that crashes a second time also returns
    /// in parts (`select/failed_batches.rs`).
    pub(crate) fn is_crash(self) -> bool {
        matches!(self, Disconnect::Crash | Disconnect::ConcurrentCrash)
    }
}

/// What is known about a leased message when its connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Job {
    pub(crate) activity: Activity,
    /// No other lease of its subscription is older.
    pub(crate) is_oldest: bool,
    /// Its consumer was the group's only one and sequential, and it has no ordering key.
    pub(crate) is_in_sequence: bool,
    /// Its batch had other messages too, and returns in parts (`select/failed_batches.rs`).
    pub(crate) is_in_split_batch: bool,
}

/// What a consumer was doing with a message when its connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Activity {
    /// It is among the oldest `concurrency` messages of its subscription.
    Running,
    /// It is among those, but may have been waiting for a shared slot. That is assumed only once
    /// for each message, because it may be the cause of the crashes.
    WaitingForSlot,
    /// It is behind those.
    Prefetched,
    /// An earlier message of its key run has failed, or has no outcome yet.
    BehindInRun,
}

/// The state of the subscription that holds a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConsumerState {
    /// It is open.
    Subscribed,
    /// Its client has unsubscribed, and still holds leases.
    Stopping,
    /// It is a fetch, which ends with its reply although its client continues.
    Fetch,
}

/// What is known about a lease, however it ends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Facts {
    pub(crate) consumer: ConsumerState,
    /// The broker has asked for the message back.
    pub(crate) is_recalled: bool,
    /// It repeats a failed attempt in a full batch; see `select/failed_batches.rs`.
    pub(crate) is_shared_try: bool,
    /// It was granted before its backoff had ended; see `lease/extra_tries.rs`.
    pub(crate) is_extra_try: bool,
    /// It was granted for 0 ms, which is a way to ask for a nack.
    pub(crate) has_zero_length: bool,
    /// It has a receipt. Clients of SQS let such a lease time out to ask for a retry at that time.
    pub(crate) has_receipt: bool,
    /// How many attempts in a row its message has [lost](Verdict::is_lost) before this one.
    pub(crate) lost_attempts: u32,
    /// It was delivered alone, and a crash would reach [`CRASHES_ALONE_MAX`].
    pub(crate) is_last_crash: bool,
    /// How often the group's oldest message has been released, including this end.
    pub(crate) releases: u32,
    /// Its attempt number has reached `max_deliveries`.
    pub(crate) is_last_attempt: bool,
    pub(crate) on_failure: OnFailure,
}

/// What happens to the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) cost: Cost,
    pub(crate) next: Next,
    pub(crate) place: Place,
    pub(crate) recipient: Recipient,
    pub(crate) isolate: Isolate,
    /// No handler may have finished with the delivery. So the next one reports the same gap in a
    /// stream, and a sole sequential consumer receives no later message before it.
    pub(crate) is_interrupted: bool,
    /// The attempt is *lost*: a timeout or a crash has ended it. It counts toward
    /// [`LOST_ATTEMPTS_MAX`], and any other retry resets that count.
    pub(crate) is_lost: bool,
}

/// What the delivery uses up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cost {
    Nothing,
    /// No attempt, but it counts toward [`RELEASES_MAX`].
    Release,
    /// No attempt, but the message gets no further shared try.
    SharedTry,
    /// One of the message's `max_deliveries`.
    Attempt,
}

/// Where the message goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    /// It can be redelivered at once. Nothing is written, unless its lease was stored.
    Requeue,
    /// It can be redelivered after a commit and this delay, or by default the group's backoff.
    Retry { delay_ms: Option<u64> },
    /// It stays leased for a while, so that its client can claim it (`lease/claims.rs`). With
    /// `holds_back`, a sole sequential consumer receives no later message meanwhile.
    AwaitClaim { holds_back: bool },
    /// It moves to the dead letter queue.
    DeadLetter(Reason),
    /// It is settled without having been handled.
    Drop(Reason),
}

/// Where a returning message goes among the new messages of its lane. If several places apply to
/// it, the later variant wins. Ordering keys keep their order in any case.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// It alternates with them, so that neither kind starves.
    #[default]
    Alternating,
    /// It alternates, but its consumer may be about to unsubscribe, or its machine may be gone. So
    /// it gets its old place back if the group's last consumer leaves before it is redelivered.
    Provisional,
    /// It keeps its old place, so the next consumer continues where the last one stopped. See
    /// [`FAILED_ATTEMPTS_MAX`]. A lease that was claimed and is then released has this place too.
    Kept,
    /// It alternates in any case, so that jobs which crashed a consumer do not run together again.
    /// So do the provisional ones, whose leases may have timed out before the crash was noticed.
    Forfeited,
}

/// The preferred consumer for the next delivery. A message never waits for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recipient {
    /// The least loaded one.
    Any,
    /// One on another connection.
    Another,
    /// The one that is likely to stop last, because each stop costs the job an attempt. That is the
    /// newest, as in a rolling deploy. If none is newer than the one that has stopped, as in a
    /// scale-down, it is the oldest.
    Successor,
}

/// How other messages are protected from one that may be the cause of the failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolate {
    No,
    /// It becomes a *suspect*: it may crash or hang its consumers, so its last attempt is delivered
    /// alone.
    LastAttempt(Cause),
    /// Its key run returns in a few parts.
    RunInParts,
    /// Its key run returns one message at a time, because a part with the bad message would cost
    /// another crash or timeout.
    RunSingly,
}

/// Decides what happens to the message of a lease.
pub(crate) fn decide(end: End, facts: Facts) -> Verdict {
    match end {
        End::Nack { delay_ms } => nack(delay_ms, facts),
        End::Snooze { delay_ms } => Verdict::retry(Cost::Nothing, delay_ms),
        End::Reject => Verdict::retry(Cost::Attempt, None).give_up(Reason::Rejected, facts),
        // This ignores `on_failure`: a retry would repeat the work, and a drop would hide the fault.
        End::InvalidResult => Verdict::new(Cost::Attempt, Next::DeadLetter(Reason::Rejected)),
        End::Incompatible => Verdict::new(Cost::Nothing, Next::DeadLetter(Reason::Incompatible)),
        End::Release => release(facts),
        End::Abandoned => requeue_in_place(facts),
        End::Timeout { is_behind_in_run: false } => timeout(facts),
        End::Timeout { is_behind_in_run: true } => Verdict::requeue(Isolate::RunSingly),
        End::Disconnect(Disconnect::Blameless, _) => requeue_in_place(facts),
        End::Disconnect(Disconnect::Reconnecting, job) => {
            Verdict::new(Cost::Nothing, Next::AwaitClaim { holds_back: job.is_in_sequence })
        }
        End::Disconnect(Disconnect::Crash, job) => crash(job, facts),
        End::Disconnect(Disconnect::ConcurrentCrash, job) => concurrent_crash(job, facts),
        End::BehindFailure { is_nack: true } => Verdict::requeue(Isolate::RunInParts),
        End::BehindFailure { is_nack: false } => Verdict::requeue(Isolate::No),
        // An operator overrides `max_deliveries` and `on_failure`.
        End::OperatorRetry => Verdict::retry(Cost::Attempt, Some(0)),
        End::OperatorRemoval { is_dead_letter: true } => {
            Verdict::new(Cost::Attempt, Next::DeadLetter(Reason::Rejected))
        }
        End::OperatorRemoval { is_dead_letter: false } => {
            Verdict::new(Cost::Attempt, Next::Drop(Reason::Rejected))
        }
    }
}

fn nack(delay_ms: Option<u64>, facts: Facts) -> Verdict {
    // The last attempt has had its backoff before the shared try.
    let delay_ms = delay_ms.or(facts.is_shared_try.then_some(0));
    let verdict = failure(delay_ms, Isolate::No, facts);

    // A job that a stop has cut off must precede the prefetched messages, which were released.
    if facts.consumer == ConsumerState::Stopping { verdict.cut_off() } else { verdict }
}

fn release(facts: Facts) -> Verdict {
    if facts.is_recalled {
        return Verdict::requeue(Isolate::No).interrupted();
    }
    let released = Verdict::new(Cost::Release, Next::Requeue);
    match facts.consumer {
        ConsumerState::Stopping => Verdict { cost: Cost::Release, ..requeue_in_place(facts) },
        ConsumerState::Subscribed => Verdict { place: Place::Provisional, ..released },
        ConsumerState::Fetch => Verdict::requeue(Isolate::No),
    }
}

fn timeout(facts: Facts) -> Verdict {
    if facts.has_zero_length {
        return failure(Some(0), Isolate::No, facts);
    }
    if facts.has_receipt {
        return failure(Some(0), Isolate::LastAttempt(Cause::Expired), facts);
    }
    let verdict = lost_attempt(Cause::Expired, false, facts);
    if verdict.is_retry() && facts.consumer != ConsumerState::Fetch {
        return Verdict { place: Place::Provisional, ..verdict };
    }
    verdict
}

fn crash(job: Job, facts: Facts) -> Verdict {
    match job.activity {
        Activity::Running => {
            lost_attempt(Cause::Disconnected, job.is_in_split_batch, facts).cut_off()
        }
        Activity::WaitingForSlot | Activity::Prefetched => requeue_in_place(facts),
        Activity::BehindInRun => Verdict::requeue(Isolate::RunSingly),
    }
}

fn concurrent_crash(job: Job, facts: Facts) -> Verdict {
    let verdict = crash(job, facts);

    // The jobs must not all go to the same consumer. But deploying a worker that does not handle
    // SIGTERM looks like a crash, and its longest job is the most likely to be cut off again.
    let recipient = if job.is_oldest {
        Recipient::Successor
    } else if verdict.is_retry() {
        Recipient::Another
    } else {
        Recipient::Any
    };
    Verdict { place: Place::Forfeited, recipient, ..verdict }
}

/// Returns the verdict for a delivery that a timeout or a crash has ended.
fn lost_attempt(cause: Cause, is_in_split_batch: bool, facts: Facts) -> Verdict {
    // The parts of a batch find its bad message, and a backoff would reorder the good ones.
    let backs_off = facts.lost_attempts >= LOST_ATTEMPTS_MAX && !is_in_split_batch;
    let delay_ms = if backs_off { None } else { Some(0) };
    let is_poison = facts.is_last_crash && cause == Cause::Disconnected;
    let facts = Facts { is_last_attempt: facts.is_last_attempt || is_poison, ..facts };
    Verdict { is_lost: true, ..failure(delay_ms, Isolate::LastAttempt(cause), facts) }
}

/// Returns the verdict for a failed delivery: a retry, or `on_failure` after the last attempt.
fn failure(delay_ms: Option<u64>, isolate: Isolate, facts: Facts) -> Verdict {
    if facts.is_extra_try {
        // Without a delay, a regular attempt would follow at once.
        let delay_ms = delay_ms.filter(|delay_ms| *delay_ms > 0);
        return Verdict { isolate, ..Verdict::retry(Cost::Nothing, delay_ms) };
    }
    let cost = if facts.is_shared_try { Cost::SharedTry } else { Cost::Attempt };
    let retry = Verdict { isolate, ..Verdict::retry(cost, delay_ms) };
    if facts.is_last_attempt { retry.give_up(Reason::MaxDeliveries, facts) } else { retry }
}

/// Returns the verdict for a message whose consumer is gone without having failed it.
fn requeue_in_place(facts: Facts) -> Verdict {
    let verdict = Verdict::requeue(Isolate::No);
    if facts.releases <= RELEASES_MAX { verdict.interrupted() } else { verdict }
}

impl Verdict {
    /// Whether the end of the delivery is written, and the message is then redelivered.
    pub(crate) fn is_retry(self) -> bool {
        matches!(self.next, Next::Retry { .. })
    }

    fn new(cost: Cost, next: Next) -> Verdict {
        Verdict {
            cost,
            next,
            place: Place::Alternating,
            recipient: Recipient::Any,
            isolate: Isolate::No,
            is_interrupted: false,
            is_lost: false,
        }
    }

    fn requeue(isolate: Isolate) -> Verdict {
        Verdict { isolate, ..Verdict::new(Cost::Nothing, Next::Requeue) }
    }

    fn retry(cost: Cost, delay_ms: Option<u64>) -> Verdict {
        Verdict { recipient: Recipient::Another, ..Verdict::new(cost, Next::Retry { delay_ms }) }
    }

    fn interrupted(self) -> Verdict {
        Verdict { place: Place::Kept, is_interrupted: true, ..self }
    }

    /// Marks a retry as that of a job which the end of its consumer has cut off.
    fn cut_off(self) -> Verdict {
        if !self.is_retry() {
            return self;
        }
        Verdict { recipient: Recipient::Successor, ..self.interrupted() }
    }

    /// Replaces a retry with the queue's `on_failure`.
    fn give_up(self, reason: Reason, facts: Facts) -> Verdict {
        let next = match facts.on_failure {
            OnFailure::RetryForever => return self,
            OnFailure::Drop => Next::Drop(reason),
            OnFailure::Dlq => Next::DeadLetter(reason),
        };
        Verdict { next, recipient: Recipient::Any, ..self }
    }
}
