//! `contract breaking`: checks a repository's contracts for breaking changes against an earlier
//! revision, without a broker. It also validates qwerq.toml as `apply` would.
//!
//! `against` resolves the baseline, `revision` extracts it from git, `contracts` loads either
//! revision, and `annotation` marks lines in pull requests.

mod against;
mod annotation;
mod approval;
mod contracts;
mod removed_rpcs;
mod required_fields;
mod revision;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::Args;
use qwerq::SchemaFinding;
use qwerq_codegen::config::{CONFIG, Config, matches};
use qwerq_codegen::contract::ContractSource;
use qwerq_codegen::diagnostic::Diagnostics;
use qwerq_codegen::lock::LOCK;
use qwerq_contracts::StoredFiles;
use qwerq_contracts::compatibility::{REQUIRED_FIELD_RULE, Verdict, is_break};
use qwerq_core::QueueOptions;
use qwerq_core::options::Compatibility;
use qwerq_json::Finding;
use qwerq_text::quantity::counted;
use serde_json::{Value, json};

use self::against::Project;
use self::contracts::{Snapshot, Source, Unreadable, candidate};
use super::finding;
use crate::commands::apply::offline::Declared;
use crate::commands::r#gen::inference::{self, RequiredFields};
use crate::commands::r#gen::removed_rpcs::describe as describe_removed_rpc;
use crate::failure::Failure;
use crate::output::annotation::Where;
use crate::output::{Output, note_lines};

#[derive(Debug, Args)]
pub(super) struct BreakingArgs {
    /// Baseline to compare with: a git ref, a directory, or a qwerq.lock. For a branch, the merge
    /// base is used
    #[arg(long, value_name = "REF|PATH")]
    against: String,
    /// File that maps queues to message types; if it is missing, qwerq.lock in the same directory
    /// is used
    #[arg(long, value_name = "FILE", default_value = CONFIG)]
    config: PathBuf,
    /// Directory of .proto files to compare instead. If it has no qwerq.toml, each message type is
    /// a contract
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    from: Option<PathBuf>,
    /// Directory to search for imports of --from; can be repeated
    #[arg(short = 'I', long = "include", value_name = "DIR", requires = "from")]
    includes: Vec<PathBuf>,
    /// Compatibility rule as LEVEL[,DIRECTION], like the `compatibility` queue option; QUEUE=RULE
    /// applies to one queue. Can be repeated [default: as in qwerq.toml, else wire-json,full]
    #[arg(long, value_name = "[QUEUE=]RULE")]
    compatibility: Vec<QueueRule>,
    /// Validate qwerq.toml for `apply --prune`, which also removes settings made by hand
    #[arg(long)]
    prune: bool,
    /// Also print CI annotations that mark the affected lines in a pull request
    #[arg(long, value_enum, value_name = "WHERE", conflicts_with = "json")]
    annotations: Option<Where>,
    /// Print one JSON object per queue
    #[arg(long)]
    json: bool,
}

/// A compatibility rule for the queues that match a pattern.
#[derive(Debug, Clone)]
struct QueueRule {
    pattern: String,
    rule: Compatibility,
}

impl FromStr for QueueRule {
    type Err = String;

    fn from_str(text: &str) -> Result<QueueRule, String> {
        let (pattern, rule) = text.split_once('=').unwrap_or(("*", text));
        let rule = rule.parse::<Compatibility>().map_err(|error| error.to_string())?;
        Ok(QueueRule { pattern: pattern.to_owned(), rule })
    }
}

/// Returns a queue's rule: that of the last matching flag, else the one `declared` in qwerq.toml,
/// else the default.
fn rule_of(queue: &str, rules: &[QueueRule], declared: Option<Compatibility>) -> Compatibility {
    let named = rules.iter().rev().find(|rule| matches(&rule.pattern, queue));
    named
        .map(|named| named.rule)
        .or(declared)
        .unwrap_or_else(|| QueueOptions::for_new_queues().compatibility)
}

/// How a queue's contract compares with the baseline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    New,
    Removed,
    Same,
    Compatible,
    Breaking,
    /// It breaks the rule, but qwerq.toml approves that.
    Approved,
    /// The queue's owner made an incompatible change, and the project has downloaded it.
    Followed,
}

