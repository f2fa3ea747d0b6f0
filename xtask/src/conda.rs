//! Programs from conda-forge, each in an environment of its own below `target`.

use std::fs;

use anyhow::{Result, ensure};

use crate::step::{Outcome, Step, target_dir};

/// Installs a pinned package, such as `grpcurl=1.9.3`, into `target/NAME`. Missing micromamba is a
/// skip, or an error in CI.
///
/// # Errors
/// When it cannot be installed.
pub(crate) fn install(name: &str, package: &str) -> Result<()> {
    let folder = target_dir().join(name);
    let stamp = folder.join("is-complete");
    if fs::read_to_string(&stamp).is_ok_and(|installed| installed == package) {
        return Ok(());
    }
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }

    let create = ["create", "--quiet", "--yes", "--override-channels", "-c", "conda-forge", "-p"];
    match Step::new(name, "micromamba", &create).args([&folder]).args([package]).run()? {
        Outcome::Passed => fs::write(stamp, package)?,
        outcome => ensure!(outcome == Outcome::Skipped, "{package} cannot be installed"),
    }
    Ok(())
}
