//! The tools that check the Helm chart: helm from conda-forge, and the decoder in
//! `tests/docs/kubernetes`, which uses the Kubernetes API types.

use anyhow::{Result, ensure};

use crate::conda;
use crate::step::{Outcome, Step, root, target_dir};

const HELM: &str = "kubernetes-helm=4.2.0";

/// Installs helm into `target/helm`, and builds `target/kubernetes/decode`. Missing micromamba or
/// Go is a skip, or an error in CI.
///
/// # Errors
/// When one of them cannot be installed.
pub(crate) fn install() -> Result<()> {
    conda::install("helm", HELM)?;

    let decoder = target_dir().join("kubernetes/decode");
    let build =
        Step::new("decoder of manifests", "go", &["build", "-o", &decoder.to_string_lossy(), "."]);
    ensure!(
        build.directory(&root().join("tests/docs/kubernetes")).run()? != Outcome::Failed,
        "the decoder of manifests cannot be built"
    );
    Ok(())
}
