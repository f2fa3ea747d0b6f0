//! The shell commands that replace auto-created queues with streams, and keep their messages.

use std::path::Path;

use qwerq_codegen::config::CONFIG;
use qwerq_text::shell_word;

use super::plan::{Plan, Run};
use crate::broker::BrokerArgs;

/// Returns the instructions for all queues that need a conversion, or `None` if none does.
///
/// The commands form one `&&` list, so that a failed dump deletes nothing. They refuse to overwrite
/// a dump, which after a partial run is the only copy of its messages.
pub(super) fn instructions(
    plans: &[Plan],
    run: &Run<'_>,
    config: &str,
    broker: &BrokerArgs,
) -> Option<String> {
    let mut dumps = Vec::new();
    let mut deletions = Vec::new();
    let mut loads = Vec::new();
    // A valid queue name needs no quoting.
    for Plan { queue, .. } in plans.iter().filter(|plan| plan.needs_conversion) {
        let command = |verb| broker.for_same_broker(&format!("qwer-q queue {verb} {queue}"));
        dumps.push(format!("(set -C; {} > {queue}.dump.jsonl)", command("dump")));
        deletions.push(format!("{} --yes", command("delete")));
        loads.push(format!("{} < {queue}.dump.jsonl", command("load")));
    }
    if dumps.is_empty() {
        return None;
    }

    let apply = broker.for_same_broker(&apply_command(run, config));
    let commands = [dumps, deletions, vec![apply], loads].concat().join(" &&\n  ");
    let token = if run.has_token { " with QWERQ_AUTH_TOKEN set" } else { "" };
    Some(format!(
        "to keep the messages, correct any other error, stop the publishers and consumers, and \
         run{token}:\n  {commands}\n\
         every group then receives them; groups and schedules that the file lacks are deleted"
    ))
}

/// Returns the command that repeats this run, without `--dry-run`.
fn apply_command(run: &Run<'_>, config: &str) -> String {
    let mut command = "qwer-q apply".to_owned();
    if Path::new(config) != Path::new(CONFIG) {
        command += &format!(" --config {}", shell_word(config));
    }
    if run.prunes {
        command += " --prune";
    }
    for (flag, queues) in [("--force", run.forced.0), ("--take-over", run.take_over.0)] {
        for queue in queues {
            command += &format!(" {flag} {}", shell_word(queue));
        }
    }
    command
}
