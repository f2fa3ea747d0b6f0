//! `gen verify`: checks whether the lock matches the broker's contracts and, if not, whether code
//! generated from the lock still works.
//!
//! The check runs locally. Generated code both publishes and consumes, so both directions are
//! checked regardless of the queue's rule. It needs only the permissions of `gen`.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use qwerq::{ErrorCode, Schema, SchemaFinding, SchemaVersion};
use qwerq_codegen::contract::ContractSource;
use qwerq_codegen::lock::Lock;
use qwerq_contracts::compatibility::{Candidate, Reader, Verdict, allow_rollback, is_break};
use qwerq_contracts::{Answer, Contract, SchemaError};
use qwerq_core::options::{Against, Compatibility, Direction, Level, SchemaMode};
use qwerq_json::Finding;
use qwerq_proto::wire::QueueOptions;
use tokio::sync::OnceCell;

use super::contracts::{Linked, downloads, sorted_fingerprint};
use super::plan::{self, Plan};
use super::routers::are_siblings;
use super::skipped_version::{self, findings};
use super::{ConfigArgs, removed_rpcs};
use crate::broker::downloads::{CONTRACTS_IN_FLIGHT, Downloads};
use crate::broker::{self, BrokerArgs};
use crate::commands::contract::print_findings;
use crate::failure::Failure;
use crate::output::Output;

/// Why the broker refuses the code's messages even if the contracts are compatible.
const STRICT_REFUSAL: &str = "; the queue is strict, so it refuses this code's messages";
const UNSORTED_REFUSAL: &str = "; the queue is strict, and refuses the lock's fingerprint, which was \
    computed from unsorted options: run `qwer-q gen`, and deploy the result";
const RETIRED_REFUSAL: &str = "; the lock's version is retired, so its messages are refused";

/// The maximum number of earlier versions that help to place a contract unknown to the broker.
const EARLIER_MAX: usize = 20;

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Exit with 0 instead of 4 if the contracts differ but are compatible
    #[arg(long)]
    allow_compatible: bool,
    /// Print one JSON object per queue
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

/// How a queue's contract on the broker compares with the one in the lock.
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
    /// The broker's version numbers for the locked contract and for the active one, where they
    /// exist.
    locked: Option<u32>,
    active: Option<u32>,
    /// The finding that the queue's rpc is gone from its service.
    removed_rpc: Option<SchemaFinding>,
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
            removed_rpc: None,
        }
    }

    fn same(active: &SchemaVersion) -> Checked {
        let number = Some(active.version);
        let what = format!("the same, version {}", active.version);
        Checked {
            locked: number,
            active: number,
            ..Checked::new(&active.queue, Standing::Same, what)
        }
    }

    /// Notes that `apply` has removed the queue's rpc.
    fn note_removal(&mut self) {
        self.standing = Standing::Breaking;
        let instead = "stop using it, and list only the remaining rpcs in `queues`";
        self.what = format!("{}; its rpc was removed from the service", self.what);
        self.removed_rpc = Some(SchemaFinding {
            breaks_old_readers: true,
            ..removed_rpcs::finding(&self.queue, "nobody serves it", instead)
        });
    }

    fn json(&self) -> serde_json::Value {
        let findings = self.findings.iter().chain(&self.removed_rpc).cloned().collect();
        let (breaks, warnings) = Finding::breaks_and_warnings(findings);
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
    let checked = broker::block_on(check_all(args, &plan, &lock))?;
    let mut output = Output::stdout();
    for one in &checked {
        if args.json {
            output.json(&one.json())?;
            continue;
        }
        output.line(format!("{}: {}", one.queue, one.what))?;
        print_findings(&one.findings, &mut output)?;
        if let Some(finding) = &one.removed_rpc {
            output.lines(&format!("break: {}", removed_rpcs::describe(finding)))?;
        }
    }

    output.flush()?;
    let Some(worst) = checked.iter().max_by_key(|one| one.standing) else { return Ok(()) };
    let is_own = plan.is_schema_first() && !plan.fetches(&worst.queue, &lock);
    match worst.standing {
        Standing::Same => Ok(()),
        Standing::Compatible if args.allow_compatible => Ok(()),
        Standing::Compatible => Err(Failure::differs(
            "the broker's contracts differ from qwerq.lock; they are compatible",
        )
        .next_step(if is_own {
            "register the local contracts with `qwer-q apply`, or copy the broker's contracts \
             into the repository"
        } else {
            "run `qwer-q gen`, and commit the result"
        })),
        Standing::Breaking if worst.removed_rpc.is_some() => {
            Err(Failure::breaks(format!("the rpc of {} was removed from its service", worst.queue))
                .next_step(
                    "list only the rpcs that you still call in the output's `queues`, and run \
                     `qwer-q gen`",
                ))
        }
        Standing::Breaking => Err(Failure::breaks(
            "the broker's contracts break the code generated from qwerq.lock",
        )
        .next_step(if is_own {
            "register the local contracts if `qwer-q apply --dry-run` accepts them; otherwise \
             copy the broker's contracts into the repository, regenerate the code, and deploy it"
        } else {
            "run `qwer-q gen`, correct what no longer compiles, and deploy it"
        })),
    }
}

