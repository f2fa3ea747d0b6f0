//! [`StepBudget`]: how many messages a group may still examine in this step. `steps.rs` hands out
//! the budgets.

use crate::ids::Seq;

/// The group has used up its budget for this step.
#[derive(Debug)]
pub(crate) struct Interrupted;

/// The work that a group may still do in the current step.
#[derive(Debug, Default)]
pub(crate) struct StepBudget {
    pub(crate) number: u64,
    pub(crate) work: u64,
    /// The bytes that the group's tracked messages may take; see `dispatch/memory.rs`.
    pub(crate) lookahead: Option<u64>,
    /// The higher bound that applies while none of those messages can be delivered.
    pub(crate) blocked_lookahead: u64,
    /// The end of the queue when the group was interrupted.
    pub(crate) interrupted_at: Option<Seq>,
}

impl StepBudget {
    /// Charges one unit of work, or fails if the budget is used up.
    #[inline]
    pub(crate) fn charge_one(&mut self) -> Result<(), Interrupted> {
        self.work = self.work.checked_sub(1).ok_or(Interrupted)?;
        Ok(())
    }

    /// Charges work that was already done.
    pub(crate) fn charge(&mut self, count: usize) {
        self.work = self.work.saturating_sub(count as u64);
    }
}
