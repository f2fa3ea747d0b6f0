//! The summary of a problem for table rows and live events. `qwerq_broker::troubles` detects the
//! problems.

use qwerq_broker::troubles::Trouble;
use serde::Serialize;

/// A trouble in a few words.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TroubleView {
    /// What kind it is, for programs.
    kind: &'static str,
    /// `bad` or `warn`; a class of the style sheet too.
    pub severity: &'static str,
    /// In words.
    pub text: String,
}

impl From<Trouble> for TroubleView {
    fn from(trouble: Trouble) -> TroubleView {
        TroubleView { kind: trouble.kind(), severity: trouble.severity(), text: trouble.text() }
    }
}
