//! Parses the option overrides of a group or lane. A lane supports only
//! [`GroupOptions::limits`].
//!
//! The table in `qwerq_proto::queue_option` defines the options of each scope.

use qwerq_core::controls::{GroupOptions, OwnLimits};
use qwerq_core::wire_options::{check_backoff, own_options_on_wire, read_rate};
use qwerq_proto::queue_option::{Scope, given};
use qwerq_proto::{ErrorCode, excerpt, wire};

use super::backoff::with_both_ends;

/// Applies `changes` to `before`. If they set only one bound of the retry backoff, the other is
/// taken from `queue_backoff_ms`.
pub(crate) fn changed(
    scope: Scope,
    before: GroupOptions,
    changes: &wire::OptionChanges,
    queue_backoff_ms: (u64, u64),
) -> Result<GroupOptions, wire::Error> {
    let mut options = own_options_on_wire(before);
    for name in &changes.inherit {
        let option = scope
            .options()
            .find(|option| option.name == name)
            .ok_or_else(|| unknown(scope, name))?;
        option.transfer(&mut options, &mut wire::QueueOptions::default());
    }

    if options.retry_backoff_first_ms.is_none() || options.retry_backoff_max_ms.is_none() {
        options.retry_backoff_first_ms = None;
        options.retry_backoff_max_ms = None;
    }
    let own_backoff_ms = options.retry_backoff_first_ms.zip(options.retry_backoff_max_ms);
    let stored_ms = own_backoff_ms.unwrap_or(queue_backoff_ms);
    let mut set = with_both_ends(&changes.set.clone().unwrap_or_default(), stored_ms);
    check_backoff(&set, stored_ms)?;

    for option in scope.options() {
        option.transfer(&mut set, &mut options);
    }

    if let Some((option, _)) = given(&set).first() {
        return Err(unknown(scope, option.name));
    }
    if options.visibility_timeout_ms == Some(0) || options.max_deliveries == Some(0) {
        return Err(
            ErrorCode::InvalidArgument.with("visibility_timeout and max_deliveries are at least 1")
        );
    }

    let limits = |max_in_flight, rate: &Option<String>, burst| -> Result<OwnLimits, wire::Error> {
        Ok(OwnLimits { max_in_flight, rate: rate.as_deref().map(read_rate).transpose()?, burst })
    };
    let first = options.retry_backoff_first_ms;
    let max = options.retry_backoff_max_ms;
    Ok(GroupOptions {
        limits: limits(options.max_in_flight, &options.rate, options.burst)?,
        lane_limits: limits(options.lane_max_in_flight, &options.lane_rate, options.lane_burst)?,
        max_deliveries: options.max_deliveries,
        retry_backoff_ms: first
            .or(max)
            .map(|_| (first.unwrap_or(queue_backoff_ms.0), max.unwrap_or(queue_backoff_ms.1))),
        visibility_timeout_ms: options.visibility_timeout_ms,
    })
}

fn unknown(scope: Scope, name: &str) -> wire::Error {
    let what = if scope == Scope::Lane { "lane" } else { "group" };
    let known: Vec<_> = scope.options().map(|option| option.name).collect();
    ErrorCode::InvalidArgument.with(format!(
        "a {what} has no option `{}`; use one of {}",
        excerpt(name),
        known.join(", ")
    ))
}
