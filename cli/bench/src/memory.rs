//! Measures memory and disk usage when idle and with a backlog, and restart time after a kill.

use std::time::Duration;

use crate::load::{Load, Sample, Until};
use crate::process::{BrokerProcess, Launch};
use crate::publish;
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

/// What was measured; bytes unless the name says otherwise.
pub(crate) struct Memory {
    /// Resident, on an empty directory, before any client.
    pub(crate) idle: u64,
    /// Files of an empty directory.
    pub(crate) empty_files: u64,
    /// Messages queued when the rest was measured.
    pub(crate) queued: u64,
    /// Anonymous memory: what the broker allocated, without mapped files that the kernel may drop.
    pub(crate) queued_anonymous: u64,
    /// Files with them.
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
