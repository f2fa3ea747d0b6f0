//! The publish options that most messages lack, and their limits.

use std::time::Duration;

use bytes::Bytes;
use qwerq_proto::parts::PARTS_MAX;
use qwerq_proto::{
    DELAY_KEY_BYTES_MAX, ErrorCode, LANE_BYTES_MAX, PRIORITY_MAX, UNIQUE_KEY_BYTES_MAX, wire,
};

use crate::error::Error;

/// The options of a publish for which [`PublishOptions`](crate::PublishOptions) has methods and no
/// fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FlowOptions {
    pub(crate) lane: Option<String>,
    pub(crate) priority: Option<u8>,
    pub(crate) delay_key: Option<String>,
    /// Empty: none.
    pub(crate) attachment: Bytes,
    pub(crate) max_delay: Option<Duration>,
    pub(crate) unique_key: Option<String>,
    pub(crate) parts: Option<wire::Parts>,
    pub(crate) part: Option<wire::Part>,
    pub(crate) contract: Option<[u8; 32]>,
    pub(crate) was_stored: bool,
}

impl FlowOptions {
    fn has_unique_key(&self) -> bool {
        self.unique_key.as_ref().is_some_and(|key| !key.is_empty())
    }

    /// Rejects options that every broker would refuse.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if let Some(priority) = self.priority.filter(|priority| *priority > PRIORITY_MAX) {
            let text = format!(
                "the priority is {priority}; use a whole number from 0 to {PRIORITY_MAX}, where \
                 {PRIORITY_MAX} goes first"
            );
            return Err(Error::local(ErrorCode::InvalidArgument, text));
        }

        if let Some(count) =
            self.parts.as_ref().map(|parts| parts.count).filter(|count| *count > PARTS_MAX)
        {
            return Err(Error::local(
                ErrorCode::InvalidArgument,
                format!("the set has {count} parts; use at most {PARTS_MAX}"),
            ));
        }

        if self.has_unique_key() && (self.parts.is_some() || self.part.is_some()) {
            return Err(Error::local(
                ErrorCode::InvalidArgument,
                "a unique key cannot be combined with parts; use an idempotency key",
            ));
        }

        check_length(
            "unique key",
            self.unique_key.as_deref().unwrap_or_default(),
            UNIQUE_KEY_BYTES_MAX,
        )?;
        check_length("lane", self.lane.as_deref().unwrap_or_default(), LANE_BYTES_MAX)?;
        check_length(
            "delay key",
            self.delay_key.as_deref().unwrap_or_default(),
            DELAY_KEY_BYTES_MAX,
        )
    }

    /// Fills unset options from `common`.
    pub(crate) fn fill_in(&mut self, common: &FlowOptions) {
        self.lane = self.lane.take().or_else(|| common.lane.clone());
        self.priority = self.priority.or(common.priority);
        self.delay_key = self.delay_key.take().or_else(|| common.delay_key.clone());
        self.max_delay = self.max_delay.or(common.max_delay);
        self.unique_key = self.unique_key.take().or_else(|| common.unique_key.clone());
        self.parts = self.parts.take().or_else(|| common.parts.clone());
        self.part = self.part.take().or_else(|| common.part.clone());
        self.contract = self.contract.or(common.contract);
    }
}

pub(crate) fn check_length(what: &str, text: &str, bytes_max: usize) -> Result<(), Error> {
    match text.len() {
        bytes if bytes > bytes_max => Err(Error::local(
            ErrorCode::InvalidArgument,
            format!("the {what} has {bytes} bytes; use at most {bytes_max}"),
        )),
        _ => Ok(()),
    }
}
