//! Groups dead letters by error for `kinds.html`. The broker counts in steps, and one page sums a
//! limited number of steps.

use qwerq_broker::quantity::{count, counted};
use qwerq_broker::timestamp;
use qwerq_proto::error_kind::Tally;
use qwerq_proto::{op, wire};

use super::action::object;
use super::frame::ErrorPage;
use super::search;
use super::time::Time;
use super::visit::Visit;

/// Maximum number of counting steps per page.
const STEPS_MAX: usize = 100;

/// Maximum number of error kinds shown.
const ROWS: usize = 20;

#[derive(Default)]
pub(super) struct Kinds {
    /// The error kinds, most frequent first.
    pub(super) rows: Vec<KindRow>,
    /// A sentence about the dead letters that the rows omit.
    pub(super) left_out: String,
    /// The URL that continues counting, if this page did not reach the end.
    pub(super) further: Option<String>,
    pub(super) searched: wire::Searched,
}

pub(super) struct KindRow {
    pub(super) count: String,
    /// The count as a percentage of the most frequent kind's count.
    pub(super) percent: u64,
    pub(super) reason: String,
    pub(super) error: String,
    pub(super) example: String,
    pub(super) first: Time,
    pub(super) last: Time,
    /// The URL that lists only these dead letters.
    pub(super) href: String,
    /// The JSON that selects these dead letters. It excludes any that arrived after they were
    /// counted.
    pub(super) body: String,
}

impl Kinds {
    /// Counts dead letters by error. `address` returns the URL of the page that shows a selection.
    pub(super) async fn count(
        visit: &mut Visit,
        wanted: &wire::DeadLetters,
        address: fn(&wire::DeadLetters) -> String,
    ) -> Result<Kinds, ErrorPage> {
        let mut tally = Tally::default();
        let mut searched = wire::Searched::default();
        let mut next = Some(wanted.from_seq);
        for _ in 0..STEPS_MAX {
            let Some(from_seq) = next else { break };
            let step = visit
                .ask(op::DeadLettersByError, &wire::DeadLetters { from_seq, ..wanted.clone() })
                .await?;
            for kind in step.kinds {
                tally.add(kind);
            }
            search::add(&mut searched, step.searched);
            next = step.next_seq;
        }

        let (mut all, others) = tally.finish();
        let rare = others + all.drain(all.len().min(ROWS)..).map(|kind| kind.count).sum::<u64>();
        let most = all.first().map_or(1, |kind| kind.count.max(1));
        let left_out = if rare == 0 {
            String::new()
        } else {
            format!("And {} with rarer errors.", counted(rare, "dead letter", "dead letters"))
        };
        let row = |kind: wire::DeadLetterKind| {
            let only = wire::DeadLetters {
                reason: kind.reason.clone(),
                error: Some(kind.error.clone()),
                ..wanted.clone()
            };
            KindRow {
                count: count(kind.count),
                percent: (kind.count * 100).div_ceil(most),
                first: Time::short(kind.first_ms),
                last: Time::short(kind.last_ms),
                href: address(&only),
                body: selection(
                    &only,
                    (wanted.from_seq > 0).then_some(kind.first_ms),
                    Some(kind.last_ms),
                ),
                reason: kind.reason,
                error: kind.error,
                example: kind.example,
            }
        };
        let further = next.map(|next| format!("{}&count_from={next}", address(wanted)));
        Ok(Kinds { rows: all.into_iter().map(row).collect(), left_out, further, searched })
    }

    pub(super) fn warning(&self) -> String {
        search::warning(self.searched.unevaluated, &self.searched.reason)
    }
}

/// Returns the REST request body that selects the same dead letters, from `first_ms` to `last_ms`
/// inclusive.
pub(super) fn selection(
    wanted: &wire::DeadLetters,
    first_ms: Option<u64>,
    last_ms: Option<u64>,
) -> String {
    let since = first_ms.map(timestamp::format_ms);
    let until = last_ms.map(|last_ms| timestamp::format_ms(last_ms.saturating_add(1)));
    let given = [("reason", &wanted.reason), ("group", &wanted.group), ("where", &wanted.filter)];
    let given =
        given.map(|(name, value)| (name, Some(value.as_str()).filter(|value| !value.is_empty())));
    object(given.into_iter().chain([
        ("error", wanted.error.as_deref()),
        ("since", since.as_deref()),
        ("until", until.as_deref()),
    ]))
}
