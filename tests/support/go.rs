//! Go modules for generated code, with the one dependency that the runtime pins.
//!
//! The tests are skipped if Go is missing. In CI they fail instead.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::report::skipped;

/// `GOFLAGS` for a test that lets Go complete its `go.mod`. `-trimpath` lets builds in different
/// directories share Go's cache.
pub const FLAGS: &str = "-mod=mod -trimpath";

/// Returns true, and reports the test as skipped, if Go is not installed or cannot download the
/// client's modules.
///
/// # Panics
/// In CI, instead of skipping.
pub fn is_missing() -> bool {
    // The hooks module requires everything that the client does.
    let download = Command::new("go")
        .args(["mod", "download"])
        .current_dir(crate::root().join("sdk-templates/go/otel"))
        .output();
    let reason = match download {
        Ok(download) if download.status.success() => return false,
        Ok(download) => format!(
            "Go cannot download its modules: {}",
            String::from_utf8_lossy(&download.stderr).trim()
        ),
        Err(_) => "`go` is not installed".to_owned(),
    };
    skipped(&reason);
    true
}

/// Creates a temporary module with this import path.
pub fn module(import_path: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary directory");
    make_module(folder.path(), import_path);
    folder
}

/// Makes a folder a module with this import path.
pub fn make_module(folder: &Path, import_path: &str) {
    let runtime = crate::root().join("sdk-templates/go/runtime");
    let pinned = fs::read_to_string(runtime.join("go.mod")).expect("go.mod");
    let protobuf = pinned
        .lines()
        .find_map(|line| Some(&line[line.find("google.golang.org/protobuf ")?..]))
        .expect("the runtime requires protobuf");
    let manifest = format!("module {import_path}\n\ngo 1.27\n\nrequire {protobuf}\n");
    fs::write(folder.join("go.mod"), manifest).expect("written");
    fs::copy(runtime.join("go.sum"), folder.join("go.sum")).expect("copied");
}
