//! Job routers. A router is a protobuf service whose rpcs are job types, each with the queue
//! `ROUTER.JOB`. The broker stores only a label on each of these queues.

use crate::wire::QueueInfo;

/// The queue label that marks a job type. Its value is the service's full name.
pub const LABEL: &str = "router";

/// Replaces [`LABEL`] when the rpc is removed from the service.
pub const FORMER_LABEL: &str = "router.former";

/// The maximum length of a service's full name.
const SERVICE_BYTES_MAX: usize = 1_024;

/// Splits a job's queue name into the names of the router and the job.
#[must_use]
pub fn split(queue: &str) -> Option<(&str, &str)> {
    queue.rsplit_once('.').filter(|(router, job)| !router.is_empty() && !job.is_empty())
}

/// Returns the name of the router that the queue is a job type of.
#[must_use]
pub fn name_of(info: &QueueInfo) -> Option<&str> {
    info.contract.as_ref().filter(|contract| !contract.router.is_empty())?;
    split(&info.name).map(|(router, _)| router)
}

/// Returns whether `queue` can be a job type of `service`. Labels are arbitrary text, so check this
/// before displaying one or generating code from it.
#[must_use]
pub fn is_valid(queue: &str, service: &str) -> bool {
    let is_identifier = |part: &str| {
        !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    split(queue).is_some_and(|(_, job)| job.contains(|c: char| c.is_ascii_alphanumeric()))
        && service.len() <= SERVICE_BYTES_MAX
        && service.split('.').all(is_identifier)
}
