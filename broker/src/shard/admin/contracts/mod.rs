//! Contracts: register, activate, retire and delete versions, and check that they are compatible.

pub(in crate::shard) mod compatibility;
pub(super) mod register;
pub(super) mod value_rules;
pub(super) mod versions;
