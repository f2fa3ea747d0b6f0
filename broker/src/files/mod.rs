//! The files under the broker's journal. Unit tests replace [`DiskFiles`], so that a shard and its
//! cluster can run on the simulated disk of the journal's tests.

#[cfg(test)]
pub(crate) use qwerq_test_support::rng;
#[cfg(test)]
#[expect(dead_code, reason = "the journal's tests use all of it")]
#[path = "../../storage/tests/journal/sim.rs"]
pub(crate) mod sim;
#[cfg(test)]
mod test_files;

#[cfg(not(test))]
pub(crate) use qwerq_storage::files::DiskFiles;
pub(crate) use qwerq_storage::files::{File, Files, Reserve};
#[cfg(test)]
pub(crate) use test_files::{DiskFile, DiskFiles};
