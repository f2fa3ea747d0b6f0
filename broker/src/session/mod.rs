//! The state of a session that its connection and the shard share: the outbox, the caller and its
//! permissions, the publish window, the memory budget, and the rules of headers.
//!
//! This module is independent of request handling and of the transport. A front end's session has
//! no socket. See `net/`.

mod budget;
mod caller;
mod headers;
pub(crate) mod item;
mod items;
pub(crate) mod lists;
pub(crate) mod local;
mod offload;
mod outbox;
mod permission;
pub(crate) mod publish;
mod request;
pub(crate) mod reserved_fields;
mod subscription;
mod window;

pub use budget::{Budget, MemoryPermit};
pub use caller::{Caller, Interface};
pub(crate) use headers::{RESERVED_HEADER, check_headers};
pub(crate) use items::{BareItems, Item, Items};
pub(crate) use offload::offload;
pub use outbox::Outbox;
pub(crate) use outbox::{DirectWrite, Fence};
pub use permission::{Claim, Need, Requester};
pub use request::{Action, Encoded, Operation, Request};
pub(crate) use request::{action_of, action_of_change, action_of_control};
pub(crate) use subscription::wire_number;
pub use window::{PublishPermit, Window};
