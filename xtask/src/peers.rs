//! `cargo xtask peers`: forwards its flags to the crate in `xtask/peers`, which is outside the
//! workspace.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;

use anyhow::{Context, Result};

use crate::step::{root, target_dir};

/// Arguments of `peers`.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
    flags: Vec<OsString>,
}

/// Builds the comparison and becomes its process, so that signals reach it.
///
/// # Errors
/// When cargo cannot be started.
pub(crate) fn run(args: &Args) -> Result<()> {
    let mut cargo = crate::cargo::command();
    cargo.args(["run", "--release", "--manifest-path"]).arg(root().join("xtask/peers/Cargo.toml"));
    cargo.arg("--target-dir").arg(target_dir().join("peers")).arg("--").args(&args.flags);
    Err(cargo.exec()).context("cannot start cargo")
}
