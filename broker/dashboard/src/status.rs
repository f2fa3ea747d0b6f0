//! View models for the problems that STATUS reports. `troubles.html` renders each with a title, a
//! cause, a main button and a menu of other remedies.
//!
//! The broker determines the problems and remedies. This module maps each suggested command to the
//! equivalent request or page.

use qwerq_broker::metrics::QueueStats;
use qwerq_broker::quantity::{bytes, count, counted};
use qwerq_broker::token::Right;
use qwerq_proto::report_text::{FAILING_CALLS, healthy_queues};
use qwerq_proto::wire;

use super::action::{Action, object};
use super::time::{Dated, Time};
use super::visit::Visit;

pub(super) struct StatusView {
    /// The problems, most severe first.
    pub(super) troubles: Vec<TroubleRow>,
    /// Findings that do not count as problems.
    pub(super) notes: Vec<TroubleRow>,
    pub(super) total: u64,
    /// How many queues there are, and how many are healthy.
    pub(super) summary: String,
    /// Facts about the broker: disk, memory, cluster, certificate and last backup.
    pub(super) machine: Vec<Dated>,
}

pub(super) struct TroubleRow {
    pub(super) kind: String,
    pub(super) severity: String,
    pub(super) queue: String,
    /// The queues of a merged problem.
    pub(super) queues: Vec<String>,
    pub(super) title: Vec<wire::Phrase>,
    pub(super) cause: Vec<wire::Phrase>,
    pub(super) since: Time,
    /// The command of the first remedy.
    pub(super) command: String,
    /// The first non-destructive remedy that the visitor may apply.
    pub(super) main: Option<Action>,
    pub(super) others: Vec<Action>,
}

impl StatusView {
    /// `queues` holds the job types of the routers that the problems name.
    pub(super) fn new(
        visit: &Visit,
        status: wire::StatusResponse,
        queues: &[QueueStats],
    ) -> StatusView {
        let row = |trouble: wire::Trouble| {
            let may_manage = std::iter::once(&trouble.queue)
                .chain(&trouble.queues)
                .all(|queue| visit.caller().principal.may(Right::Manage, queue));
            let mut actions: Vec<_> = trouble
                .remedies
                .iter()
                .filter_map(|remedy| action(&trouble, remedy, queues, may_manage))
                .collect();
            actions.dedup_by(|later, first| !later.href.is_empty() && later.href == first.href);
            let main = actions
                .iter()
                .position(|action| !action.is_destructive)
                .map(|at| actions.remove(at));
            let (mut title, cause) = split(trouble.phrases);
            let router = trouble.details.get("router");
            if let Some(name) = title.iter_mut().rfind(|phrase| Some(&phrase.text) == router) {
                "router".clone_into(&mut name.style);
            }

            TroubleRow {
                title,
                cause,
                main,
                others: actions,
                command: trouble
                    .remedies
                    .first()
                    .map(|remedy| remedy.command.clone())
                    .unwrap_or_default(),
                since: Time::short(trouble.since_ms.unwrap_or(0)),
                kind: trouble.kind,
                severity: trouble.severity,
                queue: trouble.queue,
                queues: trouble.queues,
            }
        };
        StatusView {
            machine: machine(&status),
            total: status.total,
            summary: summary(&status),
            troubles: status.troubles.into_iter().map(row).collect(),
            notes: status.notes.into_iter().map(row).collect(),
        }
    }

    /// Returns the problems, followed by the notes.
    pub(super) fn rows(&self) -> impl Iterator<Item = &TroubleRow> {
        self.troubles.iter().chain(&self.notes)
    }

    pub(super) fn headline(&self) -> String {
        if self.total == 0 {
            "No problems".to_owned()
        } else {
            counted(self.total, "problem", "problems")
        }
    }

    /// Whether every problem is shown, each in an entry of its own.
    pub(super) fn names_each(&self) -> bool {
        self.rest() == 0 && self.troubles.iter().all(|trouble| trouble.queues.is_empty())
    }

    /// Returns the number of problems that are not shown.
    pub(super) fn rest(&self) -> u64 {
        self.total.saturating_sub(self.troubles.len() as u64)
    }
}

/// Splits a problem's text into a title without final punctuation, and a capitalised cause.
fn split(mut title: Vec<wire::Phrase>) -> (Vec<wire::Phrase>, Vec<wire::Phrase>) {
    let end = title.iter().position(|phrase| phrase.style == "title-end").unwrap_or(title.len());
    let mut cause: Vec<_> = title.drain(end..).skip(1).collect();
    if let Some(last) =
        title.last_mut().filter(|last| last.style.is_empty() && last.text.ends_with('.'))
    {
        last.text.pop();
    }
    if let Some(letter) = cause
        .first_mut()
        .filter(|first| first.style.is_empty())
        .and_then(|first| first.text.get_mut(..1))
    {
        letter.make_ascii_uppercase();
    }
    (title, cause)
}

/// Counts the queues and streams that need attention, and the healthy ones.
fn summary(status: &wire::StatusResponse) -> String {
    let healthy = healthy_queues(status);
    if status.troubled_queues == 0 {
        return format!("{} healthy", counted(healthy, "queue", "queues"));
    }

    let affected = counted(status.troubled_queues, "queue needs", "queues need");
    format!("{affected} attention, {} healthy", count(healthy))
}

