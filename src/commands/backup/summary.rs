//! Backup summaries and the progress bar, shared by `backup` and `restore`.

use indicatif::{HumanBytes, ProgressBar};
use qwerq_broker::backup::Manifest;
use qwerq_broker::restore::{Contents, DamagedMessages};
use qwerq_text::quantity::counted;
use qwerq_text::timestamp::format_ms;
use serde_json::{Value, json};

use crate::output::progress;

/// Creates a progress bar that counts a backup's messages.
pub(in crate::commands) fn bar(doing: &str, manifest: &Manifest) -> ProgressBar {
    let bar = progress::counter(
        &format!("{doing} {{wide_bar}} {{human_pos}} of {{human_len}} messages, {{eta}} left"),
        true,
    );
    bar.set_length(manifest.messages);
    bar
}

/// Formats the size of a backup, such as `3 queues with 1 message (20 B)`.
pub(in crate::commands) fn counts(manifest: &Manifest) -> String {
    format!(
        "{} with {} ({})",
        counted(manifest.queues, "queue", "queues"),
        counted(manifest.messages, "message", "messages"),
        HumanBytes(manifest.bytes)
    )
}

/// Returns a line for each range of damaged messages.
pub(in crate::commands) fn damaged(contents: &Contents) -> impl Iterator<Item = String> {
    contents.damaged.iter().map(|DamagedMessages { queue, delayed, first, last }| {
        let kind = if *delayed { "delayed message" } else { "message" };
        let which = if first == last {
            format!("{kind} {first}")
        } else {
            format!("{kind}s {first} to {last}")
        };
        format!("damaged on the broker's disk: queue {queue}, {which}")
    })
}

pub(in crate::commands) fn json(contents: &Contents) -> Value {
    let Contents {
        manifest,
        data_format,
        file_bytes,
        disk_bytes,
        due_schedules,
        tokens,
        expiring,
        damaged,
    } = contents;
    json!({
        "format": manifest.format,
        "data_format": data_format.0,
        "created_at": format_ms(manifest.created_at_ms),
        "broker_version": manifest.broker_version,
        "cluster_id": manifest.cluster_id,
        "queues": manifest.queues,
        "messages": manifest.messages,
        "bytes": manifest.bytes,
        "file_bytes": file_bytes,
        "disk_bytes": disk_bytes,
        "due_schedules": due_schedules,
        "tokens": tokens,
        "expiring": expiring,
        "damaged": damaged,
    })
}
