//! The one path of every request that changes options, filters, contracts or schedules:
//!
//! 1. `draft.rs` reads the parts of the definition that the request concerns, and edits them.
//! 2. [`Committer::judge`] gets the verdict. If that is costly, it hands the case to the
//!    connection, which sends the command again with the ruling.
//! 3. `commit.rs` writes the entries in one batch.
//!
//! `request.rs` handles DEFINE. The handlers of the other requests only build an edit and a reply.

mod commit;
pub(super) mod draft;
mod request;
mod usage;

use qwerq_definition::rule::Protected;
use qwerq_definition::{Change, harm, validate};
use qwerq_proto::wire;

use self::draft::Draft;
use crate::change::review::Case;
use crate::shard::admin::committer::Committer;
use crate::shard::change::Review;
use crate::shard::connections::reply::{Handled, NoReply};

impl Committer<'_> {
    /// Returns the case of each draft with its ruling. Without `protected`, the drafts are only
    /// validated.
    pub(in crate::shard::admin) fn judge(
        &self,
        drafts: Vec<Draft>,
        protected: Option<Protected>,
        review: &mut Review,
    ) -> Handled<Vec<Case>> {
        let planner = self.planner();
        let mut cases = planner.cases(drafts, protected, review);
        let reviewed = std::mem::take(&mut review.cases);
        if reviewed.len() == cases.len()
            && reviewed.iter().zip(&cases).all(|(old, new)| is_same(&old.change, &new.change))
        {
            return Ok(cases
                .into_iter()
                .zip(reviewed)
                .map(|(case, old)| adopt(case, old))
                .collect());
        }

        let is_costly =
            |case: &Case| review.is_define || case.asks() || case.change.rechecks_schedules();
        if cases.iter().any(is_costly)
            && let Some(connection) = review.connection.take()
        {
            for case in cases.iter_mut().filter(|case| case.protected.is_some()) {
                planner.fill_usage(case, review);
            }
            drop(connection.send(cases));
            return Err(NoReply::Deferred);
        }
        for case in &mut cases {
            case.validate();
        }
        Ok(cases)
    }

    /// Like [`Self::judge`], for a request about one queue. It fails at once if the edit does.
    pub(in crate::shard::admin) fn judge_one(
        &self,
        draft: Draft,
        protected: Option<Protected>,
        review: &mut Review,
    ) -> Handled<Case> {
        if let Some(mistake) = draft.mistakes.first() {
            return Err(mistake.error.clone().into());
        }
        Ok(self.judge(vec![draft], protected, review)?.remove(0))
    }

    /// Judges and commits an edit of options, groups or schedules.
    pub(in crate::shard::admin) fn change(
        &mut self,
        draft: Draft,
        refuses_harm: bool,
        review: &mut Review,
    ) -> Handled<Case> {
        let case = self.judge_one(draft, refuses_harm.then_some(Protected::Everybody), review)?;
        check_mistakes(&case, false)?;
        if let Some(error) =
            harm::refusal(&case.ruling.harms, &case.change.after.name, case.usage.now_ms)
        {
            return Err(error.into());
        }
        self.commit_changes(std::slice::from_ref(&case.change), &[])?;
        Ok(case)
    }
}

/// Fails with the first mistake that `force` does not accept, and lists the further ones.
pub(in crate::shard::admin) fn check_mistakes(case: &Case, force: bool) -> Result<(), wire::Error> {
    /// The maximum number of further mistakes in one error.
    const LISTED_MAX: usize = 20;

    let mut mistakes: Vec<_> = case.ruling.mistakes.iter().collect();
    mistakes.retain(|mistake| !(force && mistake.report.can_be_forced));
    mistakes.sort_by_key(|mistake| mistake.report.can_be_forced);
    let Some((first, further)) = mistakes.split_first() else { return Ok(()) };
    let mut error = first.error.clone();
    for mistake in further.iter().take(LISTED_MAX) {
        error.message +=
            &format!("\n  also: {}", qwerq_proto::printable::line(&mistake.report.what));
    }
    Err(error)
}

/// Whether the ruling on `old` still holds for the options and the contract of `new`.
fn is_same(old: &Change, new: &Change) -> bool {
    let fingerprint =
        |change: &Change| change.after.contract.as_ref().map(|it| it.record.fingerprint);
    old.is_new == new.is_new
        && (&old.before.options, &old.after.options) == (&new.before.options, &new.after.options)
        && (old.before.version(), old.after.version())
            == (new.before.version(), new.after.version())
        && fingerprint(old) == fingerprint(new)
}

/// Gives a case the ruling on its earlier form, and validates what has changed during the review.
/// Starting again instead would never end while a service keeps adding schedules.
fn adopt(case: Case, old: Case) -> Case {
    let Case { change, mut linked, ruling: of_edit, .. } = case;
    let mut ruling = old.ruling;
    if ruling.mistakes.iter().all(|mistake| mistake.report.can_be_forced) {
        let mut late = change.clone();
        let reviewed = &old.change.after;
        late.after.groups.retain(|name, new| {
            reviewed.groups.get(name).is_none_or(|old| old.filter != new.filter)
        });
        late.after.schedules.retain(|name, new| {
            reviewed.schedules.get(name).is_none_or(|old| old.definition != new.definition)
        });
        linked
            .dead_letter_filters
            .retain(|name, new| old.linked.dead_letter_filters.get(name) != Some(new));
        ruling.mistakes.extend(of_edit.mistakes);
        ruling.mistakes.extend(validate(&late, &linked));
    }
    Case { change, linked, ruling, ..old }
}
