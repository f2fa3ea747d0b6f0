//! What belongs to a connection and is used by all who serve it: where its frames wait, who asks, what it may do, how much it may
//! publish, how much memory it may take, and the rules of the headers that it sends.
//!
//! Nothing here knows what a request means or what a connection is made of. A session may be one of HTTP's, without a socket; read on in
//! `net/`.

mod aside;
mod budget;
mod caller;
mod headers;
pub(crate) mod lists;
pub(crate) mod local;
mod outbox;
mod permission;
pub(crate) mod publish;
mod request;
mod subscription;
mod window;

pub(crate) use aside::aside;
pub use budget::{Budget, Room};
pub use caller::{Caller, Way};
pub(crate) use headers::{RESERVED_HEADER, check_headers};
pub use outbox::Outbox;
pub(crate) use outbox::{DirectWrite, Fence};
pub use permission::{Claim, Need, Requester};
pub use request::{Action, Encoded, Operation, Request};
pub(crate) use request::{action_of, action_of_change, action_of_control};
pub(crate) use subscription::wire_number;
pub use window::{Place, Window};
