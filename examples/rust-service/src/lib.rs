//! The contracts of a team directory. `qwer-q gen` infers `proto/directory.proto` from this file.

use qwerq::CallInfo;
use qwerq::call_errors::{AppCode, CallError, IntoCallError};

/// A page that a member of a team has opened.
#[qwerq::queue("page_views")]
#[derive(Clone, Debug)]
pub struct PageView {
    /// The team's id.
    pub team: u32,
    /// The path of the page.
    pub path: String,
}

/// A request for the team with a name.
#[qwerq::message]
#[derive(Clone, Debug)]
pub struct FindTeam {
    /// The name, in lower case.
    pub name: String,
}

/// A team of the directory.
#[qwerq::message]
#[derive(Clone, Debug)]
pub struct Team {
    /// The id, which never changes.
    pub id: u32,
    /// The name, in lower case.
    pub name: String,
}

/// Answers questions about teams.
#[qwerq::service("teams")]
pub trait Teams {
    /// Returns a team. The caller must send the header `user`.
    async fn find_team(&self, request: FindTeam, call: CallInfo) -> Result<Team, TeamError>;
}

/// Sends mail in the background.
#[qwerq::jobs("mail")]
pub trait Mail {
    /// Welcomes a team's new visitor.
    async fn welcome(&self, team: Team) -> anyhow::Result<()>;
}

/// Why a request about a team has failed.
#[derive(Debug)]
pub enum TeamError {
    /// The call names no user.
    Anonymous,
    /// No team has this name.
    Unknown(String),
}

impl IntoCallError for TeamError {
    fn into_call_error(self) -> CallError {
        match self {
            TeamError::Anonymous => CallError::new(AppCode::UNAUTHENTICATED, "name a user"),
            TeamError::Unknown(name) => {
                CallError::new(AppCode::NOT_FOUND, format!("there is no team {name}"))
            }
        }
    }
}

/// Returns the address of the broker.
#[must_use]
pub fn broker() -> String {
    std::env::var("QWERQ_BROKER").unwrap_or_else(|_| "localhost:9876".to_owned())
}
