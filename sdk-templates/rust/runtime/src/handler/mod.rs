//! The values that a message handler receives and returns: its context, state and failure. Hooks see
//! them too. `worker` runs the handlers.

pub(crate) mod ctx;
pub(crate) mod failure;
pub(crate) mod outcome;
pub(crate) mod run_order;
pub(crate) mod stack;
pub(crate) mod state;
