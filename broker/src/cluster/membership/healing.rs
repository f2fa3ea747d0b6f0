//! Healing: a node with a damaged store or journal moves the files aside, and copies everything
//! from the leader. It has lost entries that it had acknowledged, so it must not help to elect a
//! leader that lacks them. Until it has caught up, it neither votes nor campaigns.
//!
//! The same holds for a node with an empty directory, which may have lost its disk. It has lost its
//! vote too; see `rejoin.rs`.
//!
//! The node has caught up when it has reached the commit index of a leader that has committed an
//! entry of its own term. Such a leader has everything that was ever acknowledged.

use crate::cluster::raft::hard_state::Healing;
use crate::cluster::raft::log::{Log, LogError};
use crate::cluster::raft::types::{LogId, Vote};
use crate::files::Files;

/// Records a leader's commit index. Call it after the leader's entries are synced. The first
/// suitable commit index becomes the target.
pub(crate) async fn note_commit_index<F: Files>(
    log: &Log<F>,
    leader: Vote,
    commit: Option<LogId>,
) -> Result<(), LogError> {
    if !log.is_healing() {
        return Ok(());
    }
    if let Some(Healing { until: None, .. }) = log.hard_state().healing
        && let Some(commit) = commit
            .filter(|commit| leader.committed && commit.leader_id.term == leader.leader_id.term)
    {
        tracing::info!(
            through = commit.index,
            "copying all committed entries from the other nodes"
        );
        log.change_hard_state(move |hard_state| {
            if let Some(healing) = &mut hard_state.healing {
                healing.until = Some(commit.index);
            }
        })
        .await?;
    }
    finish_if_caught_up(log).await
}

/// Ends the healing if the node has reached its target. It needs no leader for that.
pub(crate) async fn finish_if_caught_up<F: Files>(log: &Log<F>) -> Result<(), LogError> {
    if !log.is_healing() {
        return Ok(());
    }
    let Some(Healing { until: Some(until), last: others_had, .. }) = log.hard_state().healing
    else {
        return Ok(());
    };

    let last = log.at_most_synced(log.last());
    if last.is_some_and(|last| last.index >= until) && last >= others_had {
        log.change_hard_state(|hard_state| hard_state.healing = None).await?;
        tracing::info!(
            through = until,
            "this node has everything that was committed, and may vote"
        );
    }
    Ok(())
}
