//! The URLs and ARNs of queues. Only the name is read from them; host, region and account may be
//! anything.

use std::fmt;

use percent_encoding::percent_decode_str;
use qwerq_proto::name;

use crate::error::{Error, does_not_exist};

/// The account in every URL and ARN.
pub(crate) const ACCOUNT: &str = "000000000000";

/// The suffix of FIFO queue names.
pub(crate) const FIFO: &str = ".fifo";

/// Separates a queue name from a consumer group name.
const GROUP_SEPARATOR: char = '~';

/// The name of an SQS queue, which maps to one consumer group of a broker queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct QueueName {
    pub(crate) queue: String,
    /// The consumer group, or `None` for `default`.
    pub(crate) group: Option<String>,
}

impl QueueName {
    /// Parses `orders` or `orders~billing`. Returns `None` if the name is invalid.
    pub(crate) fn parse(text: &str) -> Option<QueueName> {
        let (queue, group) = text
            .split_once(GROUP_SEPARATOR)
            .map_or((text, None), |(queue, group)| (queue, Some(group)));
        let is_valid = name::is_valid(queue.strip_suffix(name::DLQ_SUFFIX).unwrap_or(queue))
            && group.is_none_or(name::is_valid);
        is_valid.then(|| QueueName { queue: queue.to_owned(), group: group.map(str::to_owned) })
    }

    /// Parses a URL, a path or a bare name.
    pub(crate) fn of_url(url: &str) -> Result<QueueName, Error> {
        let last = url.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        QueueName::parse(&percent_decode_str(last).decode_utf8_lossy())
            .ok_or_else(|| does_not_exist(last))
    }

    pub(crate) fn group(&self) -> &str {
        self.group.as_deref().unwrap_or(name::DEFAULT_GROUP)
    }

    pub(crate) fn is_fifo(&self) -> bool {
        self.queue.ends_with(FIFO)
    }
}

impl fmt::Display for QueueName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.group {
            Some(group) => write!(f, "{}{GROUP_SEPARATOR}{group}", self.queue),
            None => f.write_str(&self.queue),
        }
    }
}

/// Returns the queue in `arn:PARTITION:sqs:REGION:ACCOUNT:NAME`, or `None` if the ARN is malformed
/// or names a group.
pub(crate) fn queue_of_arn(arn: &str) -> Option<String> {
    const BYTES_MAX: usize = 512;
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    match parts[..] {
        ["arn", _, "sqs", _, _, name] if arn.len() <= BYTES_MAX => {
            Some(QueueName::parse(name).filter(|name| name.group.is_none())?.queue)
        }
        _ => None,
    }
}

/// The scheme, host and region that a client used, for building URLs and ARNs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Location<'a> {
    /// `http` or `https`.
    pub(crate) scheme: &'static str,
    pub(crate) host: &'a str,
    pub(crate) region: &'a str,
}

impl Location<'_> {
    pub(crate) fn url(&self, name: &(impl fmt::Display + ?Sized)) -> String {
        format!("{}://{}/{ACCOUNT}/{name}", self.scheme, self.host)
    }

    pub(crate) fn arn(&self, name: &(impl fmt::Display + ?Sized)) -> String {
        format!("arn:aws:sqs:{}:{ACCOUNT}:{name}", self.region)
    }
}
