//! The top of every page about one queue: its name, its kind, its problems, and the links to its
//! other pages.

use qwerq_broker::token::Right;
use qwerq_http::dashboard::ProblemView;
use qwerq_proto::{name, queue_option, wire};

use super::frame::ErrorPage;
use super::visit::Visit;

/// A page of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tab {
    Messages,
    Consumers,
    Contract,
    Options,
    Schedules,
    Publish,
}

/// A link to one of a queue's pages.
pub(super) struct TabView {
    pub(super) text: &'static str,
    pub(super) href: String,
    pub(super) is_current: bool,
}

/// The view model of `queue_head.html`.
pub(super) struct QueueHead {
    pub(super) name: String,
    /// The link to the parent page: its URL and its text.
    pub(super) up: (&'static str, &'static str),
    /// The router that the queue is a job type of.
    pub(super) router: Option<String>,
    /// Whether the queue is a job type whose rpc was removed.
    pub(super) has_left_router: bool,
    /// Empty if the queue has no owner.
    pub(super) owner: String,
    pub(super) is_stream: bool,
    pub(super) mode: String,
    pub(super) schema_mode: String,
    /// The queue's problems. `None` on the Messages tab, where the queue's main page lists them in
    /// full.
    pub(super) troubles: Option<Vec<ProblemView>>,
    /// The number of responders, or `None` if the queue does not accept calls.
    pub(super) responders: Option<u64>,
    /// Whether the queue accepts calls, and has no messages, groups or schedules.
    pub(super) is_only_called: bool,
    pub(super) tabs: Vec<TabView>,
    /// Links to the pages that add messages.
    pub(super) buttons: Vec<TabView>,
    /// The number of dead letters.
    pub(super) dead: u64,
    /// Whether the queue uses a named dead letter queue, or is one. The metrics of such a queue do
    /// not show which source its dead letters came from.
    pub(super) shares_dead_letters: bool,
    /// Whether the visitor may change the queue and its dead letters, and its contract. Pages offer
    /// only permitted actions.
    pub(super) may_manage: bool,
    pub(super) may_contract: bool,
    pub(super) may_monitor: bool,
}

impl QueueHead {
    /// Builds the header for `queue`, with `tab` selected.
    pub(super) async fn of(
        visit: &mut Visit,
        queue: &wire::QueueInfo,
        tab: Tab,
    ) -> Result<QueueHead, ErrorPage> {
        let is_dlq = name::is_dlq(&queue.name);
        let stats = visit.broker().stats_with_dead_letters(visit.caller(), &queue.name).await;
        let checked = visit.broker().check(&stats).into_iter().next().unwrap_or_default();
        let dead = checked.dead_letters;
        let options = queue.options.clone().unwrap_or_default();
        let shares_dead_letters = queue_option::dead_letter_queue(&options).is_some()
            || stats.first().is_some_and(|stats| stats.takes_dead_letters);
        let mode = options.mode.unwrap_or_default();
        let is_stream = mode == "stream";
        let may = |right| visit.caller().principal.may(right, &queue.name);
        let link = |of: Tab, text, suffix: &str, is_there: bool| {
            is_there.then(|| TabView {
                text,
                href: format!("/queues/{}{suffix}", queue.name),
                is_current: of == tab,
            })
        };
        // A responder never receives what is published to its queue.
        let is_only_called = checked.responders.is_some()
            && stats.first().is_some_and(|stats| {
                stats.has_no_messages() && stats.group_count == 0 && stats.schedules == 0
            });
        let tabs = [
            link(
                Tab::Messages,
                if is_only_called { "Calls" } else { "Messages" },
                "",
                may(Right::Monitor),
            ),
            link(Tab::Consumers, "Consumers", "/consumers", may(Right::Look)),
            link(
                Tab::Contract,
                "Contract",
                "/contract",
                !is_dlq && visit.caller().principal.knows(&queue.name),
            ),
            link(Tab::Options, "Options", "/options", may(Right::Manage)),
        ];
        let takes_messages = !is_dlq && !is_only_called;
        // The page also reads the queue's options.
        let may_open_publish = may(Right::Publish) && may(Right::Monitor);
        let buttons = [
            link(Tab::Schedules, "Schedules", "/schedules", takes_messages && may(Right::Look)),
            link(Tab::Publish, "Publish", "/publish", takes_messages && may_open_publish),
        ];
        Ok(QueueHead {
            name: queue.name.clone(),
            up: if is_stream { ("/streams", "Streams") } else { ("/", "Queues") },
            router: qwerq_proto::router::name_of(queue).map(str::to_owned),
            has_left_router: stats.first().is_some_and(|stats| stats.is_former_job),
            owner: queue.owner.clone(),
            is_stream,
            schema_mode: options.schema_mode.unwrap_or_default(),
            troubles: (tab != Tab::Messages)
                .then(|| checked.kinds().map(ProblemView::from).collect()),
            responders: checked.responders,
            is_only_called,
            tabs: tabs.into_iter().flatten().collect(),
            buttons: buttons.into_iter().flatten().collect(),
            dead,
            shares_dead_letters,
            may_manage: may(Right::Manage),
            may_contract: may(Right::Contract),
            may_monitor: may(Right::Monitor),
            mode,
        })
    }
}
