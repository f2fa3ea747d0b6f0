//! Measures memory and disk usage when idle and with a backlog, and restart time after a kill.

use std::time::Duration;

use crate::load::{Load, Sample, Until};
use crate::process::{BrokerProcess, Launch};
use crate::publish;
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

/// The results of one run. Sizes are in bytes.
pub(crate) struct Memory {
    /// Resident memory with an empty data directory, before any client connects.
    pub(crate) idle: u64,
    /// Disk usage of an empty data directory.
    pub(crate) empty_files: u64,
    /// Number of messages in the backlog.
    pub(crate) queued: u64,
    /// Anonymous memory with the backlog. This excludes mapped files, which the kernel may evict.
    pub(crate) queued_anonymous: u64,
    /// Disk usage with the backlog.
    pub(crate) queued_files: u64,
    pub(crate) ready_after_kill: Duration,
}

/// Fills one queue with `messages` messages on a broker of its own.
pub(crate) async fn run(
    launch: &Launch,
    load: &Load,
    sample: &Sample,
    messages: u64,
) -> Result<Memory, Failure> {
    let mut broker = BrokerProcess::start(launch)?;
    let idle = broker.memory_bytes("VmRSS")?;
    let empty_files = broker.file_bytes()?;
    let target = Target::of(&broker);
    let load = Load {
        queues: 1,
        connections: 1,
        rate: None,
        until: Until::Messages(messages),
        ..load.clone()
    };
    load.prepare(&target, sample, true).await?;
    let client = target.connect(load.window).await?;
    publish::publish(&[client], &load, sample).await?;
    let queued_anonymous = broker.memory_bytes("RssAnon")?;
    let queued_files = broker.file_bytes()?;
    let ready_after_kill = broker.crash_and_restart()?;
    let queued = depth(&Target::of(&broker), &load.queue_names()[0]).await?;
    if queued != messages {
        return Err(Failure::failed(format!(
            "{messages} messages were acknowledged, but {queued} remain after a kill and a restart"
        )));
    }
    Ok(Memory { idle, empty_files, queued, queued_anonymous, queued_files, ready_after_kill })
}

async fn depth(target: &Target, queue: &str) -> Result<u64, Failure> {
    let client = target.connect(1).await?;
    let info = client.queue_info(queue).await?;
    client.close().await?;
    Ok(info.depth)
}
