//! Recognises a JSON Schema file whose export is still running.
//!
//! With `export > model.json`, the shell empties the file before the exporter has even started. No
//! portable call tells whether a file is open for writing, so this goes by its contents and age.

use std::fs;
use std::path::Path;
use std::time::Duration;

/// How long an export may leave its file unchanged.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Returns whether the file has changed recently, and ends before its JSON does.
pub(super) fn is_being_written(path: &Path) -> bool {
    let Ok(modified) = fs::metadata(path).and_then(|metadata| metadata.modified()) else {
        return false;
    };
    // The clock of a mounted file system may be ahead of ours.
    let age = modified.elapsed().unwrap_or_else(|ahead| ahead.duration());
    if age > PAUSE_MAX || !path.is_file() {
        return false;
    }

    let Ok(contents) = fs::read(path) else { return false };
    serde_json::from_slice::<serde::de::IgnoredAny>(&contents).is_err_and(|error| error.is_eof())
}
