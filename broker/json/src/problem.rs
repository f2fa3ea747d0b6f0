//! The body of an RFC 9457 problem response, and its nested types.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;

/// An error response (RFC 9457).
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Problem)]
pub struct ProblemBody {
    /// The URL of the error's documentation page, which describes its meaning, usual cause and
    /// remedy.
    #[serde(rename = "type")]
    #[schema(example = "https://github.com/jonas/qwer-q/blob/main/docs/errors/queue-not-found.md")]
    pub kind: String,
    /// A one-sentence summary of the error code.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// The details of this occurrence, and what to do about it.
    pub detail: String,
    /// The stable name of the code.
    #[schema(example = "queue-not-found")]
    pub code: String,
    /// The stable number of the code. The thousands digit is the error class.
    #[schema(example = 1003)]
    pub number: u32,
    /// Machine-readable details: `queue`, `path`, `offset`, `limit`, ...
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
    /// How many milliseconds to wait before retrying.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
    /// All value rules that the payload breaks. Present only when a payload is validated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<RuleViolation>,
}

/// A value rule that a payload breaks.
#[derive(Debug, Serialize, ToSchema)]
pub struct RuleViolation {
    /// The field path, such as `lines[3].quantity`. Empty if the rule applies to the whole message.
    pub path: String,
    /// The id of the rule.
    #[schema(example = "int64.gt")]
    pub rule: String,
    /// A human-readable description of the violation.
    pub message: String,
}

impl From<&qwerq_contracts::Violation> for RuleViolation {
    fn from(violation: &qwerq_contracts::Violation) -> RuleViolation {
        RuleViolation {
            path: violation.path.clone(),
            rule: violation.rule.clone(),
            message: violation.message.clone(),
        }
    }
}

/// An error nested in another object. It has two forms because REST was released with a problem
/// object here, and the command line with a string.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum NestedError {
    /// The form used by REST.
    Problem(Box<ProblemBody>),
    /// The form used by `--json`.
    Text(String),
}
