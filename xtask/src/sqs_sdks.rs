//! Installs the AWS SDKs that the folders of tests/sqs/sdks pin.

use anyhow::{Result, ensure};

use crate::npm;
use crate::step::{Outcome, Step, root, target_dir};

/// Installs the packages for JavaScript and Java, and builds the Go program. A missing tool is a
/// skip, or an error in CI.
///
/// # Errors
/// When one of them cannot be installed.
pub(crate) fn install() -> Result<()> {
    let sources = root().join("tests/sqs/sdks");
    let built = target_dir().join("sqs-sdks");
    npm::install("SQS SDK for JavaScript", &sources.join("javascript"))?;
    let go = Step::new(
        "SQS SDK for Go",
        "go",
        &["build", "-o", &built.join("go").to_string_lossy(), "."],
    );
    ensure!(
        go.directory(&sources.join("go")).run()? != Outcome::Failed,
        "the program with the SQS SDK for Go cannot be built"
    );
    let class_path = format!("-Dmdep.outputFile={}", built.join("class-path").display());
    let java = Step::new(
        "SQS SDK for Java",
        "mvn",
        &["--batch-mode", "--quiet", "dependency:build-classpath", &class_path],
    );
    ensure!(
        java.directory(&sources.join("java")).run()? != Outcome::Failed,
        "the SQS SDK for Java cannot be installed"
    );
    Ok(())
}
