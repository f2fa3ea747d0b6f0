//! Publishing: the `Publisher` handle and its receipts, fan-in, and the outbox. Start at `publisher`.
//! Unconfirmed messages wait in `pending`.

pub(crate) mod all;
pub(crate) mod cancel;
mod client;
pub(crate) mod outbox;
pub(crate) mod outbox_row;
pub(crate) mod parts;
pub(crate) mod publisher;
