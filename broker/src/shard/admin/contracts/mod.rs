//! Contracts: register, activate, retire and delete versions.

mod masks;
pub(super) mod register;
mod restore;
pub(super) mod versions;
