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

    /// Any mention of the other file's name counts as an import, so a doubt repeats the test.
    fn may_depend_on(&self, other: &File) -> bool {
        let module = other.name.split('.').next().unwrap_or_default();
        // pytest loads conftest.py without an import.
        let is_loaded = module == "conftest" || self.text.contains(module);
        is_loaded && (self.is_test() || !other.is_test())
    }
}

/// Returns the names of the Python or TypeScript test files in `released` that must run. If the
/// shared cases have changed, these include the tests that read them.
///
/// # Errors
/// When `released` cannot be read.
pub(crate) fn find(released: &Path, current: &Path, cases_changed: bool) -> Result<Vec<String>> {
    let (mut pending, mut unchanged): (Vec<File>, Vec<File>) = compare(released, current)?
        .into_iter()
        .partition(|file| file.has_changed || (cases_changed && file.text.contains("suite/cases")));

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

/// Returns whether `current` has every file of `released`, with the same contents.
///
/// # Errors
/// When `released` cannot be read.
pub(crate) fn is_unchanged(released: &Path, current: &Path) -> Result<bool> {
    Ok(compare(released, current)?.iter().all(|file| !file.has_changed))
}

/// Reads the files under `released`, and compares each with the one under `current`.
fn compare(released: &Path, current: &Path) -> Result<Vec<File>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(released)? {
        let name = entry?.file_name();
        let (released, current) = (released.join(&name), current.join(&name));
        if released.is_dir() {
            if name != "__pycache__" {
                files.extend(compare(&released, &current)?);
            }
            continue;
        }
        let bytes = fs::read(released)?;
        files.push(File {
            name: name.to_string_lossy().into_owned(),
            text: String::from_utf8_lossy(&bytes).into_owned(),
            has_changed: fs::read(current).ok() != Some(bytes),
        });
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
        fs::write(current.path().join(changed), "pass").unwrap();
        find(released.path(), current.path(), changed == "cases").unwrap()
    }

    #[test]
    fn a_change_selects_the_tests_that_depend_on_it() {
        assert_eq!(after_changing("test_new.py"), [""; 0]);
        assert_eq!(after_changing("test_tls.py"), ["test_tls.py"]);
        assert_eq!(after_changing("jobs.py"), ["test_pool.py", "test_startup.py"]);
        assert_eq!(after_changing("conftest.py").len(), 4);
        assert_eq!(after_changing("cases"), ["test_suite.py"]);
    }
}
