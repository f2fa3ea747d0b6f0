//! Finds the test files of the last release that differ from today's, or that depend on one that
//! does. Running the other files would only repeat today's tests.

use std::fs;
use std::path::Path;

use anyhow::Result;

/// A file in a test folder of the release.
struct File {
    name: String,
    text: String,
    has_changed: bool,
}

impl File {
    fn is_test(&self) -> bool {
        self.name.starts_with("test_") || self.name.ends_with(".test.ts")
    }

    fn names_any(&self, paths: &[&str]) -> bool {
        paths.iter().any(|path| self.text.contains(path))
    }

    /// Any mention of the other file's name counts as an import, so a doubt repeats the test.
    fn may_depend_on(&self, other: &File) -> bool {
        let module = other.name.split('.').next().unwrap_or_default();
        // pytest loads conftest.py without an import.
        let is_loaded = module == "conftest" || self.text.contains(module);
        is_loaded && (self.is_test() || !other.is_test())
    }
}

/// Returns the names of the Python or TypeScript test files in `released` that must run. These
/// include the tests that name one of the paths in `changed_data`.
///
/// # Errors
/// When `released` cannot be read.
pub(crate) fn find(released: &Path, current: &Path, changed_data: &[&str]) -> Result<Vec<String>> {
    let (mut pending, mut unchanged): (Vec<File>, Vec<File>) = compare(released, current)?
        .into_iter()
        .partition(|file| file.has_changed || file.names_any(changed_data));

    let mut names = Vec::new();
    while let Some(changed) = pending.pop() {
        pending.extend(unchanged.extract_if(.., |file| file.may_depend_on(&changed)));
        if changed.is_test() {
            names.push(changed.name);
        }
    }
    names.sort();
    Ok(names)
}

/// Returns whether `current` has every file of `released`, with the same contents. The two are
/// both files, or both folders.
///
/// # Errors
/// When `released` cannot be read.
pub(crate) fn is_unchanged(released: &Path, current: &Path) -> Result<bool> {
    Ok(compare(released, current)?.iter().all(|file| !file.has_changed))
}

/// Reads the file `released`, or the files under it, and compares each with the one in `current`.
fn compare(released: &Path, current: &Path) -> Result<Vec<File>> {
    if released.is_file() {
        let bytes = fs::read(released)?;
        return Ok(vec![File {
            name: released.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            text: String::from_utf8_lossy(&bytes).into_owned(),
            has_changed: fs::read(current).ok() != Some(bytes),
        }]);
    }

    let mut files = Vec::new();
    for entry in fs::read_dir(released)? {
        let name = entry?.file_name();
        if name != "__pycache__" {
            files.extend(compare(&released.join(&name), &current.join(&name))?);
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_changing(changed: &str) -> Vec<String> {
        let (released, current) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for (name, text) in [
            ("conftest.py", ""),
            ("jobs.py", ""),
            ("test_pool.py", "import jobs"),
            ("test_startup.py", "from test_pool import run"),
            ("test_suite.py", "glob('suite/cases')"),
            ("test_tls.py", ""),
        ] {
            fs::write(released.path().join(name), text).unwrap();
            fs::write(current.path().join(name), text).unwrap();
        }
        if changed.contains('/') {
            return find(released.path(), current.path(), &[changed]).unwrap();
        }
        fs::write(current.path().join(changed), "pass").unwrap();
        find(released.path(), current.path(), &[]).unwrap()
    }

    #[test]
    fn a_change_selects_the_tests_that_depend_on_it() {
        assert_eq!(after_changing("test_new.py"), [""; 0]);
        assert_eq!(after_changing("test_tls.py"), ["test_tls.py"]);
        assert_eq!(after_changing("jobs.py"), ["test_pool.py", "test_startup.py"]);
        assert_eq!(after_changing("conftest.py").len(), 4);
        assert_eq!(after_changing("suite/cases"), ["test_suite.py"]);
    }
}
