//! The platforms that packages are made for, and what each registry calls them.

use std::env::consts::{ARCH, OS};

use anyhow::{Context, Result};

/// An operating system on a kind of processor.
#[derive(Debug)]
pub(super) struct Platform {
    /// As Rust names it.
    pub triple: &'static str,
    /// As `std::env::consts` names it.
    os: &'static str,
    arch: &'static str,
    /// As Node.js names it, in `process.platform` and `process.arch`.
    pub node: (&'static str, &'static str),
    /// As wheels name it. A static binary runs with either C library.
    pub wheel: &'static [&'static str],
    /// As container images name it.
    pub image: Option<&'static str>,
}

pub(super) const PLATFORMS: [Platform; 4] = [
    Platform {
        triple: "x86_64-unknown-linux-gnu",
        os: "linux",
        arch: "x86_64",
        node: ("linux", "x64"),
        wheel: &["manylinux_2_17_x86_64", "musllinux_1_1_x86_64"],
        image: Some("amd64"),
    },
    Platform {
        triple: "aarch64-unknown-linux-gnu",
        os: "linux",
        arch: "aarch64",
        node: ("linux", "arm64"),
        wheel: &["manylinux_2_17_aarch64", "musllinux_1_1_aarch64"],
        image: Some("arm64"),
    },
    Platform {
        triple: "x86_64-apple-darwin",
        os: "macos",
        arch: "x86_64",
        node: ("darwin", "x64"),
        wheel: &["macosx_10_12_x86_64"],
        image: None,
    },
    Platform {
        triple: "aarch64-apple-darwin",
        os: "macos",
        arch: "aarch64",
        node: ("darwin", "arm64"),
        wheel: &["macosx_11_0_arm64"],
        image: None,
    },
];

impl Platform {
    /// Returns this machine's platform.
    pub(super) fn here() -> Result<&'static Platform> {
        let here = PLATFORMS.iter().find(|platform| platform.os == OS && platform.arch == ARCH);
        here.with_context(|| format!("no packages are made for {OS} on {ARCH}"))
    }
}
