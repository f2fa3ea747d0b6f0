//! The tools that check the Helm chart: helm from conda-forge, and the decoder in
//! `tests/docs/kubernetes`, which uses the Kubernetes API types.

use std::fs;

use anyhow::{Result, ensure};

use crate::step::{Outcome, Step, root, target_dir};

const HELM: &str = "kubernetes-helm=4.2.0";

/// Installs helm into `target/helm`, and builds `target/kubernetes/decode`. Missing micromamba or
/// Go is a skip, or an error in CI.
///
/// # Errors
/// When one of them cannot be installed.
pub(crate) fn install() -> Result<()> {
    let folder = target_dir().join("helm");
    let stamp = folder.join("is-complete");
    if !fs::read_to_string(&stamp).is_ok_and(|installed| installed == HELM) {
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        let create = [
            "create",
            "--quiet",
            "--yes",
            "--override-channels",
            "-c",
            "conda-forge",
            "-p",
            &folder.to_string_lossy(),
            HELM,
        ];
        match Step::new("helm", "micromamba", &create).run()? {
            Outcome::Passed => fs::write(stamp, HELM)?,
            outcome => ensure!(outcome == Outcome::Skipped, "{HELM} cannot be installed"),
        }
    }

    let decoder = target_dir().join("kubernetes/decode");
    let build =
        Step::new("decoder of manifests", "go", &["build", "-o", &decoder.to_string_lossy(), "."]);
    ensure!(
        build.directory(&root().join("tests/docs/kubernetes")).run()? != Outcome::Failed,
        "the decoder of manifests cannot be built"
    );
    Ok(())
}
