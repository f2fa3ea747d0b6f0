//! Publishes that the broker has not confirmed yet: their batches, frames and retry keys, and the
//! window that limits them. `publish` adds them, and `session` sends them.

pub(crate) mod batch;
pub(crate) mod publish_frame;
pub(crate) mod retry_key;
pub(crate) mod submit;
pub(crate) mod window;
