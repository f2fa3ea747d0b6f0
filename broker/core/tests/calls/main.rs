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

use qwerq_core::calls::Serve;
use qwerq_core::dispatch::Bounds;

/// Describes a responder like those of the client libraries.
fn responder(queue: &str, bounds: Bounds) -> Serve<'_> {
    Serve { queue, bounds, contract: None, limits_handlers: true }
}
