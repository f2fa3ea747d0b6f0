//! Cluster membership: adding and removing nodes, and how a node rejoins after it has lost its
//! data.
//!
//! See `change.rs`.

pub(super) mod change;
pub(super) mod formats;
pub(super) mod healing;
pub(super) mod known_members;
pub(super) mod rejoin;
pub(super) mod superseded;
pub(super) mod voters;
