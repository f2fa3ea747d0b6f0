//! Structs with the application's own field types, on the contracts in `tests/ledger`,
//! `tests/imports` and `tests/backups`.

mod client;
mod conditional;
mod enums;
mod errors;
mod layouts;
mod model;
mod presence;
mod standard;
mod wire;

#[path = "../ledger/queues/mod.rs"]
mod generated;
