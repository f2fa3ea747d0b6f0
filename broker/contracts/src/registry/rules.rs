//! Applies a queue's `rules` option to a payload. The active version's value rules apply to every
//! client, whichever version it was generated from. Otherwise a new rule would not affect existing
//! publishers.

use std::sync::Arc;

use qwerq_proto::option_value::Rules;
use qwerq_proto::wire;

use super::{ContractVersion, QueueContract};
use crate::values::EvaluationError;
use crate::{Unknown, Violation, ViolationKind};

/// The maximum number of violated rules that a refusal lists.
const RULES_LISTED_MAX: usize = 20;

/// A refusal lists no more rules once its details reach this size.
const DETAILS_BYTES: usize = 32 << 10;

/// Which type of a contract a payload has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// A message, or the request of a call.
    Message,
    /// The reply to a call, or the result in an ack.
    Reply,
}

impl QueueContract {
    /// The queue's option `rules`.
    #[must_use]
    pub fn rules(&self) -> Rules {
        self.rules.unwrap_or(Rules::Off)
    }

    /// Returns the version whose value rules the queue evaluates, or `None` if it evaluates none.
    #[must_use]
    pub fn rules_version(&self) -> Option<&Arc<ContractVersion>> {
        self.active().filter(|active| {
            self.rules() != Rules::Off && active.contract.value_rules().count() > 0
        })
    }

    /// Like [`QueueContract::rules_version`], but only if the queue enforces the rules.
    #[must_use]
    pub fn enforced(&self) -> Option<&Arc<ContractVersion>> {
        self.rules_version().filter(|_| self.rules() == Rules::Enforce)
    }

    /// Checks the wire format against `version`, and the value rules of the active version. With
    /// `rules = warn` it returns the violation as `Ok`.
    ///
    /// # Errors
    /// `schema-violation`.
    pub fn check(
        &self,
        version: &ContractVersion,
        side: Side,
        payload: &[u8],
        unknown: Unknown,
        now_ms: u64,
    ) -> Result<Option<wire::Error>, wire::Error> {
        let check_form = || {
            let checked = match side {
                Side::Message => version.contract.validate(payload, unknown),
                Side::Reply => version.contract.validate_reply(payload, unknown),
            };
            checked.map_err(|violation| violation.to_error(version.version))
        };
        let Some(active) = self.rules_version() else { return check_form().map(|()| None) };
        let is_active = active.version == version.version;
        if !is_active {
            check_form()?;
        }

        let unknown = if is_active { unknown } else { Unknown::Accept };
        let checked = match side {
            Side::Message => active.contract.validate_with_rules(payload, unknown, now_ms),
            Side::Reply => active.contract.validate_reply_with_rules(payload, unknown, now_ms),
        };
        checked.map_or_else(|violation| self.judge(active, is_active, &violation), |()| Ok(None))
    }

    /// Like [`QueueContract::check`], for a message that the broker has already accepted, such as a
    /// dead letter. Its times may be out of range.
    ///
    /// # Errors
    /// `schema-violation`.
    pub fn check_stored(
        &self,
        version: &ContractVersion,
        payload: &[u8],
        unknown: Unknown,
        now_ms: u64,
    ) -> Result<Option<wire::Error>, wire::Error> {
        let checked = version.contract.validate_stored(payload, unknown);
        checked.map_err(|violation| violation.to_error(version.version))?;

        let Some(active) = self.rules_version() else { return Ok(None) };
        let is_active = active.version == version.version;
        let checked = active.contract.validate_stored_with_rules(payload, Unknown::Accept, now_ms);
        checked.map_or_else(|violation| self.judge(active, is_active, &violation), |()| Ok(None))
    }

    /// Decides whether a violation of the active version is an error or a warning. `is_active` is
    /// whether the payload has that version.
    #[cold]
    fn judge(
        &self,
        active: &ContractVersion,
        is_active: bool,
        violation: &Violation,
    ) -> Result<Option<wire::Error>, wire::Error> {
        let error = violation.to_error(active.version);

        // If the active version cannot parse another version's payload, the rules cannot be
        // checked. That counts as a rule violation.
        let is_about_rules = !is_active || violation.kind == ViolationKind::Rule;
        if is_about_rules && self.rules() == Rules::Warn { Ok(Some(error)) } else { Err(error) }
    }

    /// Adds a payload's other rule violations to the error that [`QueueContract::check`] returned
    /// for it. This takes a second walk.
    #[cold]
    #[must_use]
    pub fn with_all_rules(
        &self,
        side: Side,
        payload: &[u8],
        now_ms: u64,
        mut error: wire::Error,
    ) -> wire::Error {
        // A walk that has run out of steps would find nothing more.
        let may_break_more = error
            .details
            .get("rule_message")
            .is_some_and(|message| !message.ends_with(&EvaluationError::TooManySteps.to_string()));
        let Some(active) = self.rules_version().filter(|_| may_break_more) else { return error };
        let broken = match side {
            Side::Message => active.contract.rule_violations(payload, now_ms),
            Side::Reply => active.contract.reply_rule_violations(payload, now_ms),
        };
        for (number, violation) in (1..=RULES_LISTED_MAX).zip(&broken).skip(1) {
            if error.details.values().map(String::len).sum::<usize>() >= DETAILS_BYTES {
                break;
            }
            error = error
                .detail(&format!("path.{number}"), &violation.path)
                .detail(&format!("rule.{number}"), &violation.rule)
                .detail(
                    &format!("rule_message.{number}"),
                    violation.detail.as_ref().map_or("", |detail| detail.message.as_str()),
                );
        }
        if broken.len() > 1 { error.detail("broken_rules", broken.len()) } else { error }
    }
}
