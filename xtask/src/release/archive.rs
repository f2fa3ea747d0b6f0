//! Packs the binary as a downloadable archive with a checksum.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};

use super::platform::Platform;
use super::{VERSION, copy_from_root, empty_folder};
use crate::step::{Outcome, Step};

/// The archive's name.
pub(super) fn name(platform: &Platform) -> String {
    format!("qwer-q-{VERSION}-{}.tar.gz", platform.triple)
}

/// Packs the binary, and writes its checksum beside it, as `sha256sum --check` reads it.
pub(super) fn pack(platform: &Platform, binary: &Path, folder: &Path) -> Result<PathBuf> {
    let name = name(platform);
    let content = name.trim_end_matches(".tar.gz");
    let staged = empty_folder(folder.join(content))?;
    fs::copy(binary, staged.join("qwer-q"))
        .with_context(|| format!("copying {}", binary.display()))?;
    copy_from_root(&["LICENSE", "README.md", "CHANGELOG.md"], &staged)?;
    let outcome = Step::new("archive", "tar", &["-czf", &name, content]).directory(folder).run()?;
    ensure!(outcome == Outcome::Passed, "{name} cannot be packed");
    fs::remove_dir_all(&staged)?;
    let archive = folder.join(&name);
    let sum = Sha256::digest(fs::read(&archive)?);
    let sum = hex::encode(sum);
    fs::write(folder.join(format!("{name}.sha256")), format!("{sum}  {name}\n"))?;
    Ok(archive)
}
