//! Prints a plan and the errors in a file: as a diff, as JSON, and as annotations for a pull
//! request.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use qwerq_codegen::diagnostic::{Diagnostic, Diagnostics, Place, Severity};
use qwerq_contracts::compatibility::{describe, is_break};
use qwerq_json::Finding;
use qwerq_proto::controls::named;
use qwerq_proto::{Excerpt, printable};
use qwerq_text::quantity::counted;
use serde_json::{Value, json};

use super::ApplyArgs;
use super::check::harm::Harm;
use super::plan::{Action, Change, Kept, Kind, Plan, Undeclared};
use super::repeats::{self, PrintedDiffs, Shared};
use crate::broker::BrokerArgs;
use crate::commands::contract::print_findings;
use crate::commands::toml_keys;
use crate::failure::Failure;
use crate::output::annotation::{Annotator, Spot};
use crate::output::{Output, note, note_lines};

/// Maximum number of mistakes that an error lists.
const MISTAKES_MAX: usize = 50;

/// Maximum number of queues that each get a line for the same undeclared option.
const REPEATS_MAX: usize = 3;

pub(super) struct Report {
    output: Output,
    pub(super) is_json: bool,
    /// Whether the lines go to the log of the broker in this process.
    is_log: bool,
    /// Whether breaking changes are accepted although the user has not forced them.
    warns_of_breaks: bool,
    annotator: Option<Annotator>,
    printed_diffs: PrintedDiffs,
    /// The folders that the names of .proto files are relative to.
    pub(super) folders: Vec<PathBuf>,
    pub(super) config: String,
    /// The connection flags for suggested commands. `None` while the broker is starting.
    pub(super) broker: Option<BrokerArgs>,
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Kind::Queue => "queue",
            Kind::Contract => "contract",
            Kind::Group => "group",
            Kind::Schedule => "schedule",
            Kind::Filter => "filter",
            Kind::Option => "option",
            Kind::ScheduleKey => "schedule-key",
        }
    }

    /// Names the subject of a change, such as `group billing of orders`.
    fn subject(self, name: &str, queue: &str) -> String {
        match self {
            Kind::Queue => format!("queue {queue}"),
            Kind::Contract => format!("contract of {queue}"),
            Kind::Group | Kind::Schedule => format!("{} {name} of {queue}", self.word()),
            Kind::Filter => format!("filter of group {name} of {queue}"),
            Kind::Option => named(queue, name, None),
            Kind::ScheduleKey => Kind::Schedule.subject(name, queue),
        }
    }
}

impl Action {
    fn sign_and_word(self) -> (char, &'static str) {
        match self {
            Action::Create => ('+', "create"),
            Action::Update => ('~', "update"),
            Action::Delete => ('-', "delete"),
        }
    }
}

impl Report {
    pub(super) fn new(args: &ApplyArgs) -> Report {
        let folder = args
            .config
            .parent()
            .filter(|folder| *folder != Path::new(""))
            .unwrap_or(Path::new("."));
        let annotator = args.annotations.map(|_| Annotator::new(folder));
        Report {
            output: Output::stdout(),
            is_json: args.json,
            is_log: false,
            warns_of_breaks: false,
            annotator,
            printed_diffs: PrintedDiffs::default(),
            folders: Vec::new(),
            config: args.config.display().to_string(),
            broker: Some(args.broker.clone()),
        }
    }

    pub(super) fn to_log(config: &Path) -> Report {
        Report {
            output: Output::stdout(),
            is_json: false,
            is_log: true,
            warns_of_breaks: false,
            annotator: None,
            printed_diffs: PrintedDiffs::default(),
            folders: Vec::new(),
            config: config.display().to_string(),
            broker: None,
        }
    }

    pub(super) fn in_development(config: &Path, broker: &BrokerArgs) -> Report {
        Report {
            output: Output::stderr(),
            is_log: false,
            warns_of_breaks: true,
            broker: Some(broker.clone()),
            ..Report::to_log(config)
        }
    }

