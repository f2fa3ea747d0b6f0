//! Copies the working tree, for tasks that change sources before they build them.

use std::fs;
use std::path::Path;

use anyhow::Result;

use crate::step::root;

/// Copies what cargo needs, over whatever an earlier run left.
pub(crate) fn copy_sources(copy: &Path) -> Result<()> {
    if copy.exists() {
        fs::remove_dir_all(copy)?;
    }
    copy_folder(root(), copy)
}

fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    const LEFT_OUT: [&str; 3] = [".git", "node_modules", "target"];
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let name = entry.file_name();
        let kind = entry.file_type()?;
        if LEFT_OUT.iter().any(|left_out| name == *left_out) {
            continue;
        }
        let from = entry.path();
        let to = to.join(name);
        if kind.is_dir() {
            copy_folder(&from, &to)?;
        } else if kind.is_file() {
            fs::copy(&from, &to)?;
        }
    }
    Ok(())
}
