//! `cargo xtask verdicts`: thousands of small .proto texts, which the compiler must accept and
//! refuse as protoc does.
//!
//! The test itself (`codegen/tests/toolchains/verdicts`) takes a part of them in CI.

use anyhow::Result;

use crate::python;
use crate::step::run_all;
use crate::test::cargo_test;

/// Compares all verdicts.
///
/// # Errors
/// When one differs that has no reason, or when protoc cannot be installed.
pub(crate) fn run() -> Result<()> {
    python::install_for_comparisons()?;
    let step = cargo_test(
        "verdicts of protoc",
        &["--test", "codegen_toolchains", "--", "--nocapture", "verdicts::"],
    );
    run_all(vec![step.env("QWERQ_VERDICTS", "all")])
}
