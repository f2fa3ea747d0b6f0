//! The summary of a problem for table rows and live events. `qwerq_broker::problems` detects the
//! problems.

use qwerq_broker::problems::Problem;
use serde::Serialize;

/// A short summary of a problem.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ProblemView {
    /// The stable, machine-readable name of its kind.
    kind: &'static str,
    /// `bad` or `warn`. It is also used as a CSS class.
    pub severity: &'static str,
    /// A human-readable description.
    pub text: String,
}

impl From<Problem> for ProblemView {
    fn from(problem: Problem) -> ProblemView {
        ProblemView { kind: problem.kind(), severity: problem.severity(), text: problem.text() }
    }
}
