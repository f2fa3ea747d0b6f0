//! `gen verify`: checks whether the lock matches the broker's contracts and, if not, whether code
//! generated from the lock still works.
//!
//! The check runs locally. Generated code both publishes and consumes, so both directions are
//! checked regardless of the queue's rule.

use std::collections::BTreeMap;

use clap::Args;
use qwerq::{Client, ErrorCode, SchemaFinding, SchemaVersion};
use qwerq_codegen::contract::ContractSource;
use qwerq_contracts::compatibility::{Candidate, Verdict, is_break};
use qwerq_contracts::{Answer, Contract};
use qwerq_core::options::{Against, Compatibility, Direction, Level};
use qwerq_json::Finding;

use super::ConfigArgs;
use super::plan::{self, Plan};
use crate::broker::{self, BrokerArgs};
use crate::commands::contract::print_findings;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Print one JSON object per queue
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

/// How a queue's contract at the broker stands to the lock's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Same,
    Compatible,
    Breaking,
}

impl Standing {
    fn name(self) -> &'static str {
        match self {
            Standing::Same => "same",
            Standing::Compatible => "compatible",
            Standing::Breaking => "breaking",
        }
    }
}

/// The result of checking one queue.
struct Checked {
    queue: String,
    standing: Standing,
    what: String,
    findings: Vec<SchemaFinding>,
    /// The version of the lock's contract as the broker numbers it, and the active one; none where
    /// there is no such.
    locked: Option<u32>,
    active: Option<u32>,
}

impl Checked {
    fn new(queue: &str, standing: Standing, what: impl Into<String>) -> Checked {
        Checked {
            queue: queue.to_owned(),
            standing,
            what: what.into(),
            findings: Vec::new(),
            locked: None,
            active: None,
        }
    }

    fn json(&self) -> serde_json::Value {
        let (breaks, warnings) = Finding::breaks_and_warnings(self.findings.clone());
        serde_json::json!({
            "queue": self.queue,
            "standing": self.standing.name(),
            "what": self.what,
            "lock_version": self.locked,
            "broker_version": self.active,
            "breaks": breaks,
            "warnings": warnings,
        })
    }
}

pub(super) fn run(args: &VerifyArgs) -> Result<(), Failure> {
    let plan = Plan::of_config(&plan::config(&args.config.config)?, true)?;
    let lock = plan.lock()?;
    let checked = broker::block_on(check_all(args, &plan, lock.contracts()))?;
    let mut output = Output::stdout();
    for one in &checked {
        if args.json {
            output.json(&one.json())?;
            continue;
        }
        output.line(format!("{}: {}", one.queue, one.what))?;
        print_findings(&one.findings, &mut output)?;
    }
    output.flush()?;
    let pushes = plan.is_schema_first();
    match checked.iter().map(|one| one.standing).max().unwrap_or(Standing::Same) {
        Standing::Same => Ok(()),
        Standing::Compatible => Err(Failure::differs(
            "the broker's contracts differ from qwerq.lock; they are compatible",
        )
        .next_step(if pushes {
            "register the local contracts with `qwer-q gen push`, or copy the broker's contracts \
             into the repository"
        } else {
            "run `qwer-q gen`, and commit the result"
        })),
        Standing::Breaking => Err(Failure::breaks(
            "the broker's contracts break the code generated from qwerq.lock",
        )
        .next_step(if pushes {
            "run `qwer-q gen push --check` to see whether the local contracts can be registered; \
             otherwise copy the broker's contracts into the repository, regenerate the code, and \
             deploy it"
        } else {
            "run `qwer-q gen`, correct what no longer compiles, and deploy it"
        })),
    }
}

async fn check_all(
    args: &VerifyArgs,
    plan: &Plan,
    locked: &[ContractSource],
) -> Result<Vec<Checked>, Failure> {
    let client = args.broker.connect().await?;
    let active: BTreeMap<String, SchemaVersion> = client
        .list_schemas()
        .await?
        .into_iter()
        .map(|version| (version.queue.clone(), version))
        .collect();
    let mut checked = Vec::new();
    for contract in locked {
        checked.push(match active.get(&contract.queue) {
            None => missing(contract),
            Some(version) if version.fingerprint == contract.fingerprint[..] => {
                let number = Some(version.version);
                let what = format!("the same, version {}", version.version);
                Checked {
                    locked: number,
                    active: number,
                    ..Checked::new(&contract.queue, Standing::Same, what)
                }
            }
            Some(version) => check(&client, contract, version).await?,
        });
    }
    if !plan.is_schema_first() {
        let unlocked = active.keys().filter(|queue| {
            plan.wants(queue) && !locked.iter().any(|contract| contract.queue == **queue)
        });
        checked.extend(unlocked.map(|queue| Checked {
            active: Some(active[queue].version),
            ..Checked::new(queue, Standing::Compatible, "not in the lock yet")
        }));
    }
    client.close().await?;
    Ok(checked)
}

