//! Compiles the Rust client with the oldest version that it allows of each dependency.
//!
//! Cargo selects minimal versions only on nightly Rust, so a scratch crate pins them, as an
//! application would.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::step::{Step, root, target_dir};

/// The output of `cargo metadata`.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    dependencies: Vec<Dependency>,
    features: BTreeMap<String, Vec<String>>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    req: String,
    /// `None` for a normal dependency.
    kind: Option<String>,
    /// `None` for a crate of the workspace.
    source: Option<String>,
}

/// Writes the scratch crate, and returns the step that checks it.
pub(super) fn step() -> Result<Step> {
    let arguments = ["metadata", "--no-deps", "--format-version", "1"];
    let metadata: Metadata = serde_json::from_str(&Step::cargo("metadata", &arguments).stdout()?)?;

    let folder = target_dir().join("oldest-dependencies");
    fs::create_dir_all(folder.join("src"))?;
    fs::write(folder.join("src/lib.rs"), "")?;
    fs::write(folder.join("Cargo.toml"), metadata.manifest()?)?;

    // `Step::cargo` would add `--locked`, and this crate starts without a lock file.
    let step =
        Step::new("client with its oldest dependencies", "cargo", &["check", "--manifest-path"]);
    Ok(step.args([folder.join("Cargo.toml")]))
}

impl Metadata {
    /// Returns a manifest that enables all features of the client, and pins its dependencies.
    fn manifest(&self) -> Result<String> {
        let client = self.package("qwerq")?;
        let path = serde_json::to_string(&root().join("sdk-templates/rust/runtime"))?;
        let features: Vec<&String> = client.features.keys().collect();
        let mut manifest = format!(
            "[package]\nname = \"oldest\"\nedition = \"2024\"\n[workspace]\n[dependencies]\n\
             qwerq = {{ path = {path}, features = {features:?} }}\n"
        );

        for (name, version) in self.oldest_versions(client)? {
            manifest +=
                &format!("{name} = {{ version = \"={version}\", default-features = false }}\n");
        }
        Ok(manifest)
    }

    /// Returns the requirements of a package and of the workspace crates that it uses, by name.
    fn oldest_versions(&self, package: &Package) -> Result<BTreeMap<String, String>> {
        let mut versions = BTreeMap::new();
        for Dependency { name, req, kind, source } in &package.dependencies {
            if kind.is_some() {
                continue;
            }
            if source.is_none() {
                versions.extend(self.oldest_versions(self.package(name)?)?);
                continue;
            }

            let version = req.strip_prefix('^').filter(|version| version.split('.').count() == 3);
            let version = version.with_context(|| format!("{name} needs a version like 1.2.3"))?;
            versions.insert(name.clone(), version.to_owned());
        }
        Ok(versions)
    }

    fn package(&self, name: &str) -> Result<&Package> {
        let found = self.packages.iter().find(|package| package.name == name);
        found.with_context(|| format!("the workspace has no crate {name}"))
    }
}