impl Standing {
    fn name(self) -> &'static str {
        match self {
            Standing::New => "new",
            Standing::Removed => "removed",
            Standing::Same => "same",
            Standing::Compatible => "compatible",
            Standing::Breaking => "breaking",
            Standing::Approved => "approved",
            Standing::Followed => "followed",
        }
    }
}

/// The result of checking one queue.
struct Checked {
    queue: String,
    standing: Standing,
    rule: Compatibility,
    findings: Vec<SchemaFinding>,
    /// The warning for a removed queue that was an rpc.
    removed_rpc: Option<SchemaFinding>,
}

pub(super) async fn run(args: &BreakingArgs) -> Result<(), Failure> {
    // The exit code must distinguish a breaking change from a failed comparison.
    let (now, mut base, mut checked) = compare(args).map_err(Failure::into_usage)?;
    let hints = approval::approve(args, &now, &mut checked).map_err(Failure::into_usage)?;
    let declared = std::mem::take(&mut base.declared);
    let mistakes = validate(args, &now, declared, &checked).await.map_err(Failure::into_usage)?;
    let mut output = Output::stdout();
    if args.json {
        for one in &checked {
            output.json(&one.json())?;
        }
    } else {
        print(&checked, &mut output)?;
        if args.annotations == Some(Where::Github) {
            annotation::print(&now, &checked, &mistakes, &mut output)?;
        }
    }

    let broken = checked.iter().filter(|one| one.standing == Standing::Breaking).count();
    let compared = format!("compared with {}", base.name);
    output.flush()?;
    if !mistakes.0.is_empty() {
        note_lines(mistakes.to_string());
    }

    if broken == 0 && mistakes.has_errors() {
        return Err(Failure::failed(format!("`qwer-q apply` would refuse this, {compared}")));
    }
    if broken == 0 {
        if !args.json {
            let verdict = passing_verdict(&checked);
            output.line(format!(
                "{}: {verdict}, {compared}",
                counted(checked.len() as u64, "contract", "contracts")
            ))?;
        }
        return output.flush();
    }

    let verb = if broken == 1 { "breaks its" } else { "break their" };
    let failure = Failure::failed(format!(
        "{} {verb} rule, {compared}",
        counted(broken as u64, "contract", "contracts")
    ));
    let failure = base.caveat.into_iter().chain(hints).fold(failure, Failure::context);
    Err(failure.next_step(
        "follow the `instead` suggestion; if nobody uses the old version any more, approve the \
         break with `approve_break` in qwerq.toml",
    ))
}

/// Sums up a check that has passed.
fn passing_verdict(checked: &[Checked]) -> String {
    let removed = checked.iter().filter(|one| one.removed_rpc.is_some()).count();
    let findings = checked.iter().flat_map(|one| &one.findings);
    let required: BTreeSet<_> =
        findings.filter(|it| it.rule == REQUIRED_FIELD_RULE).map(|it| &it.path).collect();
    if removed > 0 {
        format!(
            "any remaining callers of {} break",
            counted(removed as u64, "removed rpc", "removed rpcs")
        )
    } else if !required.is_empty() {
        let fields = counted(required.len() as u64, "required field", "required fields");
        format!("any older messages lack {fields}")
    } else if checked.iter().any(|one| one.standing == Standing::Approved) {
        "every break is approved".to_owned()
    } else {
        "nothing breaks".to_owned()
    }
}

