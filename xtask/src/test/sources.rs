//! Finds files whose tests do not run because no `mod` line names the file, or a `cfg` excludes it.
//! Cargo reports neither.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

/// Checks the files beside and below each `main.rs` and `lib.rs`. `roots` has the first file of
/// each test binary, and its tests.
///
/// # Errors
/// Names the files that have tests, of which the binary has none.
pub(super) fn check(roots: &[(PathBuf, Vec<String>)]) -> Result<()> {
    let mut unseen = Vec::new();
    let with_modules =
        || roots.iter().filter(|(root, _)| root.ends_with("main.rs") || root.ends_with("lib.rs"));
    let folders: Vec<&Path> = with_modules().filter_map(|(root, _)| root.parent()).collect();
    for (root, tests) in with_modules() {
        for file in rust_files(root.parent().unwrap_or(root), &folders)? {
            let is_root = roots.iter().any(|(root, _)| *root == file);
            let text = fs::read_to_string(&file)?;
            let functions = test_functions(&text);
            let runs = |function: &&str| {
                tests.iter().any(|test| test.rsplit("::").next() == Some(function))
            };
            if !is_root && !functions.is_empty() && !functions.iter().any(runs) {
                unseen.push(file.display().to_string());
            }
        }
    }

    ensure!(
        unseen.is_empty(),
        "the tests of these files do not run; look for a missing `mod` line or a `cfg`: {}",
        unseen.join(", ")
    );
    Ok(())
}

/// The files below `folder`, except those in the folders of other binaries: a crate may lie in the
/// folder of another.
fn rust_files(folder: &Path, others: &[&Path]) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir()
            && entry.file_name() != "node_modules"
            && !others.contains(&entry.path().as_path())
        {
            files.extend(rust_files(&entry.path(), others)?);
        } else if entry.path().extension().is_some_and(|extension| extension == "rs") {
            files.push(entry.path());
        }
    }
    Ok(files)
}

/// The names of the functions that follow a test attribute. A file that names a system in a `cfg`
/// may have no test on this one.
fn test_functions(text: &str) -> Vec<&str> {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    if lines.iter().any(|line| line.starts_with("#[cfg(") && line.contains("target_os")) {
        return Vec::new();
    }
    let attributes = lines
        .iter()
        .enumerate()
        .filter(|(_, line)| **line == "#[test]" || line.starts_with("#[tokio::test"));
    attributes
        .filter_map(|(at, _)| {
            lines[at..].iter().find_map(|line| line.split_once("fn ")?.1.split('(').next())
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_file_that_no_binary_includes_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let main = folder.path().join("main.rs");
        fs::write(&main, "mod a;\n#[cfg(feature = \"b\")]\nmod b;\n").unwrap();
        fs::write(folder.path().join("a.rs"), "#[test]\nfn runs() {}\n").unwrap();
        fs::write(
            folder.path().join("b.rs"),
            "#[tokio::test(start_paused = true)]\nasync fn left_out() {}\n",
        )
        .unwrap();
        fs::write(folder.path().join("support.rs"), "fn helps() {}\n").unwrap();

        let error = check(&[(main.clone(), vec!["a::runs".to_owned()])]).unwrap_err().to_string();
        assert!(
            error.ends_with("b.rs") && !error.contains("a.rs") && !error.contains("support.rs"),
            "{error}"
        );
        check(&[(main, vec!["a::runs".to_owned(), "b::left_out".to_owned()])]).unwrap();
    }

    #[test]
    fn the_files_of_a_crate_inside_of_another_count_for_the_inner_one() {
        let folder = tempfile::tempdir().unwrap();
        let outer = folder.path().join("main.rs");
        let inner = folder.path().join("inner/lib.rs");
        fs::create_dir(folder.path().join("inner")).unwrap();
        fs::write(folder.path().join("inner/a.rs"), "#[test]\nfn runs() {}\n").unwrap();

        check(&[(outer.clone(), Vec::new()), (inner.clone(), vec!["a::runs".to_owned()])]).unwrap();
        check(&[(outer.clone(), Vec::new()), (inner, Vec::new())]).unwrap_err();
        check(&[(outer, Vec::new())]).unwrap_err();
    }
}