/// The broker's registry, and what the comparisons of all queues share.
struct Registry<'a> {
    downloads: Downloads<'a>,
    /// The options of a new queue.
    defaults: OnceCell<QueueOptions>,
    /// Keeps the descriptor sets linked, because the next queue may have the same one.
    linked: RefCell<Linked>,
}

impl Registry<'_> {
    fn candidate(
        &self,
        queue: &str,
        version: u32,
        set: &Bytes,
        message_type: &str,
        answer: Answer<'_>,
    ) -> Result<Candidate, Failure> {
        let unreadable = |error: SchemaError| {
            Failure::failed(format!("{queue}: cannot read version {version}: {error}"))
        };
        self.linked.borrow_mut().of_set(set).map_err(unreadable)?;
        let contract = Contract::restore(set, message_type, answer).map_err(unreadable)?;
        Ok(Candidate::of(version, &contract))
    }
}

async fn check_all(args: &VerifyArgs, plan: &Plan, lock: &Lock) -> Result<Vec<Checked>, Failure> {
    let locked = lock.contracts();
    let client = args.broker.connect().await?;
    let versions = client.list_schemas().await?;
    let is_selected = |queue: &str| {
        lock.contract(queue).is_some() && plan.wants(queue) && plan.fetches(queue, lock)
    };
    let active: BTreeMap<String, SchemaVersion> =
        versions.into_iter().map(|version| (version.queue.clone(), version)).collect();
    let registry = Registry {
        downloads: downloads(&client, lock),
        defaults: OnceCell::new(),
        linked: RefCell::default(),
    };
    let compare = async |contract: &ContractSource| match active.get(&contract.queue) {
        None => missing(&registry, contract).await,
        Some(version) if version.fingerprint == contract.fingerprint[..] => {
            Ok(Checked::same(version))
        }
        Some(version) => check(&registry, contract, version, subset(plan, &contract.queue)).await,
    };
    let wanted = locked.iter().filter(|contract| !is_skipped(plan, lock, &contract.queue));
    let comparisons = stream::iter(wanted.map(compare));
    let mut checked: Vec<Checked> = comparisons.buffered(CONTRACTS_IN_FLIGHT).try_collect().await?;

    for one in &mut checked {
        if let Some(change) = router_change(&one.queue, lock, &active) {
            one.standing = one.standing.max(Standing::Compatible);
            one.what = format!("{}; {change}", one.what);
        }
        if is_selected(&one.queue) && active.get(&one.queue).is_some_and(|it| it.rpc_removed) {
            one.note_removal();
        }
    }

    let unlocked = active.keys().filter(|queue| {
        plan.fetches(queue, lock) && !locked.iter().any(|contract| contract.queue == **queue)
    });
    checked.extend(unlocked.map(|queue| Checked {
        active: Some(active[queue].version),
        ..Checked::new(queue, Standing::Compatible, "not in the lock yet")
    }));
    client.close().await?;
    Ok(checked)
}

/// Returns whether every output that wants the queue left it out because of a conflict.
fn is_skipped(plan: &Plan, lock: &Lock, queue: &str) -> bool {
    let mut targets = plan.targets.iter().filter(|target| target.wants(queue)).peekable();
    targets.peek().is_some()
        && targets.all(|target| lock.skipped.contains(&(plan.name_of(target), queue.to_owned())))
}

