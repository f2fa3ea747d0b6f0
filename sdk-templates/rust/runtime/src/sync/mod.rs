//! Synchronization primitives shared by client handles and the connection task.

pub(crate) mod outcome;
pub(crate) mod unpoisoned;
pub(crate) mod wake_up;