fn compare(args: &BreakingArgs) -> Result<(Snapshot, against::Base, Vec<Checked>), Failure> {
    let required = match args.from {
        Some(_) => RequiredFields::new(),
        None => inference::required_fields(&args.config)?,
    };

    let annotated = |unreadable: Unreadable| {
        let folder = args.from.as_deref().or(args.config.parent()).unwrap_or(Path::new(""));
        let printed =
            args.annotations.map(|_| annotation::print_errors(folder, &unreadable.errors));
        printed.and_then(Result::err).unwrap_or_else(|| unreadable.into())
    };
    let (project, source) = match &args.from {
        Some(folder) => {
            (Project::Folder(folder), Source::of_folder(folder, &args.includes, &[]).map(Some))
        }
        None => (Project::Config(&args.config), Source::of_config(&args.config)),
    };
    let source = source.map_err(annotated)?.ok_or_else(|| nothing(args))?;
    let now = source.read().map_err(annotated)?.ok_or_else(|| nothing(args))?;
    let base = against::find(&args.against, project, &source)?;
    let queues = now.paired_with(&base.contracts);

    // A mistyped name would leave the queue to a weaker rule.
    let fits = |rule: &&QueueRule| {
        rule.pattern == "*" || queues.iter().any(|(queue, ..)| matches(&rule.pattern, queue))
    };
    if let Some(rule) = args.compatibility.iter().find(|rule| !fits(rule)) {
        return Err(Failure::usage(format!(
            "--compatibility: there is no queue `{}`",
            rule.pattern
        ))
        .next_step("correct the name; `*` stands for any characters"));
    }

    // A qwerq.toml without .proto files downloads all its contracts, so it cannot correct those
    // of other projects.
    let downloader = match source {
        Source::Lock(_) => contracts::config(&args.config)?,
        Source::Files { .. } => None,
    };
    let mut checked = Vec::new();
    // Holding the linked files spares linking them again for each queue that shares them.
    let contracts = queues.iter().flat_map(|(_, before, after)| before.iter().chain(after));
    let mut sets = BTreeSet::new();
    let shared: BTreeSet<_> = contracts
        .map(|it| it.descriptor_set.clone())
        .filter(|it| !sets.insert(it.clone()))
        .collect();
    let _linked: Vec<_> = shared.into_iter().map(StoredFiles::of_set).collect();

    for (queue, before, after) in queues {
        let rule = rule_of(&queue, &args.compatibility, now.rules.get(&queue).copied());
        let is_requested = args.compatibility.iter().any(|it| matches(&it.pattern, &queue));
        let is_foreign = downloader.as_ref().is_some_and(|config| !configures(config, &queue));
        let mut one = check(queue, before.as_ref(), after.as_ref(), rule)?;
        if is_foreign && !is_requested && one.standing == Standing::Breaking {
            one.standing = Standing::Followed;
        }
        if let (Some(removed), None) = (&before, &after) {
            one.removed_rpc = removed_rpcs::finding(&base, removed);
        }
        if let (Some(before), Some(after)) = (&before, &after)
            && one.standing != Standing::Same
        {
            one.findings.extend(required_fields::findings(&required, before, after));
        }
        checked.push(one);
    }
    Ok((now, base, checked))
}

/// Returns whether the file gives the queue options or schedules, as only its owner does.
fn configures(config: &Config, queue: &str) -> bool {
    config.queues().iter().any(|table| {
        let is_named = table.name.as_ref().is_some_and(|name| name.get_ref() == queue);
        is_named && !(table.options.is_empty() && table.schedules.is_empty())
    })
}

/// Runs the validation of `apply` against the earlier revision.
async fn validate(
    args: &BreakingArgs,
    now: &Snapshot,
    base: Declared,
    checked: &[Checked],
) -> Result<Diagnostics, Failure> {
    // These queues already have their compatibility verdict.
    let is_decided = |one: &&Checked| {
        one.standing == Standing::Breaking
            || args.compatibility.iter().any(|rule| matches(&rule.pattern, &one.queue))
    };
    let forced: Vec<String> =
        checked.iter().filter(is_decided).map(|one| one.queue.clone()).collect();
    let config = args.from.as_ref().map_or_else(|| args.config.clone(), |dir| dir.join(CONFIG));
    now.declared(&config)?.check(base, now.folder(), &forced, args.prune).await
}

fn nothing(args: &BreakingArgs) -> Failure {
    let failure = Failure::failed(format!(
        "there is neither {} nor a {LOCK} in its directory, so the contracts are not known",
        args.config.display()
    ));
    failure.next_step(
        "give a directory of .proto files with --from, or run `qwer-q gen` with a qwerq.toml once \
         and commit the result",
    )
}

fn check(
    queue: String,
    before: Option<&ContractSource>,
    after: Option<&ContractSource>,
    rule: Compatibility,
) -> Result<Checked, Failure> {
    let plain = |queue, standing| {
        Ok(Checked { queue, standing, rule, findings: Vec::new(), removed_rpc: None })
    };
    let (before, after) = match (before, after) {
        (Some(before), Some(after)) => (before, after),
        (None, _) => return plain(queue, Standing::New),
        (_, None) => return plain(queue, Standing::Removed),
    };
    if before.descriptor_set == after.descriptor_set
        && before.message_type == after.message_type
        && before.reply_type == after.reply_type
        && before.result_type == after.result_type
    {
        return plain(queue, Standing::Same);
    }

    let cannot = |error: &dyn std::fmt::Display| {
        Failure::failed(format!("the contracts of {queue} cannot be compared: {error}"))
    };
    let (before, was) = candidate(before).map_err(|error| cannot(&error))?;
    let (after, is) = candidate(after).map_err(|error| cannot(&error))?;
    let versions = [before.version];
    let verdict = Verdict::check(&after, &[before], &[]).map_err(|error| cannot(&error))?;
    let findings = verdict.findings(&versions, rule);
    let standing = match findings.iter().any(is_break) {
        // There can still be a finding, because a fingerprint does not cover the expressions of
        // predefined rules.
        _ if was == is => Standing::Same,
        true => Standing::Breaking,
        false => Standing::Compatible,
    };
    Ok(Checked { queue, standing, rule, findings, removed_rpc: None })
}

