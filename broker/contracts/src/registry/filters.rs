//! A cache of recently compiled filters. A connection compiles a request's filter on another
//! thread, and the shard then finds it here. A search resends its expression with each step, so the
//! cache also saves recompiling that.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::Registry;
use crate::{Contract, EXPRESSION_BYTES_MAX, ExpressionError, Filter, Fingerprint};

/// The capacity of the cache.
const KEPT_MAX: usize = 64;

type Compiled = (Fingerprint, String, Result<Filter, ExpressionError>);

/// The newest first.
#[derive(Debug, Default)]
pub(super) struct RecentFilters(Mutex<VecDeque<Compiled>>);

impl RecentFilters {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Compiled>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Registry {
    /// The cached result of [`Registry::filter`], if there is one.
    #[must_use]
    pub fn compiled_filter(
        &self,
        contract: &Contract,
        expression: &str,
    ) -> Option<Result<Filter, ExpressionError>> {
        let recent = self.filters.lock();
        let found = recent.iter().find(|(fingerprint, known, _)| {
            fingerprint == contract.fingerprint() && known == expression
        });
        found.map(|(_, _, compiled)| compiled.clone())
    }

    /// A cached version of [`Contract::filter`].
    ///
    /// # Errors
    /// As [`Contract::filter`].
    pub fn filter(&self, contract: &Contract, expression: &str) -> Result<Filter, ExpressionError> {
        self.compiled_filter(contract, expression).unwrap_or_else(|| {
            let compiled = contract.filter(expression);
            if expression.len() <= EXPRESSION_BYTES_MAX {
                let mut recent = self.filters.lock();
                recent.truncate(KEPT_MAX - 1);
                recent.push_front((
                    *contract.fingerprint(),
                    expression.to_owned(),
                    compiled.clone(),
                ));
            }
            compiled
        })
    }
}
