//! libpq's `target_session_attrs`, which selects among the hosts of a URL.

use qwerq_cli_support::failure::Failure;

use super::{Database, Problem};

/// A condition on the server's session.
#[derive(Debug, Clone, Copy)]
pub(super) enum Target {
    Any,
    ReadWrite,
    ReadOnly,
    Primary,
    Standby,
}

impl Target {
    /// Parses the parameter into conditions, each of which is tried on all hosts before the next.
    pub(super) fn parse(value: &str) -> Result<&'static [Target], &'static str> {
        match value {
            "any" => Ok(&[Target::Any]),
            "read-write" => Ok(&[Target::ReadWrite]),
            "read-only" => Ok(&[Target::ReadOnly]),
            "primary" => Ok(&[Target::Primary]),
            "standby" => Ok(&[Target::Standby]),
            "prefer-standby" => Ok(&[Target::Standby, Target::Any]),
            _ => Err("has a target_session_attrs other than any, read-write, read-only, primary, \
                standby and prefer-standby"),
        }
    }

    /// Fails unless the session meets the condition.
    pub(super) async fn check(self, database: &Database) -> Result<(), Problem> {
        let (condition, otherwise) = match self {
            Target::Any => return Ok(()),
            Target::ReadWrite => ("current_setting('transaction_read_only') = 'off'", "read-only"),
            Target::ReadOnly => ("current_setting('transaction_read_only') = 'on'", "writable"),
            Target::Primary => ("not pg_is_in_recovery()", "a standby"),
            Target::Standby => ("pg_is_in_recovery()", "not a standby"),
        };
        if database.query(&format!("select 1 where {condition}"), &[]).await?.is_empty() {
            let failure = Failure::failed(format!("the database is {otherwise}"));
            let step = "check the hosts and target_session_attrs of the URL";
            return Err(Problem::transient(failure.next_step(step)));
        }
        Ok(())
    }
}