    fn line(&mut self, text: impl AsRef<str>) -> Result<(), Failure> {
        if self.is_log {
            tracing::info!("--apply: {}", text.as_ref());
            return Ok(());
        }
        self.output.line(text)
    }

    /// Prints the changes, and then the broker's settings that are not in the file.
    pub(super) fn plans(&mut self, plans: &[Plan]) -> Result<(), Failure> {
        self.changes(plans)?;

        let is_json = self.is_json;
        let key = |_: &Plan, it: &Undeclared| {
            (!is_json).then(|| undeclared_line(it, &it.kind.subject(&it.name, ""), ""))
        };
        let mut options: BTreeMap<String, Vec<(&str, &Undeclared)>> = BTreeMap::new();
        for shared in repeats::merge(plans, |plan| &plan.undeclared, key) {
            let Shared { plan, item, .. } = shared;
            if shared.others.is_empty()
                && !is_json
                && item.kind == Kind::Option
                && item.name.is_empty()
            {
                options.entry(undeclared_line(item, "", "")).or_default().push((&plan.queue, item));
                continue;
            }
            if shared.others.is_empty() {
                self.undeclared(&shared.plan.queue, shared.item)?;
                continue;
            }
            let jobs = format!("{} job types of {}", shared.others.len() + 1, shared.router);
            let subject = match shared.item.name.as_str() {
                "" => jobs,
                name => shared.item.kind.subject(name, &jobs),
            };
            self.line(
                undeclared_line(shared.item, &subject, &self.config) + self.remedy(shared.item),
            )?;
        }

        options.values().try_for_each(|queues| self.undeclared_option(queues))?;
        self.kept_settings(plans)?;

        for plan in plans {
            plan.leftover.map_or(Ok(()), |backlog| self.leftover(&plan.queue, backlog))?;
        }

        let mut printed = BTreeSet::new();
        let mut warnings: Vec<_> = plans.iter().flat_map(|plan| &plan.warnings).collect();
        if !self.is_json {
            warnings.extend(plans.iter().flat_map(|plan| &plan.expiry_warning));
        }
        for (place, text) in warnings {
            if printed.insert(text) {
                self.warning(place, "qwer-q apply", text)?;
            }
        }
        self.output.flush()
    }

    /// Prints the changes. In text output, a change that several job types of a router share is
    /// printed once.
    fn changes(&mut self, plans: &[Plan]) -> Result<(), Failure> {
        let is_json = self.is_json;
        let is_refresh = |plan: &Plan, change: &Change| {
            plan.is_job && plan.refreshes_files && change.kind == Kind::Contract && !is_json
        };
        let key = |plan: &Plan, change: &Change| match change.action {
            _ if is_json => None,
            _ if is_refresh(plan, change) => Some(Vec::new()),
            // Each new queue is listed with all of its settings.
            Action::Create if change.kind != Kind::Group => None,
            action => {
                let mut text =
                    vec![format!("{action:?} {}", change.kind.subject(&change.name, ""))];
                text.extend(lines(change, &mut PrintedDiffs::default()));
                text.extend(change.findings.iter().map(describe));
                Some(text)
            }
        };
        let mut changes = repeats::merge(plans, |plan| &plan.changes, key);
        changes.sort_by_key(|shared| is_refresh(shared.plan, shared.item));

        for Shared { plan, item: change, router, others } in changes {
            self.change(&plan.queue, change)?;
            if others.is_empty() {
                continue;
            }
            let more = counted(others.len() as u64, "more job type", "more job types");
            let (sign, _) = change.action.sign_and_word();
            self.line(if is_refresh(plan, change) {
                format!("~ the files of {more} of {router}")
            } else {
                format!("{sign} the same for {more} of {router}: {}", others.join(", "))
            })?;
        }

        for plan in plans {
            let mut findings = plan.changes.iter().flat_map(|change| &change.findings);
            if self.warns_of_breaks && !plan.is_break_approved && findings.any(is_break) {
                self.line(format!(
                    "warning: accepted a breaking change to {0}; `qwer-q apply` refuses it \
                     without `--force {0}`",
                    plan.queue
                ))?;
            }
        }
        Ok(())
    }

