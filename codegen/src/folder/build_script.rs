//! Warns a Cargo build script about the work that only `qwer-q gen` does.

use std::env;
use std::path::PathBuf;

use super::Folder;
use crate::config::Config;
use crate::output::lock_files::LOCK;

/// Prints the warnings in the form that Cargo shows. Does nothing outside a build script.
pub(super) fn warn(config: &Config, folder: &Folder) {
    // Cargo sets `NUM_JOBS` only for build scripts.
    let (Some(_), Some(package)) = (env::var_os("NUM_JOBS"), env::var_os("CARGO_MANIFEST_DIR"))
    else {
        return;
    };

    let mut services: Vec<String> = config.routers(folder).into_values().collect();
    services.sort();
    services.dedup();
    for service in services {
        println!(
            "cargo::warning=the job router of {service} is not generated, only its queues; use \
             `qwer-q gen` instead of a build script"
        );
    }

    let has_lock = PathBuf::from(package).ancestors().any(|dir| dir.join(LOCK).is_file());
    if !has_lock && !folder.contracts.is_empty() {
        println!(
            "cargo::warning=a build script writes no {LOCK}, which #[qwerq::consumer] and the other \
             attributes need; run `qwer-q gen`"
        );
    }
}
