//! The scenarios. Each has its own clients and model, and runs on the shared harness.
//!
//! `delivery` checks all basic operations against a full reference model. `together` enables all
//! features at random, and each of the others checks one feature in depth.

mod delay_keys;
mod delivery;
mod fleet;
mod handlers;
mod old_keys;
mod receipts;
mod records;
mod relations;
mod runs;
mod schedules;
mod streams;
mod together;
mod unique_keys;
