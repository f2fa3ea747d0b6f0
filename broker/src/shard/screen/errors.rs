//! Masks error texts, which can quote a value or a map key of a payload.
//!
//! A text of the broker stays if its field has no secret. Otherwise only the field and the rule
//! remain. In the texts of handlers, the secret values of their own message are replaced.

use qwerq_contracts::registry::Side;
use qwerq_contracts::{Masked, PathSecrecy};
use qwerq_core::Queue;
use qwerq_core::dispatch::Reason;
use qwerq_core::stored::Fields;
use qwerq_proto::mask::MASK;
use qwerq_proto::{ErrorCode, wire};

use super::reveals::Read;
use super::{GROWTH_BYTES_MAX, Protection, Screen};
use crate::dead_letter::{ERROR, REASON};
use crate::metrics::field_of;
use crate::written_version::Versioned;

/// Begins the error of a message whose result was refused. The violation follows.
pub(in crate::shard) const INVALID_RESULT: &str = "the result of the handler is wrong: ";

/// Ends a text whose details were removed.
const DETAILS: &str = "the details may quote a masked field, so they need --reveal";

/// The refusals whose texts quote nothing from a message.
const HARMLESS: [ErrorCode; 10] = [
    ErrorCode::ContractRequired,
    ErrorCode::ContractUnknown,
    ErrorCode::DedupFull,
    ErrorCode::MessageTooLarge,
    ErrorCode::NoResponders,
    ErrorCode::Overloaded,
    ErrorCode::QueueNotFound,
    ErrorCode::StorageFull,
    ErrorCode::VersionRetired,
    ErrorCode::WrongMode,
];

impl Screen {
    /// Returns the error of a dead letter in `holder`, as the request may see it.
    pub(in crate::shard) fn error_of<'a>(
        &self,
        holder: &'a str,
        letter: impl Versioned<'a>,
        payload: &[u8],
    ) -> String {
        let mut error = letter.header(ERROR).unwrap_or_default().to_owned();
        let reason = letter.header(REASON).unwrap_or_default();
        if let Some(protection) = self.protection(holder, letter) {
            if !protection.is_lifted {
                let masked = self.secrets(&protection, payload);
                self.hide_in_error(&protection, &masked, reason, &mut error);
            } else if reason == Reason::Invalid.word() || is_from_handler(reason) {
                self.note(Read::Other("errors", "of dead letters".to_owned()));
            }
        }
        error
    }

    /// Returns the secrets of a message in `holder`, or `None` if the request may see them.
    pub(in crate::shard) fn secrets_of(&self, holder: &str, message: Fields<'_>) -> Option<Masked> {
        let protection = self.protection(holder, message).filter(|it| !it.is_lifted)?;
        Some(self.secrets(&protection, message.payload().0))
    }

    fn secrets(&self, protection: &Protection, payload: &[u8]) -> Masked {
        self.with_masks(protection, |masks| masks.mask(Side::Message, payload, GROWTH_BYTES_MAX))
    }

    /// Masks the error of a failed attempt at one of the queue's messages.
    pub(in crate::shard) fn failure(&self, error: &mut String) {
        if let Some(protection) = self.own_protection(0).filter(|it| !it.is_lifted) {
            self.replace_error(&protection, "", error);
        }
    }

    /// Masks the recent refusals of the queue. Their payloads are cut off or not protobuf, so they
    /// are hidden as a whole.
    pub(in crate::shard) fn refusals(&self, queue: Option<&Queue>, rows: &mut [wire::Refusal]) {
        let Some(protection) = self.own_protection(0).filter(|_| !rows.is_empty()) else { return };
        if protection.is_lifted {
            return self.note(Read::Other("refusals", rows.len().to_string()));
        }

        let limits_lanes = queue.is_some_and(|queue| queue.options.lane_max_messages != 0);
        for row in rows {
            row.payload = MASK.into();
            let is_harmless = HARMLESS.iter().any(|code| code.name() == row.code)
                || (row.code == ErrorCode::QueueFull.name() && !limits_lanes);
            if !is_harmless && let Some(field) = self.secret_field(&protection, &row.field) {
                row.message = summary(&row.code, &field, &row.rule);
                row.field = field;
            }
        }
    }

    /// Masks the error with which a stored payload was refused.
    pub(in crate::shard) fn violation(&self, error: &mut wire::Error) {
        let is_violation = error.known_code() == Some(ErrorCode::SchemaViolation);
        let Some(protection) = self.own_protection(0).filter(|it| is_violation && !it.is_lifted)
        else {
            return;
        };
        let detail = |name: &str| error.details.get(name).map_or("", String::as_str);
        if let Some(field) = self.secret_field(&protection, &field_of(detail("path"))) {
            let text = summary(&error.name, &field, detail("rule"));
            *error = ErrorCode::SchemaViolation.with(text).detail("path", field);
        }
    }

    /// Masks the error of a dead letter or a record whose payload has the secrets `masked`.
    pub(super) fn hide_in_error(
        &self,
        protection: &Protection,
        masked: &Masked,
        reason: &str,
        error: &mut String,
    ) {
        if is_from_handler(reason) && !error.starts_with(INVALID_RESULT) {
            masked.hide_in(error);
        } else {
            self.replace_error(protection, reason, error);
        }
    }

    /// Masks the error of a dead letter or a record, if the broker wrote it about a payload.
    pub(super) fn replace_error(&self, protection: &Protection, reason: &str, error: &mut String) {
        if error.starts_with(INVALID_RESULT) {
            *error = format!("{INVALID_RESULT}{DETAILS}");
        } else if reason == Reason::Invalid.word() {
            let (path, rule) = place_in(error).unwrap_or_default();
            if let Some(field) = self.secret_field(protection, &field_of(path)) {
                *error = summary(ErrorCode::SchemaViolation.name(), &field, rule);
            }
        }
    }

    /// Returns the part of a path that may be shown, or `None` if its field has no secret. An error
    /// does not tell whether it is about a message or a reply, so both types count.
    fn secret_field(&self, protection: &Protection, path: &str) -> Option<String> {
        let lengths = [Side::Message, Side::Reply].into_iter().filter_map(|side| {
            match self.with_masks(protection, |masks| masks.path_secrecy(side, path)) {
                PathSecrecy::Public => None,
                PathSecrecy::Secret(length) => Some(length),
            }
        });
        lengths.min().map(|length| path[..length].to_owned())
    }
}

/// Returns whether the error of a message that has ended for this reason can be its handler's.
fn is_from_handler(reason: &str) -> bool {
    [Reason::Rejected, Reason::MaxDeliveries].iter().any(|it| it.word() == reason)
}

/// Reads the path and the rule from the end of an `invalid` dead letter's error, which
/// `publish/invalid.rs` writes. A long error has lost that end.
fn place_in(error: &str) -> Option<(&str, &str)> {
    let (rest, version) = error.strip_suffix(']')?.rsplit_once(", version=")?;
    version.parse::<u32>().ok()?;
    let (_, place) = rest.split_once(" [path=")?;
    // A value that imitates this end would make it ambiguous.
    if place.contains(" [path=") {
        return None;
    }
    let without_rule = || place.rsplit_once(", offset=").map(|(path, _)| (path, ""));
    without_rule().or_else(|| place.rsplit_once(", rule="))
}

fn summary(code: &str, field: &str, rule: &str) -> String {
    let field = if field.is_empty() { String::new() } else { format!(" in field `{field}`") };
    let rule = if rule.is_empty() { String::new() } else { format!(" of the rule `{rule}`") };
    format!("{code}{rule}{field}; {DETAILS}")
}
