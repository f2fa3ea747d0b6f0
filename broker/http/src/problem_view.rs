//! The summary of a problem for table rows and live events. `qwerq_broker::problems` detects the
//! problems.

use qwerq_broker::problems::Problem;
use serde::Serialize;

/// A trouble in a few words.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ProblemView {
    /// What kind it is, for programs.
    kind: &'static str,
    /// `bad` or `warn`; a class of the style sheet too.
    pub severity: &'static str,
    /// In words.
    pub text: String,
}

impl From<Problem> for ProblemView {
    fn from(problem: Problem) -> ProblemView {
        ProblemView { kind: problem.kind(), severity: problem.severity(), text: problem.text() }
    }
}
