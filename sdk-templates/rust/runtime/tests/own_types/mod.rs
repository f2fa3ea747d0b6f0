//! Structs with the application's own field types, on the contracts in `tests/ledger` and
//! `tests/imports`.

mod client;
mod enums;
mod errors;
mod layouts;
mod model;
mod standard;
mod wire;

#[path = "../ledger/queues/mod.rs"]
mod generated;