/// The broker has no contract of the queue. A lock that never saw a version number is only early.
fn missing(contract: &ContractSource) -> Checked {
    match contract.version {
        0 => Checked::new(&contract.queue, Standing::Compatible, "not registered yet"),
        version => {
            let what = format!("the broker has no contract, the lock has version {version}");
            Checked {
                locked: Some(version),
                ..Checked::new(&contract.queue, Standing::Breaking, what)
            }
        }
    }
}

/// Compares two contracts that are not the same.
async fn check(
    client: &Client,
    locked: &ContractSource,
    active: &SchemaVersion,
) -> Result<Checked, Failure> {
    let queue = &locked.queue;
    let refused = |error| broker::failure(error, Some(queue));
    let number = match client.schema_by_fingerprint(queue, &locked.fingerprint).await {
        Ok(schema) => Some(schema.version.version),
        Err(error) if error.code() == Some(ErrorCode::SchemaNotFound) => None,
        Err(error) => return Err(refused(error)),
    };
    let schema = client.schema(queue, Some(active.version)).await.map_err(refused)?;
    let options = client.queue_info(queue).await.map_err(refused)?.options.unwrap_or_default();
    let rule = rule(options.compatibility.as_deref());
    let answer = Answer::of(&active.reply_type, &active.result_type);
    let theirs =
        candidate(queue, active.version, &schema.descriptor_set, &active.message_type, answer)?;
    let known = number.unwrap_or(locked.version);
    let answer = Answer::either(locked.reply_type.as_deref(), locked.result_type.as_deref());
    let ours = candidate(queue, known, &locked.descriptor_set, &locked.message_type, answer)?;
    // A content that the broker has never seen is the newer one: what it adds was not removed.
    let (new, old) = if number.is_some() { (theirs, ours) } else { (ours, theirs) };
    let before = old.version;
    let verdict = Verdict::check(&new, &[old], &[])
        .map_err(|error| Failure::failed(format!("{queue}: cannot compare: {error}")))?;
    let findings = verdict.findings(&[before], rule);
    let breaks = findings.iter().any(is_break);
    let here = number.map_or_else(
        || "a content that is not registered".to_owned(),
        |number| format!("version {number}"),
    );
    let standing = if breaks { Standing::Breaking } else { Standing::Compatible };
    let what =
        format!("the lock has {here}, the broker version {}: {}", active.version, standing.name());
    Ok(Checked {
        findings,
        locked: number,
        active: Some(active.version),
        ..Checked::new(queue, standing, what)
    })
}

/// The queue's level in both directions; a queue that allows everything is checked as by default,
/// since code breaks all the same.
fn rule(of_queue: Option<&str>) -> Compatibility {
    let level = of_queue.and_then(|text| text.parse::<Compatibility>().ok()).map(|rule| rule.level);
    let level = level.filter(|level| *level != Level::None).unwrap_or(Level::WireJson);
    Compatibility { level, direction: Direction::Full, against: Against::Last }
}

fn candidate(
    queue: &str,
    version: u32,
    set: &[u8],
    message_type: &str,
    answer: Answer<'_>,
) -> Result<Candidate, Failure> {
    let contract = Contract::restore(set, message_type, answer).map_err(|error| {
        Failure::failed(format!("{queue}: cannot read version {version}: {error}"))
    })?;
    Ok(Candidate::of(version, &contract))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_directions_count_whatever_the_queue_allows() {
        for (of_queue, checked) in [
            (None, "wire-json,full,last"),
            (Some("none"), "wire-json,full,last"),
            (Some("wire,backward,all"), "wire,full,last"),
            (Some("source,forward"), "source,full,last"),
        ] {
            assert_eq!(rule(of_queue).to_string(), checked, "{of_queue:?}");
        }
    }
}
