//! Turns database errors into actionable messages. This module never sees the password.

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::time::Duration;

use qwerq_cli_support::failure::Failure;
use qwerq_tls::CertificateRefused;
use tokio_postgres::error::{DbError, SqlState};

/// Advice for missing tables.
pub(super) const CREATE_TABLES: &str = "create the tables with the statements of `qwer-q outbox \
    sql`; if they are in another schema, name it with --schema";

/// Advice for a read-only server.
pub(super) const NAME_PRIMARY: &str =
    "name the primary server in the URL; after a failover, wait until there is one";

/// A failure, and whether it is transient.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) failure: Failure,
    /// Whether an operator must fix it. A database restart or failover does not explain it.
    pub(crate) is_permanent: bool,
    /// Whether a lock or the content of a row caused it. Statements on other rows can still
    /// succeed.
    pub(crate) is_row_level: bool,
}

impl Problem {
    pub(crate) fn permanent(failure: Failure) -> Problem {
        Problem { failure, is_permanent: true, is_row_level: false }
    }

    pub(crate) fn transient(failure: Failure) -> Problem {
        Problem { failure, is_permanent: false, is_row_level: false }
    }

    pub(super) fn unreachable(error: &dyn Display) -> Problem {
        let failure = Failure::unreachable(format!("cannot reach the database: {error}"));
        Problem::transient(failure.next_step(
            "check that PostgreSQL is running, and that the URL has the correct \
                host and port",
        ))
    }

    pub(super) fn timed_out(waited: Duration) -> Problem {
        let failure =
            Failure::unreachable(format!("the database did not respond within {waited:?}"));
        Problem::transient(failure.next_step(
            "check the network, and whether a transaction holds a lock on the outbox tables",
        ))
    }

    /// Adds the server's address to the problem.
    pub(super) fn at(self, server: &dyn Display) -> Problem {
        Problem { failure: self.failure.context(format!("server: {server}")), ..self }
    }

    /// Adds lines of context to the problem.
    pub(super) fn with_context(self, lines: impl IntoIterator<Item = String>) -> Problem {
        Problem { failure: lines.into_iter().fold(self.failure, Failure::context), ..self }
    }

    /// Combines the problems of two servers.
    pub(super) fn and(self, other: Problem) -> Problem {
        Problem {
            failure: self.failure.context(other.failure.sentence()),
            is_permanent: self.is_permanent && other.is_permanent,
            is_row_level: false,
        }
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Failure {
        problem.failure
    }
}

impl From<tokio_postgres::Error> for Problem {
    fn from(error: tokio_postgres::Error) -> Problem {
        if let Some(refusal) = error.as_db_error() {
            return refused(refusal);
        }
        let Some(cause) = error.source() else { return Problem::unreachable(&error) };
        let Some(cause) = cause.downcast_ref::<io::Error>() else {
            // The driver has no type for these errors.
            let step = match cause.to_string().as_str() {
                "server does not support TLS" => {
                    "enable `ssl` in PostgreSQL; the URL's sslmode forbids a connection without \
                     TLS"
                }
                "password missing" => "put the password into the URL, PGPASSWORD or ~/.pgpass",
                "server did not use channel binding" => {
                    "use TLS and a SCRAM password, or take channel_binding=require out of the URL"
                }
                _ => {
                    "check that the URL points to a PostgreSQL server with the tables of `qwer-q \
                     outbox sql`"
                }
            };
            return Problem::permanent(
                Failure::failed(format!("cannot use the database: {cause}")).next_step(step),
            );
        };

        let Some(refused) = refused_certificate(&error) else { return Problem::unreachable(cause) };
        let step = if refused.is_unsupported {
            &refused.remedy
        } else {
            "add sslrootcert=FILE with the CA certificate to the URL (the default is \
             ~/.postgresql/root.crt), and use a host that the certificate names"
        };
        Problem::permanent(
            Failure::failed(format!("{} {}", refused.subject, refused.reason)).next_step(step),
        )
    }
}

/// Returns the I/O error, including a TLS error, that has ended a connection.
pub(super) fn io_cause(error: &tokio_postgres::Error) -> Option<&io::Error> {
    error.source()?.downcast_ref()
}

/// Returns the reason if the server's certificate was refused.
pub(super) fn refused_certificate(error: &tokio_postgres::Error) -> Option<&CertificateRefused> {
    io_cause(error)?.get_ref()?.downcast_ref()
}

/// Classifies an error response from the server.
fn refused(refusal: &DbError) -> Problem {
    let failure = Failure::failed(format!("the database returned an error: {}", refusal.message()));
    let code = refusal.code();
    // This detail quotes a whole row, whose payload does not belong in a log.
    let quotes_row = [SqlState::NOT_NULL_VIOLATION, SqlState::CHECK_VIOLATION].contains(code);
    let details = refusal.detail().filter(|_| !quotes_row).into_iter().chain(refusal.hint());
    let failure = details.fold(failure, Failure::context);

    if let Some(step) = row_level_advice(code) {
        return Problem { is_row_level: true, ..Problem::transient(failure.next_step(step)) };
    }
    // PgBouncer uses the same code for all of its errors.
    let is_pooler_error =
        |words: &str| *code == SqlState::PROTOCOL_VIOLATION && refusal.message().contains(words);
    let step = if code.code().starts_with("28")
        || is_pooler_error("authentication failed")
        || is_pooler_error("SSL required")
    {
        "check the user, the password and the sslmode of the URL, and the server's pg_hba.conf"
    } else if *code == SqlState::INVALID_CATALOG_NAME || is_pooler_error("no such database") {
        "check the name of the database in the URL"
    } else if is_pooler_error("unsupported startup parameter") {
        "take `options` out of the URL and unset PGOPTIONS; --schema names the schema"
    } else if *code == SqlState::INSUFFICIENT_PRIVILEGE {
        "connect as the owner of the tables, or grant the user this privilege"
    } else if code.code().starts_with("42") || *code == SqlState::INVALID_SCHEMA_NAME {
        CREATE_TABLES
    } else if *code == SqlState::READ_ONLY_SQL_TRANSACTION {
        return Problem::transient(failure.next_step(NAME_PRIMARY));
    } else {
        return Problem::transient(failure.next_step("if this persists, check the PostgreSQL log"));
    };
    Problem::permanent(failure.next_step(step))
}

/// Returns advice if the error concerns only the rows of one statement.
fn row_level_advice(code: &SqlState) -> Option<&'static str> {
    if [SqlState::LOCK_NOT_AVAILABLE, SqlState::T_R_DEADLOCK_DETECTED].contains(code) {
        return Some("another transaction has locked a row; commit it or roll it back");
    }
    // The classes of data exceptions, constraint violations, and errors raised by triggers.
    ["22", "23", "P0"]
        .iter()
        .any(|class| code.code().starts_with(class))
        .then_some("check the row, and any constraint or trigger that was added to the tables")
}
