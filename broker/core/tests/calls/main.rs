//! Tests the state machine for calls: each rule on its own, and random histories against a naive
//! model.

mod model;
mod overload;
mod pause;
#[path = "../support/random.rs"]
mod random;
mod recovery;
mod rules;
mod seeds;