    /// Prints each kept setting once, with the queues that have it.
    fn kept_settings(&mut self, plans: &[Plan]) -> Result<(), Failure> {
        let mut queues: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
        for plan in plans.iter().filter(|_| !self.is_json) {
            for Kept { key, value } in &plan.kept {
                queues.entry((key, value)).or_default().push(&plan.queue);
            }
        }

        for ((key, value), queues) in queues {
            let value = Excerpt::<1_024>::from(toml_keys::written(&value.into()));
            let subject = match queues.len() - 1 {
                0 => format!("queue {}", queues[0]),
                more => format!("queue {} and {more} more", queues[0]),
            };
            self.line(format!(
                "? {key} = {value} of {subject} is not in {}, and stays",
                self.config
            ))?;
        }
        Ok(())
    }

    /// Prints the harms that do not stop the run, except those that the plans already warn of.
    pub(super) fn accepted(&mut self, harms: &[Harm], plans: &[Plan]) -> Result<(), Failure> {
        let is_in_plan = |harm: &Harm| {
            let plans = plans.iter().filter(|plan| plan.queue == harm.queue);
            let mut findings = plans.flat_map(|plan| &plan.changes).flat_map(|it| &it.findings);
            !harm.found.path.is_empty()
                && findings.any(|it| it.path == harm.found.path && !is_break(it))
        };
        for harm in harms.iter().filter(|harm| !is_in_plan(harm)) {
            let title = format!("{} ({})", harm.found.rule, harm.queue);
            let text = harm.describe();
            if self.is_json {
                note_lines(format!("warning: {text}"));
                continue;
            }
            self.output.lines(&format!("warning: {text}"))?;
            if let Some(annotator) = &self.annotator {
                self.output.line(annotator.line(
                    "warning",
                    Some(spot(&harm.place)),
                    &title,
                    &text,
                ))?;
            }
        }
        self.output.flush()
    }

    /// Prints the harms that stop the run.
    pub(super) fn harms(&mut self, harms: &[Harm]) -> Result<(), Failure> {
        for harm in harms {
            if self.is_json {
                self.output.json(&harm.json())?;
                continue;
            }
            let text = harm.describe();
            self.output.lines(&format!("break: {text}"))?;
            if let Some(annotator) = &self.annotator {
                let at = self.source_spot(&harm.found.source).unwrap_or_else(|| spot(&harm.place));
                let title = format!("{} ({})", harm.found.rule, harm.queue);
                self.output.line(annotator.line("error", Some(at), &title, &text))?;
            }
        }
        self.output.flush()
    }

    /// Resolves a finding's place in a .proto file.
    fn source_spot(&self, place: &str) -> Option<Spot> {
        Spot::of_finding(place, |name| {
            self.folders.iter().map(|folder| folder.join(name)).find(|path| path.is_file())
        })
    }

    /// Prints a warning about a place in the file. With `--json` it goes to stderr.
    pub(super) fn warning(
        &mut self,
        place: &Place,
        title: &str,
        text: &str,
    ) -> Result<(), Failure> {
        if self.is_json {
            note(format!("warning: {text}"));
            return Ok(());
        }
        self.line(format!("warning: {text}"))?;
        let Some(annotator) = &self.annotator else { return Ok(()) };
        self.output.line(annotator.line("warning", Some(spot(place)), title, text))
    }

    /// Prints a queue that the file no longer has.
    fn leftover(&mut self, queue: &str, backlog: u64) -> Result<(), Failure> {
        if self.is_json {
            return self.output.json(&json!({
                "action": "undeclared",
                "kind": "queue",
                "queue": queue,
                "name": null,
                "waiting": backlog,
            }));
        }
        let with = match backlog {
            0 => String::new(),
            _ => format!(" with {}", counted(backlog, "waiting message", "waiting messages")),
        };
        self.line(format!("? queue {queue} is not in {}, and stays{with}", self.config))
    }

