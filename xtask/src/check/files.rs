//! Finds the files to check: all that are not ignored, generated, vendored or listed as exempt.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::step::Step;

/// The list of files that are exempt from formatters and linters.
const EXEMPT_FROM_LINTS: &str = "xtask/exempt/lints.txt";

/// The list of files that are exempt from type checkers.
const EXEMPT_FROM_TYPES: &str = "xtask/exempt/types.txt";

/// How to recognise the files of a language.
pub(super) struct Language {
    pub(super) extensions: &'static [&'static str],
    /// The programs that a script without an extension may name in its `#!` line.
    pub(super) interpreters: &'static [&'static str],
}

/// The files of a working tree, including those that have not been added to Git yet.
pub(super) struct Files {
    repository: PathBuf,
    paths: BTreeSet<PathBuf>,
    exempt_from_lints: BTreeSet<PathBuf>,
    exempt_from_types: BTreeSet<PathBuf>,
}

impl Files {
    /// Lists the files. Their paths are relative to `repository`.
    ///
    /// # Errors
    /// When Git fails, or an exemption names a file that does not exist.
    pub(super) fn list(repository: &Path) -> Result<Files> {
        let listed = Step::new("files", "git", &["ls-files", "-z", "--cached", "--others"])
            .args(["--exclude-standard", ":(attr:!linguist-generated !linguist-vendored)"])
            .directory(repository)
            .stdout()?;
        let mut paths: BTreeSet<PathBuf> = listed.split('\0').map(PathBuf::from).collect();
        // Git lists a deleted file until the deletion is staged.
        paths.retain(|path| repository.join(path).is_file());

        Ok(Files {
            repository: repository.to_owned(),
            paths,
            exempt_from_lints: read_exemptions(repository, EXEMPT_FROM_LINTS)?,
            exempt_from_types: read_exemptions(repository, EXEMPT_FROM_TYPES)?,
        })
    }

    /// Returns the files that the language's formatter and linter must accept.
    pub(super) fn to_lint(&self, language: &Language) -> Vec<&Path> {
        self.select(language, &self.exempt_from_lints)
    }

    /// Returns the files that the language's type checker must accept.
    pub(super) fn to_type_check(&self, language: &Language) -> Vec<&Path> {
        self.select(language, &self.exempt_from_types)
    }

    fn select(&self, language: &Language, exempt: &BTreeSet<PathBuf>) -> Vec<&Path> {
        let mut selected = Vec::new();
        for path in &self.paths {
            if !exempt.contains(path) && language.matches(&self.repository.join(path)) {
                selected.push(path.as_path());
            }
        }
        selected
    }
}

impl Language {
    fn matches(&self, path: &Path) -> bool {
        if let Some(extension) = path.extension() {
            return self.extensions.iter().any(|known| extension == *known);
        }
        let Some(line) = first_line(path) else { return false };
        line.starts_with("#!")
            && line.split(['/', ' ']).any(|word| self.interpreters.contains(&word))
    }
}

/// Returns `None` for a file that is empty or not text.
fn first_line(path: &Path) -> Option<String> {
    BufReader::new(File::open(path).ok()?).lines().next()?.ok()
}

/// Reads a list of exempt files. It cannot name a folder, which would exempt new files too.
fn read_exemptions(repository: &Path, list: &'static str) -> Result<BTreeSet<PathBuf>> {
    let text = fs::read_to_string(repository.join(list)).context(list)?;
    let mut paths = BTreeSet::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        ensure!(repository.join(line).is_file(), "{list}: {line} is not a file; remove its line");
        paths.insert(PathBuf::from(line));
    }
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHELL: Language = Language { extensions: &["sh"], interpreters: &["bash"] };

    fn repository(files: &[(&str, &str)]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        Step::new("init", "git", &["init", "--quiet"]).directory(folder.path()).stdout().unwrap();
        for (name, text) in files {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        folder
    }

    #[test]
    fn a_file_is_checked_unless_it_is_ignored_generated_or_exempt() {
        let repository = repository(&[
            (".gitattributes", "generated.sh linguist-generated\n"),
            (".gitignore", "ignored.sh\n"),
            (EXEMPT_FROM_LINTS, "# A comment.\r\nold.sh\r\n"),
            (EXEMPT_FROM_TYPES, "script\n"),
            ("generated.sh", ""),
            ("ignored.sh", ""),
            ("new folder/é.sh", ""),
            ("notes", "use bash\n"),
            ("old.sh", ""),
            ("script", "#!/usr/bin/env bash\n"),
        ]);

        let files = Files::list(repository.path()).unwrap();
        assert_eq!(files.to_lint(&SHELL), ["new folder/é.sh", "script"].map(Path::new));
        assert_eq!(files.to_type_check(&SHELL), ["new folder/é.sh", "old.sh"].map(Path::new));
    }

    #[test]
    fn an_exemption_for_a_folder_or_a_missing_file_is_refused() {
        for exemption in ["xtask", "missing.sh"] {
            let repository = repository(&[(EXEMPT_FROM_LINTS, exemption), (EXEMPT_FROM_TYPES, "")]);
            let error = Files::list(repository.path()).err().unwrap().to_string();
            assert!(error.contains(&format!("{exemption} is not a file")), "{error}");
        }
    }
}
