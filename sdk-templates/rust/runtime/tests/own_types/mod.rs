//! Structs with the application's own field types, on the contracts in `tests/ledger`.

mod client;
mod errors;
mod layouts;
mod model;
mod wire;

#[path = "../ledger/queues/mod.rs"]
mod generated;