    fn undeclared(&mut self, queue: &str, undeclared: &Undeclared) -> Result<(), Failure> {
        let Undeclared { kind, name, key, .. } = undeclared;
        if self.is_json {
            let mut object = json!({"action": "undeclared", "kind": kind.word(), "queue": queue, "name": (!name.is_empty()).then_some(name)});
            if let Some((key, value)) = key {
                (object["key"], object["value"]) = (json!(key), json!(value));
            }
            return self.output.json(&object);
        }

        let line = undeclared_line(undeclared, &kind.subject(name, queue), &self.config);
        self.line(line + self.remedy(undeclared))
    }

    /// Prints an option that several queues may have with the same value, such as an older default.
    fn undeclared_option(&mut self, queues: &[(&str, &Undeclared)]) -> Result<(), Failure> {
        if queues.len() <= REPEATS_MAX {
            return queues.iter().try_for_each(|(queue, option)| self.undeclared(queue, option));
        }
        let (first, option) = queues[0];
        let subject = format!("queue {first} and {} more", queues.len() - 1);
        self.line(undeclared_line(option, &subject, &self.config) + self.remedy(option))
    }

    /// Returns the ending for an undeclared setting's line. A log is read line by line, so each
    /// line there names the remedy.
    fn remedy(&self, undeclared: &Undeclared) -> &'static str {
        if self.is_log && undeclared.can_be_pruned() {
            "; `qwer-q apply --prune` removes it"
        } else {
            ""
        }
    }

    /// Prints only the contracts that have a break, for a run that is refused.
    pub(super) fn breaks(&mut self, plans: &[Plan]) -> Result<(), Failure> {
        for plan in plans {
            let mut broken =
                plan.changes.iter().filter(|change| change.findings.iter().any(is_break));
            broken.try_for_each(|change| self.change(&plan.queue, change))?;
        }
        self.output.flush()
    }

    /// Prints the closing summary line of the text output.
    pub(super) fn summary(&mut self, text: &str) -> Result<(), Failure> {
        if !self.is_json {
            self.line(text)?;
        }
        self.output.flush()
    }

    /// Prints the mistakes as JSON or annotations if requested. Returns `failure` with the mistakes
    /// added as text.
    pub(super) fn mistakes(&mut self, found: &Diagnostics, failure: Failure) -> Failure {
        let shown = Diagnostics(found.0.iter().take(MISTAKES_MAX).cloned().collect());
        for mistake in &shown.0 {
            let spot = mistake.place.as_ref().map(spot);
            // Ignore errors on stdout, because the returned failure matters more.
            if self.is_json {
                let (line, column) =
                    spot.as_ref().map_or((None, None), |spot| (spot.line, spot.column));
                let file = mistake.place.as_ref().map(|place| &place.file);
                let message = &mistake.message;
                let help = &mistake.help;
                let _ = self
                    .output
                    .json(&json!({"action": "error", "file": file, "line": line, "column": column, "message": message, "help": help}));
            } else if let Some(annotator) = &self.annotator {
                let _ = self.output.line(annotation(annotator, mistake));
            }
        }

        let _ = self.output.flush();
        let more = found.0.len() - shown.0.len();
        failure.excerpt(shown.to_string()).context(if more > 0 {
            format!("and {more} more")
        } else {
            String::new()
        })
    }

    fn change(&mut self, queue: &str, change: &Change) -> Result<(), Failure> {
        if self.is_json {
            return self.output.json(&change_json(queue, change));
        }
        let (sign, word) = change.action.sign_and_word();
        let subject = change.kind.subject(&change.name, queue);
        let lines = lines(change, &mut self.printed_diffs);
        self.line(format!("{sign} {subject}"))?;
        for line in &lines {
            self.line(line)?;
        }
        if self.is_log {
            return change.findings.iter().try_for_each(|finding| self.line(describe(finding)));
        }

        print_findings(&change.findings, &mut self.output)?;
        let Some(annotator) = &self.annotator else { return Ok(()) };
        let title = format!("{word} {subject}");
        let text = if lines.is_empty() { title.clone() } else { lines.join("\n") };
        self.output.line(annotator.line("notice", Some(spot(&change.place)), &title, &text))?;
        for finding in &change.findings {
            let at = self.source_spot(&finding.new_place).unwrap_or_else(|| spot(&change.place));
            // This is only a warning, because an unforced break is also reported as a mistake.
            self.output.line(annotator.line(
                "warning",
                Some(at),
                &format!("{} ({queue})", finding.rule),
                &describe(finding),
            ))?;
        }
        Ok(())
    }
}

