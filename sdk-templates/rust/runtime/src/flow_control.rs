//! The lane, priority and delay key of a publish. They need the feature `flow-control`; `feature.rs` says how it is checked.

use bytes::Bytes;
use qwerq_proto::{DELAY_KEY_BYTES_MAX, ErrorCode, LANE_BYTES_MAX, PRIORITY_DEFAULT, PRIORITY_MAX};

use crate::error::Error;

/// The options of a publish for which [`PublishOptions`](crate::PublishOptions) has methods and no fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FlowOptions {
    pub(crate) lane: Option<String>,
    pub(crate) priority: Option<u8>,
    pub(crate) delay_key: Option<String>,
    /// Empty: none.
    pub(crate) attachment: Bytes,
}

impl FlowOptions {
    /// Whether a broker that ignores them would do something else. The default values mean the same to every broker.
    pub(crate) fn need_feature(&self) -> bool {
        let is_set = |text: &Option<String>| text.as_ref().is_some_and(|text| !text.is_empty());
        is_set(&self.lane) || is_set(&self.delay_key) || self.priority.is_some_and(|priority| priority != PRIORITY_DEFAULT)
    }

    /// Refuses what no broker takes.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if let Some(priority) = self.priority.filter(|priority| *priority > PRIORITY_MAX) {
            let text = format!("the priority is {priority}; use a whole number from 0 to {PRIORITY_MAX}, where {PRIORITY_MAX} goes first");
            return Err(Error::local(ErrorCode::InvalidArgument, text));
        }
        check_length("lane", self.lane.as_deref().unwrap_or_default(), LANE_BYTES_MAX)?;
        check_length("delay key", self.delay_key.as_deref().unwrap_or_default(), DELAY_KEY_BYTES_MAX)
    }

    /// Takes from `common` what is not set here.
    pub(crate) fn fill_in(&mut self, common: &FlowOptions) {
        self.lane = self.lane.take().or_else(|| common.lane.clone());
        self.priority = self.priority.or(common.priority);
        self.delay_key = self.delay_key.take().or_else(|| common.delay_key.clone());
    }
}

pub(crate) fn check_length(what: &str, text: &str, bytes_max: usize) -> Result<(), Error> {
    match text.len() {
        bytes if bytes > bytes_max => {
            Err(Error::local(ErrorCode::InvalidArgument, format!("the {what} has {bytes} bytes; use at most {bytes_max}")))
        }
        _ => Ok(()),
    }
}
