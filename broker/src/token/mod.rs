//! Authentication and authorisation. This is the only place that compares secrets and permissions,
//! for every interface.
//!
//! `--auth-token` is the admin token. Other tokens have a name and permissions (`right.rs`,
//! `grant.rs`). The shard stores them (`record.rs`) and keeps [`Tokens`] up to date, so that
//! connections can look them up directly. `proto/src/opcode/table.rs` lists the permission that
//! each request needs.

mod declared;
mod grant;
mod known;
mod named;
mod principal;
mod record;
mod right;
mod secret;
mod secret_as_name;
mod table;
mod throttle;

pub use declared::Declared;
pub use grant::Grants;
pub use principal::Principal;
pub use record::Record;
pub use right::Right;
pub use secret::{Token, format_hash, hash_of, new_secret, parse_hash};
pub use table::Tokens;
