//! Authentication and authorisation. This is the only place that compares secrets and rights, for
//! every interface.
//!
//! `--auth-token` is the admin's. Others have a name and rights, see `right.rs` and `grant.rs`; the
//! shard stores them as `record.rs` says and keeps [`Tokens`] current, in which connections look
//! them up without asking it. Which request needs which right is in `proto/src/opcode/table.rs`.

mod declared;
mod grant;
mod known;
mod named;
mod record;
mod right;
mod secret;
mod secret_as_name;
mod table;
mod throttle;
mod who;

pub use declared::Declared;
pub use grant::Grants;
pub use record::Record;
pub use right::Right;
pub use secret::{Token, hash_in_words, hash_of, hash_to_words, new_secret};
pub use table::Tokens;
pub use who::Who;
