//! Keeps Prettier and oxfmt out of a TypeScript output.
//!
//! Neither has a comment that skips a whole file, but both use the configuration that is nearest to
//! a file. That replaces the project's configuration for the whole folder, so a folder with sources
//! of the user gets none.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::{MARK, Output, OutputError, is_ours, put, read};

/// The name, the comment sign and the settings of each configuration file.
const FILES: [(&str, &str, &str); 2] = [
    (".oxfmtrc.jsonc", "//", r#"{ "ignorePatterns": ["*"] }"#),
    (".prettierrc.yaml", "#", "requirePragma: true"),
];

/// How the names of all configuration files of the two formatters begin.
const CONFIGURATIONS: [&str; 4] = [".oxfmtrc", ".prettierrc", "oxfmt.config", "prettier.config"];

/// How the names of source files end. `.d.ts` must precede `.ts`.
const SOURCE_SUFFIXES: [&str; 13] = [
    ".d.ts", ".ts", ".tsx", ".mts", ".cts", ".js", ".jsx", ".mjs", ".cjs", ".vue", ".svelte",
    ".astro", ".css",
];

/// Writes the configuration files, or removes them if they no longer apply. [`Output::check`]
/// ignores them.
pub(super) fn configure(output: &Output, folder: &Path) -> Result<(), OutputError> {
    let sources = output.files.iter().map(|file| folder.join(&file.path));
    let generated: BTreeSet<PathBuf> =
        sources.filter(|path| path.extension().is_some_and(|it| it == "ts")).collect();
    let is_wanted = !generated.is_empty() && !has_own_files(folder, &generated);

    for (name, comment, settings) in FILES {
        let path = folder.join(name);
        let text = format!(
            "{comment} {MARK}: formatters skip this folder. Commit this file.\n{settings}\n"
        );
        match read(&path)? {
            Some(before) if !is_ours(&before) => {}
            Some(_) if !is_wanted => {
                fs::remove_file(&path).map_err(|error| OutputError::Io { path, error })?;
            }
            before if is_wanted && before.as_ref() != Some(&text) => put(&path, &text)?,
            _ => {}
        }
    }
    Ok(())
}

/// If `path` is a source file, returns the TypeScript file that it is, or that `tsc` compiles to it.
fn typescript_of(path: &Path) -> Option<PathBuf> {
    let name = path.file_name()?.to_str()?;
    let stem = SOURCE_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix))?;
    Some(path.with_file_name(format!("{stem}.ts")))
}

/// Returns whether the user has sources or a formatter's configuration in or below `dir`.
fn has_own_files(dir: &Path, generated: &BTreeSet<PathBuf>) -> bool {
    // Skip folders that cannot be listed.
    fs::read_dir(dir).into_iter().flatten().flatten().any(|entry| {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            let is_skipped = name.starts_with('.') || name == "node_modules";
            return !is_skipped && has_own_files(&path, generated);
        }

        let is_own_source = typescript_of(&path).is_some_and(|it| !generated.contains(&it));
        (is_own_source || CONFIGURATIONS.iter().any(|it| name.starts_with(it)))
            && !read(&path).is_ok_and(|text| text.is_some_and(|text| is_ours(&text)))
    })
}