/// Describes how the lock and the broker disagree about whether a queue is a job type.
fn router_change(
    queue: &str,
    lock: &Lock,
    active: &BTreeMap<String, SchemaVersion>,
) -> Option<&'static str> {
    // Job queues that were made with `contract register` have no router, and work all the same.
    let knows_router =
        || active.values().any(|it| !it.router.is_empty() && are_siblings(&it.queue, queue));
    match (lock.routers.contains_key(queue), !active.get(queue)?.router.is_empty()) {
        (true, false) if knows_router() => Some("the broker's router lacks this job type"),
        (false, true) => Some("the broker has it as a job type of a router"),
        _ => None,
    }
}

/// Returns the fields that the outputs read from a queue, or `None` if one of them reads all.
fn subset(plan: &Plan, queue: &str) -> Option<Vec<String>> {
    let targets = plan.targets.iter().filter(|target| target.wants(queue));
    let subsets: Option<Vec<_>> = targets.map(|target| target.subset.get(queue).cloned()).collect();
    Some(subsets?.concat()).filter(|fields| !fields.is_empty())
}

/// Returns the queue's schema mode and compatibility rule. Current brokers send both with the
/// `active` contract. Otherwise they need the `check` permission, or the defaults are assumed.
async fn options(
    registry: &Registry<'_>,
    queue: &str,
    active: Option<&Schema>,
) -> Result<QueueOptions, qwerq::Error> {
    if let Some(schema) = active.filter(|schema| !schema.schema_mode.is_empty()) {
        return Ok(QueueOptions {
            schema_mode: Some(schema.schema_mode.clone()),
            compatibility: Some(schema.compatibility.clone()),
            ..QueueOptions::default()
        });
    }
    let client = registry.downloads.client();
    match client.queue_info(queue).await {
        Ok(info) => Ok(info.options.unwrap_or_default()),
        Err(error)
            if matches!(error.code(), Some(ErrorCode::Forbidden | ErrorCode::QueueNotFound)) =>
        {
            let ask =
                async || Ok(client.list_queues_with_setup().await?.defaults.unwrap_or_default());
            registry.defaults.get_or_try_init(ask).await.cloned()
        }
        Err(error) => Err(error),
    }
}

fn is_strict(options: &QueueOptions) -> bool {
    matches!(options.schema_mode().parse(), Ok(SchemaMode::Strict))
}

/// Checks a locked contract whose queue has none on the broker. If the lock has no version number,
/// the contract is simply not registered yet.
async fn missing(registry: &Registry<'_>, contract: &ContractSource) -> Result<Checked, Failure> {
    Ok(match contract.version {
        0 if is_strict(&options(registry, &contract.queue, None).await?) => {
            let what = format!("not registered yet{STRICT_REFUSAL}");
            Checked::new(&contract.queue, Standing::Breaking, what)
        }
        0 => Checked::new(&contract.queue, Standing::Compatible, "not registered yet"),
        version => {
            let what = format!("the broker has no contract, the lock has version {version}");
            Checked {
                locked: Some(version),
                ..Checked::new(&contract.queue, Standing::Breaking, what)
            }
        }
    })
}

