//! Publishing: outgoing messages, their batches and receipts, and the outbox. Start at `publisher`.

pub(crate) mod all;
pub(crate) mod batch;
pub(crate) mod cancel;
pub(crate) mod flow_control;
pub(crate) mod message;
pub(crate) mod outbox;
pub(crate) mod outbox_row;
pub(crate) mod parts;
pub(crate) mod publisher;
pub(crate) mod retry_key;
pub(crate) mod unreported;
pub(crate) mod window;
