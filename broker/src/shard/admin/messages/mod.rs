//! Single messages: list, retry, reject and drop them, and keep their failed attempts and their
//! progress.

pub(super) mod interventions;

mod purge;
mod release;
