//! Contracts: register, activate, retire and delete versions, and check that they are compatible.

pub(in crate::shard) mod compatibility;
pub(in crate::shard) mod impact;
mod masks;
pub(super) mod register;
mod reused_numbers;
pub(super) mod value_rules;
pub(super) mod versions;