/// Formats a mistake as a CI annotation.
pub(crate) fn annotation(annotator: &Annotator, mistake: &Diagnostic) -> String {
    let kind = if mistake.severity == Severity::Error { "error" } else { "warning" };
    let text = match &mistake.help {
        Some(help) => format!("{}\nhelp: {help}", mistake.message),
        None => mistake.message.clone(),
    };
    annotator.line(kind, mistake.place.as_ref().map(spot), "qwer-q apply", &text)
}

fn spot(place: &Place) -> Spot {
    Spot {
        file: PathBuf::from(&place.file),
        line: place.line_column.map(|at| at.0),
        column: place.line_column.map(|at| at.1),
    }
}

/// Formats the line for a setting of `subject` that is on the broker but not in the file `config`.
fn undeclared_line(undeclared: &Undeclared, subject: &str, config: &str) -> String {
    let key = match &undeclared.key {
        Some((key, Some(value))) => {
            format!("{key} = {} of ", Excerpt::<1_024>::from(toml_keys::written(value)))
        }
        Some((key, None)) => format!("{key} of "),
        None => String::new(),
    };
    let why = if undeclared.guards_messages {
        "; its default could delete messages, so only the file can reset it"
    } else {
        ""
    };
    format!("? {key}{subject} is not in {config}, and stays{why}")
}

/// Returns the lines below a change's heading, omitting diffs that were already `printed`.
fn lines(change: &Change, printed: &mut PrintedDiffs) -> Vec<String> {
    let mut lines = Vec::new();
    for value in &change.values {
        for (sign, side) in [('-', &value.before), ('+', &value.after)] {
            lines.extend(side.iter().map(|side| {
                format!(
                    "{sign}   {} = {}",
                    value.key,
                    Excerpt::<1_024>::from(toml_keys::written(side))
                )
            }));
        }
    }

    let (new, repeated): (Vec<_>, Vec<_>) =
        change.diffs.iter().partition(|diff| printed.insert(diff));
    for line in new.into_iter().flat_map(|diff| diff.lines()) {
        lines.push(format!("    {}", printable::line(line)).trim_end().to_owned());
    }

    if !repeated.is_empty() {
        let files = counted(repeated.len() as u64, "file changes", "files change");
        lines.push(format!("    {files} as shown above"));
    }

    lines.extend(change.notes.iter().map(|note| format!("    note: {note}")));
    lines
}

fn change_json(queue: &str, change: &Change) -> Value {
    let values = change
        .values
        .iter()
        .map(|value| json!({"key": value.key, "before": value.before, "after": value.after}));
    let (breaks, warnings) = Finding::breaks_and_warnings(change.findings.clone());
    json!({
        "action": change.action.sign_and_word().1,
        "kind": change.kind.word(),
        "queue": queue,
        "name": (!change.name.is_empty()).then_some(&change.name),
        "file": change.place.file,
        "line": change.place.line_column.map(|at| at.0),
        "values": values.collect::<Vec<_>>(),
        "breaks": breaks,
        "warnings": warnings,
        "notes": change.notes,
    })
}
