//! Single messages: list, retry, reject and drop them, and keep their failed attempts and their
//! progress.

pub(super) mod failed_attempts;
pub(super) mod interventions;
pub(super) mod list;
pub(super) mod progress;
mod purge;
mod release;
