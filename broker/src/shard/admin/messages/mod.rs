//! Single messages: list, retry, reject and drop them, and keep their failed attempts.

pub(super) mod failed_attempts;
pub(super) mod interventions;
pub(super) mod list;
mod purge;
