//! Installs the tools that turn a proto or Java output into a client, into `target/stubs`: protoc,
//! its gRPC plugins and the Java libraries. `sdk-templates/java/pom.xml` and `tests/grpc/stubs/go`
//! pin their versions.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Result, ensure};

use crate::step::{Outcome, Step, root, target_dir};
use crate::{conda, python};

const GRPCURL: &str = "grpcurl=1.9.3";

fn folder() -> PathBuf {
    target_dir().join("stubs")
}

/// Installs protoc, its plugin for Java, and the libraries of grpc-java. A missing tool is a skip,
/// or an error in CI.
///
/// # Errors
/// When one of them cannot be installed.
pub(crate) fn install_java() -> Result<()> {
    let class_path = format!("-Dmdep.outputFile={}", folder().join("class-path").display());
    let goals = [
        "dependency:copy@compilers",
        "dependency:unpack-dependencies@include",
        "dependency:build-classpath",
        &class_path,
    ];
    if maven("protoc and grpc-java", &goals)? {
        for program in ["protoc.exe", "protoc-gen-grpc-java.exe"] {
            fs::set_permissions(folder().join(program), fs::Permissions::from_mode(0o755))?;
        }
    }
    Ok(())
}

/// Also installs the plugins for Go, grpcio, `buf` and `grpcurl`.
///
/// # Errors
/// When one of them cannot be installed.
pub(crate) fn install_all() -> Result<()> {
    install_java()?;
    python::install_for_comparisons()?;
    conda::install("grpcurl", GRPCURL)?;
    let plugins = Step::new("protoc's plugins for Go", "go", &["install", "tool"])
        .env("GOBIN", folder())
        .directory(&root().join("tests/grpc/stubs/go"));
    ensure!(plugins.run()? != Outcome::Failed, "protoc's plugins for Go cannot be built");
    Ok(())
}

/// Installs google-java-format.
///
/// # Errors
/// When it cannot be installed.
pub(crate) fn install_formatter() -> Result<()> {
    maven("google-java-format", &["dependency:copy@formatter"]).map(drop)
}

/// Where google-java-format is.
pub(crate) fn formatter() -> PathBuf {
    folder().join("google-java-format.jar")
}

/// Returns false if Maven is missing.
fn maven(name: &str, arguments: &[&str]) -> Result<bool> {
    let tools = format!("-Dtools={}", folder().display());
    let step = Step::new(name, "mvn", &["--batch-mode", "--quiet", &tools]).args(arguments);
    let outcome = step.directory(&root().join("sdk-templates/java")).run()?;
    ensure!(outcome != Outcome::Failed, "{name} cannot be installed");
    Ok(outcome == Outcome::Passed)
}
