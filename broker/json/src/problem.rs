//! The body of an RFC 9457 problem response, and its nested types.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;

/// Why a request was not carried out (RFC 9457).
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Problem)]
pub struct ProblemBody {
    /// The page of the code: meaning, usual cause, what to do.
    #[serde(rename = "type")]
    #[schema(example = "https://github.com/jonas/qwer-q/blob/main/docs/errors/queue-not-found.md")]
    pub kind: String,
    /// The code in one sentence.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// What happened this time, and what to do about it.
    pub detail: String,
    /// The stable name of the code.
    #[schema(example = "queue-not-found")]
    pub code: String,
    /// The stable number of the code; its thousands are the class.
    #[schema(example = 1003)]
    pub number: u32,
    /// Facts for programs: `queue`, `path`, `offset`, `limit`, ...
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
    /// When a retry makes sense, in milliseconds from now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
    /// Only of a check of a payload: all value rules that it breaks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<RuleViolation>,
}

/// A value rule that a payload breaks.
#[derive(Debug, Serialize, ToSchema)]
pub struct RuleViolation {
    /// The field, such as `lines[3].quantity`. Empty: the message itself.
    pub path: String,
    /// The id of the rule.
    #[schema(example = "int64.gt")]
    pub rule: String,
    /// What is wrong, for people.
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

/// An error inside another object. REST was released with a problem there, and the command line
/// with a sentence.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum NestedError {
    /// The form of REST.
    Problem(Box<ProblemBody>),
    /// The form of `--json`.
    Text(String),
}
