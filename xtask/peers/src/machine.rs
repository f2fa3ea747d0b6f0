//! The machine: which cores server and client get, and the description that stands beside the
//! figures.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use tokio::process::Command;

use crate::report::rounded;
use crate::server::output;

/// One core each, chosen as `qwer-q bench` does.
#[derive(Clone, Copy)]
pub struct Cores {
    pub client: usize,
    pub server: usize,
}

impl Cores {
    pub fn available() -> Result<Cores> {
        let allowed = sched_getaffinity(None)?;
        let mut cores = (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core));
        let (Some(client), Some(server)) = (cores.next(), cores.next_back()) else {
            bail!("the comparison needs two cores")
        };
        Ok(Cores { client, server })
    }
}

/// Moves this thread to `core`. The threads and processes that it starts afterwards stay there.
pub fn pin(core: usize) -> Result<()> {
    let mut one = CpuSet::new();
    one.set(core);
    Ok(sched_setaffinity(None, &one)?)
}

/// Processor, memory, kernel, and the disk of `folder`.
pub async fn describe(folder: &Path) -> Result<String> {
    let processors = std::fs::read_to_string("/proc/cpuinfo")?;
    let model = field(&processors, "model name").unwrap_or(std::env::consts::ARCH);
    let cores = processors.lines().filter(|line| line.starts_with("processor")).count();
    let kind = if processors.contains(" hypervisor") { "virtual cores" } else { "cores" };
    let memory = std::fs::read_to_string("/proc/meminfo")?;
    let kibibytes: f64 = field(&memory, "MemTotal")
        .context("/proc/meminfo has no total")?
        .trim_end_matches(" kB")
        .parse()?;
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let kernel = kernel.trim().split('-').next().unwrap_or_default();
    let df = output(Command::new("df").arg("--output=fstype").arg(folder)).await?;
    let file_system = df.lines().last().unwrap_or_default();
    ensure!(
        file_system != "tmpfs",
        "{} is in memory, where a sync does nothing: set CARGO_TARGET_DIR to a disk",
        folder.display()
    );
    let (gibibytes, syncs) = (kibibytes / f64::from(1 << 20), rounded(syncs_per_second(folder)?));
    Ok(format!(
        "{model}, {cores} {kind}, {gibibytes:.0} GiB, Linux {kernel}, {file_system}.\n\
         Its disk takes {syncs} appends of 256 B with `fdatasync` a second."
    ))
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| Some(line.strip_prefix(name)?.split_once(':')?.1.trim()))
}

fn syncs_per_second(folder: &Path) -> Result<f64> {
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    let (started, mut syncs) = (Instant::now(), 0.0);
    while started.elapsed() < Duration::from_secs(1) {
        file.write_all(&[1; 256])?;
        file.as_file().sync_data()?;
        syncs += 1.0;
    }
    Ok(syncs / started.elapsed().as_secs_f64())
}