fn machine(status: &wire::StatusResponse) -> Vec<Dated> {
    let words = |before: String| Dated { before, ..Dated::default() };
    let dated = |before: &str, ms| Dated {
        before: before.to_owned(),
        time: Time::short(ms),
        after: ".".to_owned(),
    };
    let facts = [
        (status.disk_free_bytes > 0)
            .then(|| words(format!("The disk has {} free.", bytes(status.disk_free_bytes)))),
        (status.memory_limit_bytes > 0).then(|| {
            let [used, limit] = [status.memory_used_bytes, status.memory_limit_bytes].map(bytes);
            words(format!("The broker uses {used} of its {limit} of memory."))
        }),
        (!status.cluster.is_empty()).then(|| words(format!("Cluster: {}.", status.cluster))),
        status.certificate_until_ms.map(|ms| dated("The certificate is valid until ", ms)),
        status.last_backup_ms.map(|ms| dated("The last backup was at ", ms)),
    ];
    facts.into_iter().flatten().collect()
}

/// Converts a remedy to a button or link. Returns `None` if the visitor lacks the permission, or if
/// only the command line supports it.
fn action(
    trouble: &wire::Trouble,
    remedy: &wire::Remedy,
    queues: &[QueueStats],
    may_manage: bool,
) -> Option<Action> {
    let given = |name: &str| remedy.arguments.get(name).map(String::as_str);
    let queue = given("queue").unwrap_or(&trouble.queue);
    let group = given("group").unwrap_or(&trouble.group);
    let seq = given("seq").and_then(|seq| seq.parse::<u64>().ok());
    let page = |rest: &str| link(format!("/queues/{queue}{rest}"));
    // Like its command, a router's remedy also covers the job types without the problem.
    let job_types = |is_affected: fn(&QueueStats) -> bool| {
        let jobs = queues.iter().filter(|job| job.router() == given("router") && is_affected(job));
        jobs.map(|job| &*job.name).collect::<Vec<_>>()
    };
    let action = match remedy.action.split_once('-').unwrap_or((&remedy.action, "")) {
        ("cluster", _) => link("/cluster".to_owned()),
        ("queue", "create") if may_manage => link("/new".to_owned()),
        _ if queue.is_empty()
            || trouble.details.get("exists").is_some_and(|exists| exists == "false") =>
        {
            None
        }
        ("message", "show") => page(&format!("/message?seq={}", seq?)),
        ("message", "list") => page(&format!("?state={}", given("state").unwrap_or_default())),
        ("queue", "info") if trouble.kind == FAILING_CALLS => page("#calls"),
        ("queue", "refusals") => page("#refusals"),
        ("dlq", "list") => match given("router") {
            Some(router) => link(format!("/jobs?router={router}&state=dead")),
            None => page("?state=dead"),
        },
        // The messages that wait for a consumer may also be in backoff.
        ("peek", _) => page("?state=stored"),
        ("schema", _) => page("/contract"),
        ("schedule", _) => page("/schedules"),
        ("lane", "list" | "update") => page("/lanes"),
        ("explain", _) => page("/consumers#explain-title"),
        ("consume", _) | ("queue" | "group", "info" | "list") => page("/consumers"),
        _ if !may_manage => None,
        ("message", "release") => {
            let question =
                "This stops waiting for the missing parts, as the deadline would.".to_owned();
            post(
                queue,
                "/delayed/release",
                object([("delay_key", given("delay_key"))]),
                question,
                "The set is released.",
            )
        }
        ("message", "retry") if seq.is_none() && given("router").is_none() => {
            Some(Action::retry_all(queue, group))
        }
        ("message", "retry") if seq.is_none() => {
            let queues = job_types(|_| true).join(" ");
            Some(Action { queues, ..Action::retry_all("{queue}", group) })
        }
        ("message", verb) => Some(Action::on_message(verb, queue, group, seq?)),
        ("dlq", "redrive") => {
            let body = object(["group", "reason", "error"].map(|name| (name, given(name))));
            post(queue, "/dlq/redrive", body, String::new(), "")
        }
        ("dlq", _) => page("?state=dead"),
        ("queue", "resume") if given("router").is_some() => {
            let paused = job_types(|job| job.is_paused);
            Some(Action {
                path: "/api/v1/queues/{queue}/resume".to_owned(),
                queues: paused.join(" "),
                body: object([]),
                done: format!("Resumed {} job types.", paused.len()),
                ..Action::default()
            })
        }
        ("queue", "resume") => resume(queue, "/resume", object([])),
        ("group", "resume") => resume(queue, &format!("/groups/{group}/resume"), object([])),
        ("lane", "resume") => resume(
            queue,
            "/lanes/resume",
            object([("lane", given("lane")), ("group", given("group"))]),
        ),
        ("group", "update") => page(&format!("/group-options?group={group}")),
        ("group", _) => page("/consumers#manage-title")
            .map(|action| Action { is_destructive: remedy.action == "group-delete", ..action }),
        ("queue", _) => page("/options"),
        _ => None,
    };
    action.map(|action| Action {
        label: remedy.label.clone(),
        subject: given("router").unwrap_or(queue).to_owned(),
        command: remedy.command.clone(),
        ..action
    })
}

fn link(href: String) -> Option<Action> {
    Some(Action { href, ..Action::default() })
}

/// Returns a button that posts `body` to the route `rest` of a queue.
fn post(queue: &str, rest: &str, body: String, question: String, done: &str) -> Option<Action> {
    Some(Action {
        path: format!("/api/v1/queues/{queue}{rest}"),
        body,
        question,
        done: done.to_owned(),
        ..Action::default()
    })
}

fn resume(queue: &str, rest: &str, body: String) -> Option<Action> {
    post(queue, rest, body, String::new(), "Resumed.")
}
