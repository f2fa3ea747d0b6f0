//! `cargo xtask verdicts`: checks that the compiler accepts and refuses thousands of small .proto
//! files as protoc does.
//!
//! In CI, the test (`codegen/tests/toolchains/verdicts`) runs a subset of them.

use anyhow::Result;

use crate::python;
use crate::step::run_all;
use crate::test::cargo_test;

/// Compares all verdicts.
///
/// # Errors
/// When a verdict differs without a listed reason, or protoc cannot be installed.
pub(crate) fn run() -> Result<()> {
    python::install_for_comparisons()?;
    let step = cargo_test(
        "verdicts of protoc",
        &["--test", "codegen_toolchains", "--", "--nocapture", "verdicts::"],
    );
    run_all(vec![step.env("QWERQ_VERDICTS", "all")])
}
