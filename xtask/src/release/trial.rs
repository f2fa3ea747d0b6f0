//! What the packages promise: each is installed from its file into an empty project, and generates a client there.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{VERSION, archive, empty_folder, folder, npm, pack};
use crate::step::{in_ci, is_installed};
use crate::tally::Tally;

const CONTRACT: &str = "syntax = \"proto3\";\npackage shop.v1;\n\nmessage Order {\n  string id = 1;\n}\n";
const QUEUES: &str = "[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n";

/// Packs the binary and tries each package. Without npm or Python it is skipped by name; in CI that is an error.
pub(super) fn run(binary: &Path, tally: &mut Tally) -> Result<()> {
    if let Some(tool) = ["npm", "python3", "tar"].into_iter().find(|tool| !is_installed(tool)) {
        ensure!(!in_ci(), "the packages cannot be tried: `{tool}` is not installed");
        println!("==> packages: Skipped: `{tool}` is not installed");
        tally.skip(format!("`{tool}` is not installed"));
        return Ok(());
    }
    let packed = pack(binary, &folder())?;
    let [archive, npm_binary, wheel] = packed.as_slice() else { unreachable!("pack makes three packages") };
    let npm_command = &npm::pack_command(&folder())?;
    for (name, trial) in [
        ("the archive runs where it is unpacked", from_archive(archive)),
        ("npx runs the command", from_npm(npm_binary, npm_command)),
        ("the wheel brings the command", from_wheel(wheel)),
    ] {
        trial.with_context(|| name.to_owned())?;
        println!("ok: {name}");
        tally.passed += 1;
    }
    Ok(())
}

fn from_archive(archive: &Path) -> Result<()> {
    let project = project("archive")?;
    let sums = archive.with_file_name(format!("{}.sha256", archive::name(super::Platform::here()?)));
    succeed(Command::new("sha256sum").arg("--check").arg(sums).current_dir(folder()))?;
    succeed(Command::new("tar").args(["--strip-components=1", "-xzf"]).arg(archive).current_dir(&project))?;
    generates(&project, |project| Command::new(project.join("qwer-q")))
}

fn from_npm(binary: &Path, command: &Path) -> Result<()> {
    let project = project("npm")?;
    fs::write(project.join("package.json"), "{ \"private\": true }")?;
    let install = ["install", "--no-audit", "--no-fund", "--omit=optional"];
    succeed(Command::new("npm").args(install).arg(binary).arg(command).current_dir(&project))?;
    generates(&project, |_| {
        let mut npx = Command::new("npx");
        npx.args(["--no-install", "qwerq-cli"]);
        npx
    })
}

fn from_wheel(wheel: &Path) -> Result<()> {
    let project = project("wheel")?;
    succeed(Command::new("python3").args(["-m", "venv", "venv"]).current_dir(&project))?;
    let pip = project.join("venv/bin/pip");
    succeed(Command::new(pip).args(["install", "--quiet", "--disable-pip-version-check", "--no-index"]).arg(wheel))?;
    generates(&project, |project| Command::new(project.join("venv/bin/qwerq-cli")))
}

/// An empty project with a contract.
fn project(name: &str) -> Result<PathBuf> {
    let project = empty_folder(folder().join("trial").join(name))?;
    fs::create_dir(project.join("proto"))?;
    fs::write(project.join("proto/order.proto"), CONTRACT)?;
    fs::write(project.join("proto/qwerq.toml"), QUEUES)?;
    Ok(project)
}

/// The command tells its version and writes a typed client.
fn generates(project: &Path, command: impl Fn(&Path) -> Command) -> Result<()> {
    let version = command(project).arg("--version").current_dir(project).output()?;
    let version = String::from_utf8_lossy(&version.stdout).into_owned();
    ensure!(version.contains(VERSION), "`--version` says {version:?}");
    succeed(command(project).args(["gen", "--lang", "typescript", "--from", "proto", "--out", "queues"]).current_dir(project))?;
    let queues = fs::read_to_string(project.join("queues/queues.ts"))?;
    ensure!(queues.contains("Order"), "queues.ts does not know the contract");
    Ok(())
}

fn succeed(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("{command:?}"))?;
    ensure!(status.success(), "{command:?} failed: {status}");
    Ok(())
}