/// Compares two contracts that have different fingerprints.
async fn check(
    registry: &Registry<'_>,
    locked: &ContractSource,
    active: &SchemaVersion,
    subset: Option<Vec<String>>,
) -> Result<Checked, Failure> {
    let queue = &locked.queue;
    let downloads = &registry.downloads;
    let refused = |error| broker::failure(error, Some(queue));
    let registered = downloads.version_with(queue, &locked.fingerprint).await.map_err(refused)?;
    let schema = downloads.get(queue, active.version).await.map_err(refused)?;
    let options = options(registry, queue, Some(&schema)).await.map_err(refused)?;
    let mut refusal = match &registered {
        Some(version) if version.retired => RETIRED_REFUSAL,
        None if is_strict(&options) => STRICT_REFUSAL,
        _ => "",
    };
    let mut number = registered.map(|version| version.version);

    // The two may differ only in the order of the maps in their options.
    if number.is_none()
        && let Some(sorted) = sorted_fingerprint(locked).filter(|it| *it != locked.fingerprint)
    {
        let equivalent = downloads.version_with(queue, &sorted).await.map_err(refused)?;
        if refusal.is_empty() {
            number = equivalent.map(|version| version.version);
        } else if equivalent.is_some() {
            refusal = UNSORTED_REFUSAL;
        }
    }

    if number == Some(active.version) {
        return Ok(Checked::same(active));
    }

    let rule = rule(options.compatibility.as_deref());
    let answer = Answer::of(&active.reply_type, &active.result_type);
    let theirs = registry.candidate(
        queue,
        active.version,
        &schema.descriptor_set,
        &active.message_type,
        answer,
    )?;
    let known = number.unwrap_or(locked.version);
    let answer = Answer::either(locked.reply_type.as_deref(), locked.result_type.as_deref());
    let ours =
        registry.candidate(queue, known, &locked.descriptor_set, &locked.message_type, answer)?;
    let findings = match subset.filter(|_| known > 0) {
        Some(fields) => breaks_of_subset(ours, &theirs, fields, rule),
        None if number.is_none() => {
            let earlier = earlier_versions(registry, active).await?;
            skipped_version::compare(&ours, &theirs, &earlier, rule)
        }
        None => findings(&ours, &theirs, rule).map(|mut findings| {
            if known > active.version {
                allow_rollback(&mut findings);
            }
            findings
        }),
    };
    let findings =
        findings.map_err(|error| Failure::failed(format!("{queue}: cannot compare: {error}")))?;
    let breaks = !refusal.is_empty() || findings.iter().any(is_break);
    let here = number.map_or_else(
        || "a contract that is not registered".to_owned(),
        |number| format!("version {number}"),
    );
    let standing = if breaks { Standing::Breaking } else { Standing::Compatible };
    let what = format!(
        "the lock has {here}, the broker version {}: {}{refusal}",
        active.version,
        standing.name()
    );
    Ok(Checked {
        findings,
        locked: number,
        active: Some(active.version),
        ..Checked::new(queue, standing, what)
    })
}

/// Downloads the versions before the active one, newest first.
async fn earlier_versions(
    registry: &Registry<'_>,
    active: &SchemaVersion,
) -> Result<Vec<Candidate>, Failure> {
    let queue = &active.queue;
    let mut earlier = Vec::new();
    for number in (1..active.version).rev().take(EARLIER_MAX) {
        let Schema { version, descriptor_set, .. } =
            match registry.downloads.get(queue, number).await {
                // The numbers continue after a contract was deleted.
                Err(error) if error.code() == Some(ErrorCode::SchemaNotFound) => break,
                found => found.map_err(|error| broker::failure(error, Some(queue)))?,
            };
        let answer = Answer::of(&version.reply_type, &version.result_type);
        earlier.push(registry.candidate(
            queue,
            number,
            &descriptor_set,
            &version.message_type,
            answer,
        )?);
    }
    Ok(earlier)
}

/// Returns the changes that break code which reads only `fields`, as the broker determines them for
/// its clients. Replies and results are always read in full.
fn breaks_of_subset(
    locked: Candidate,
    active: &Candidate,
    fields: Vec<String>,
    rule: Compatibility,
) -> Result<Vec<SchemaFinding>, SchemaError> {
    let readers = [
        Reader { version: locked.version, fields: Some(fields), ..Reader::default() },
        Reader { version: locked.version, replies: true, ..Reader::default() },
    ];
    let verdict = Verdict::check(active, &[locked], &readers)?;
    let mut breaks = verdict.breaks(&readers[0], rule);
    // The rule allows removing a field with a reservation, but this code needs its value.
    for finding in &mut breaks {
        finding.breaks_old_readers |= !is_break(finding);
    }
    for finding in verdict.breaks(&readers[1], rule) {
        if is_break(&finding) && !breaks.contains(&finding) {
            breaks.push(finding);
        }
    }
    Ok(breaks)
}

/// Returns the queue's compatibility level, in both directions. The level `none` is replaced by the
/// default, because the code would break regardless of the rule.
fn rule(of_queue: Option<&str>) -> Compatibility {
    let level = of_queue.and_then(|text| text.parse::<Compatibility>().ok()).map(|rule| rule.level);
    let level = level.filter(|level| *level != Level::None).unwrap_or(Level::WireJson);
    Compatibility { level, direction: Direction::Full, against: Against::Last }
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
