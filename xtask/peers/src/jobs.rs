//! Jobs a second through our TypeScript and Python clients, beside BullMQ and Dramatiq on Redis.
//! The programs are in `jobs/`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::process::Command;

use crate::brokers::Setup;
use crate::brokers::qwer_q::QwerQ;
use crate::brokers::redis::Redis;
use crate::report::{median, rounded};
use crate::root;
use crate::server::{Server, output};

/// A program that takes so much longer than it publishes hangs.
const TIMEOUT: Duration = Duration::from_secs(300);

/// The `appendfsync` of Redis in each column. The first column is QWER-Q.
const COLUMNS: [Option<&str>; 3] = [None, Some("always"), Some("everysec")];

/// A language, and the library that its users would pick instead of ours.
pub struct Language {
    name: &'static str,
    library: &'static str,
    interpreter: PathBuf,
    program: PathBuf,
    /// Arguments that follow the common ones.
    flags: &'static [&'static str],
}

/// Installs the pinned libraries, and compiles the TypeScript.
pub async fn install(home: &Path) -> Result<[Language; 3]> {
    let (folder, python) = (root().join("xtask/peers/jobs"), home.join("python/bin/python"));
    for package in [&root().join("sdk-templates/typescript/runtime"), &folder] {
        output(
            Command::new("npm")
                .args(["ci", "--silent", "--no-audit", "--prefer-offline"])
                .current_dir(package),
        )
        .await?;
    }
    output(Command::new("node").arg("node_modules/typescript/bin/tsc").current_dir(&folder))
        .await?;
    if !python.with_file_name("pip").exists() {
        output(Command::new("python3").args(["-m", "venv"]).arg(home.join("python"))).await?;
    }
    let pip = [
        "-m",
        "pip",
        "install",
        "--quiet",
        "--disable-pip-version-check",
        "--requirement",
        "requirements.txt",
    ];
    output(Command::new(&python).args(pip).current_dir(&folder)).await?;
    let script = folder.join("build/xtask/peers/jobs/jobs.js");
    Ok([
        Language {
            name: "TypeScript",
            library: "BullMQ",
            interpreter: "node".into(),
            program: script.clone(),
            flags: &[],
        },
        Language {
            name: "TypeScript, typed 1 KiB",
            library: "BullMQ",
            interpreter: "node".into(),
            program: script,
            flags: &["--typed"],
        },
        Language {
            name: "Python",
            library: "Dramatiq",
            interpreter: python,
            program: folder.join("jobs.py"),
            flags: &[],
        },
    ])
}

/// Measures the columns in turns, and returns their table in Markdown.
pub async fn compare(
    languages: &[Language],
    qwer_q: &Path,
    redis: &Path,
    setup: &Setup,
    rounds: usize,
) -> Result<String> {
    let mut table = "| jobs a second, 100 at a time | QWER-Q | on Redis, synced | on Redis, \
        `everysec` |\n|---|--:|--:|--:|\n"
        .to_owned();
    for language in languages {
        let mut rates: [Vec<[f64; 2]>; 3] = Default::default();
        for round in 0..rounds {
            eprintln!("round {} of {rounds}: jobs in {}", round + 1, language.name);
            for column in (0..COLUMNS.len()).map(|turn| (round + turn) % COLUMNS.len()) {
                let (server, library) = match COLUMNS[column] {
                    None => {
                        (Server::start::<QwerQ>(qwer_q, &setup.home, setup.cores).await?, "qwerq")
                    }
                    Some(policy) => {
                        let server =
                            Server::start::<Redis>(redis, &setup.home, setup.cores).await?;
                        Redis::set_appendfsync(server.port, policy).await?;
                        (server, language.library)
                    }
                };
                rates[column].push(
                    language.run(library, server.port, setup.duration).await.context(library)?,
                );
            }
        }
        for (index, step) in ["publish", "handle"].into_iter().enumerate() {
            let cells = rates
                .each_ref()
                .map(|column| rounded(median(column.iter().map(|round| round[index]).collect())));
            table += &format!(
                "| {}, beside {}: {step} | {} |\n",
                language.name,
                language.library,
                cells.join(" | ")
            );
        }
    }
    Ok(table)
}

impl Language {
    /// Jobs published and handled in a second.
    async fn run(&self, library: &str, port: u16, duration: Duration) -> Result<[f64; 2]> {
        rustix::fs::sync();
        let mut command = Command::new(&self.interpreter);
        command.arg(&self.program).args([
            library,
            &port.to_string(),
            &duration.as_secs_f64().to_string(),
        ]);
        command
            .args(self.flags)
            .env("PYTHONPATH", root().join("sdk-templates/python/runtime"))
            .env_remove("QWERQ_AUTH_TOKEN")
            .env_remove("FORCE_COLOR");
        let said = tokio::time::timeout(duration + TIMEOUT, output(&mut command))
            .await
            .context("the program does not end")??;
        let (published, handled) = said
            .trim()
            .split_once(' ')
            .with_context(|| format!("two rates are expected, not `{said}`"))?;
        Ok([published.parse()?, handled.parse()?])
    }
}