/// Prints each finding once with the affected queues, and then the result for each queue.
fn print(checked: &[Checked], output: &mut Output) -> Result<(), Failure> {
    for (finding, queues) in by_finding(checked) {
        finding::print(std::slice::from_ref(finding), output)?;
        output.line(format!(
            "    {}: {}",
            if queues.len() == 1 { "queue" } else { "queues" },
            queues.join(", ")
        ))?;
    }
    for finding in checked.iter().filter_map(|one| one.removed_rpc.as_ref()) {
        output.lines(&format!("warning: {}", describe_removed_rpc(finding)))?;
    }
    for one in checked {
        let Checked { queue, rule, .. } = one;
        match one.standing {
            Standing::Same => {}
            Standing::New => output.line(format!("{queue}: new"))?,
            Standing::Removed => output.line(format!(
                "{queue}: no longer here; a broker keeps the contract that it has"
            ))?,
            Standing::Compatible => output.line(format!("{queue}: changed, allowed by {rule}"))?,
            Standing::Breaking => output.line(format!("{queue}: breaks the rule {rule}"))?,
            Standing::Approved => {
                output.line(format!("{queue}: breaks the rule {rule}, which is approved"))?
            }
            Standing::Followed => {
                let breaks = one.findings.iter().filter(|finding| is_break(finding));
                let paths: Vec<&str> = breaks.map(|finding| finding.path.as_str()).collect();
                output
                    .line(format!("{queue}: follows its owner's change of {}", paths.join(", ")))?;
            }
        }
    }
    Ok(())
}

/// Returns the findings in queue order; the same change of a type that several queues carry is one
/// finding.
fn by_finding(checked: &[Checked]) -> Vec<(&SchemaFinding, Vec<&str>)> {
    let mut found: Vec<(&SchemaFinding, Vec<&str>)> = Vec::new();
    let mut places: BTreeMap<_, usize> = BTreeMap::new();
    for one in checked.iter().filter(|one| one.standing != Standing::Followed) {
        for finding in &one.findings {
            let sides = (finding.breaks_new_readers, finding.breaks_old_readers);
            let key = (&finding.rule, &finding.path, &finding.before, &finding.after, sides);
            let place = *places.entry(key).or_insert_with(|| {
                found.push((finding, Vec::new()));
                found.len() - 1
            });
            found[place].1.push(&one.queue);
        }
    }

    // List breaks first, as `contract check` does.
    found.sort_by_key(|(finding, _)| !is_break(finding));
    found
}

impl Checked {
    fn json(&self) -> Value {
        let findings: Vec<_> = self.findings.iter().chain(&self.removed_rpc).cloned().collect();
        let (breaks, warnings) = Finding::breaks_and_warnings(findings);
        json!({
            "queue": self.queue,
            "standing": self.standing.name(),
            "allowed": self.standing != Standing::Breaking,
            "compatibility": self.rule.to_string(),
            "breaks": breaks,
            "warnings": warnings,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_rule_that_names_a_queue_counts() {
        let rules: Vec<QueueRule> = ["source", "audit.*=none", "audit.orders=wire,backward"]
            .map(|text| text.parse().expect("a rule"))
            .into();
        for (queue, rule) in [
            ("orders", "source,full,last"),
            ("audit.x", "none,full,last"),
            ("audit.orders", "wire,backward,last"),
        ] {
            assert_eq!(rule_of(queue, &rules, None).to_string(), rule);
        }

        assert_eq!(rule_of("orders", &[], None).to_string(), "wire-json,full,last");
        assert!(
            "orders=everything"
                .parse::<QueueRule>()
                .expect_err("no such level")
                .contains("everything")
        );
    }
}
