//! If `serve` cannot access its data directory or TLS key, the error says how to fix that.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use crate::support::broker::binary;
use crate::support::certificates::Certificates;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout};

const NOBODY: u32 = 65_534;

fn chmod(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("the file is ours");
}

/// Runs `serve` on `folder/data`, and returns the error with which it exits.
fn serve_error(folder: &Path, flags: &[String]) -> String {
    let mut serve = Command::new(binary());
    // File permissions do not apply to root, so run a copy of the binary as an unprivileged user.
    if rustix::process::geteuid().is_root() {
        let copy = folder.join("qwer-q");
        fs::copy(binary(), &copy).expect("copied");
        chmod(folder, 0o755);
        serve = Command::new(copy);
        serve.uid(NOBODY).current_dir(folder);
    }

    let refused = serve
        .args(["serve", "--port", "0", "--metrics-port", "0", "--data-dir"])
        .arg(folder.join("data"))
        .args(flags)
        .finish();
    assert_eq!(refused.status.code(), Some(1));
    stderr(&refused)
}

#[test]
fn an_unusable_data_directory_is_reported_with_a_remedy() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("file");
    fs::write(&file, "").expect("the directory is ours");
    let uid = rustix::process::geteuid().as_raw();
    // Not even root can create a directory in /sys.
    for (data_dir, parts) in [
        (
            "/sys/qwerq".to_owned(),
            vec![format!("uid {uid} cannot write to /sys"), format!("chown -R {uid}")],
        ),
        (file.join("data").display().to_string(), vec!["Not a directory".to_owned()]),
    ] {
        let output = Command::new(binary())
            .args(["serve", "--port", "0", "--metrics-port", "0", "--data-dir", &data_dir])
            .env_remove("QWERQ_AUTH_TOKEN")
            .finish();
        assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(1), ""), "{data_dir}");
        let said = stderr(&output);
        contains_all(
            &said,
            &[
                &format!("error: cannot start on the data directory {data_dir}"),
                "choose another --data-dir",
            ],
        );
        contains_all(&said, &parts.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!(said.matches("os error").count(), 1, "the cause is said once: {said}");
    }
}

#[test]
fn a_data_directory_without_permissions_gets_a_recursive_chown_or_chmod_hint() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("data");
    fs::create_dir_all(data.join("store")).expect("the directory is ours");

    let remedy = if rustix::process::geteuid().is_root() {
        format!("owner of the whole data directory (chown -R {NOBODY} {})", data.display())
    } else {
        chmod(&data.join("store"), 0o555);
        format!("(chmod -R u+rwX {})", data.display())
    };
    let error = serve_error(directory.path(), &[]);
    contains_all(&error, &["cannot use", &remedy, "or choose another --data-dir"]);
}

#[test]
fn an_unreadable_tls_key_is_reported_with_a_remedy() {
    let certificates = Certificates::new();
    fs::create_dir(certificates.path("data")).expect("the directory is ours");
    chmod(&certificates.path("data"), 0o777);
    chmod(&certificates.path("broker.test.pem"), 0o644);
    chmod(&certificates.path("broker.test.key"), 0o000);

    let error = serve_error(&certificates.path("."), &certificates.flags());
    contains_all(&error, &["broker.test.key", "give the user that runs this process read access"]);
}
