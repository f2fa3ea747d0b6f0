//! Where the servers come from. Each goes into a folder of its own, which needs no root and starts
//! no service.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tokio::process::Command;

use super::Peer;
use crate::server::output;
use crate::{cargo, root, target_dir};

const REDIS: &str = "8.8.0";
const NATS: &str = "2.15.3";
const RABBITMQ: &str = "4.2.5";

pub struct Installed {
    pub program: PathBuf,
    pub version: String,
}

impl Peer {
    /// Installs the server below `servers`, unless it is there. QWER-Q is `binary`, or else a
    /// release build.
    pub async fn install(self, servers: &Path, binary: Option<&Path>) -> Result<Installed> {
        let (name, version) = match self {
            Peer::QwerQ => return qwer_q(binary).await,
            Peer::Redis => ("redis-server", REDIS),
            Peer::Nats => ("nats-server", NATS),
            Peer::Rabbitmq => ("rabbitmq-server", RABBITMQ),
        };
        let folder = servers.join(format!("{name}-{version}"));
        let complete = folder.join("complete");
        if !complete.exists() {
            eprintln!("installing {name} {version} into {}", folder.display());
            if folder.exists() {
                std::fs::remove_dir_all(&folder)?;
            }
            output(&mut if self == Peer::Nats {
                go_install(&folder)
            } else {
                conda_forge(name, version, &folder)
            })
            .await?;
            std::fs::write(complete, "")?;
        }
        Ok(Installed { program: folder.join("bin").join(name), version: version.to_owned() })
    }
}

fn conda_forge(name: &str, version: &str, folder: &Path) -> Command {
    let mut micromamba = Command::new("micromamba");
    micromamba
        .args([
            "create",
            "--yes",
            "--quiet",
            "--override-channels",
            "--channel",
            "conda-forge",
            "--prefix",
        ])
        .arg(folder);
    micromamba.arg(format!("{name}=={version}"));
    micromamba
}

/// Builds NATS from its makers' Go module. The version in Debian 12 has no atomic batches.
fn go_install(folder: &Path) -> Command {
    let mut go = Command::new("go");
    go.args(["install", &format!("github.com/nats-io/nats-server/v2@v{NATS}")])
        .env("GOBIN", folder.join("bin"))
        .env("CGO_ENABLED", "0");
    go
}

async fn qwer_q(binary: Option<&Path>) -> Result<Installed> {
    let program = match binary {
        Some(binary) => {
            binary.canonicalize().with_context(|| format!("--binary {}", binary.display()))?
        }
        None => {
            output(
                Command::from(cargo::command())
                    .args(["build", "--release", "--package", "qwer-q"])
                    .current_dir(root()),
            )
            .await?;
            target_dir().join("release/qwer-q")
        }
    };
    let said = output(Command::new(&program).arg("--version")).await?;
    let version = said
        .trim()
        .strip_prefix("qwer-q ")
        .with_context(|| format!("{} is no qwer-q", program.display()))?
        .to_owned();
    Ok(Installed { program, version })
}
