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

/// A failure, and whether it passes by itself.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) failure: Failure,
    /// Somebody must change something; a restart or a failover does not explain it.
    pub(crate) lasts: bool,
}

impl Problem {
    pub(crate) fn lasting(failure: Failure) -> Problem {
        Problem { failure, lasts: true }
    }

    pub(crate) fn passing(failure: Failure) -> Problem {
        Problem { failure, lasts: false }
    }

    pub(super) fn unreachable(error: &dyn Display) -> Problem {
        let failure = Failure::unreachable(format!("cannot reach the database: {error}"));
        Problem::passing(failure.next_step(
            "check that PostgreSQL is running, and that the URL has the correct \
                host and port",
        ))
    }

    pub(super) fn silent(waited: Duration) -> Problem {
        let failure =
            Failure::unreachable(format!("the database did not respond within {waited:?}"));
        Problem::passing(failure.next_step(
            "check the network, and whether a transaction holds a lock on the outbox tables",
        ))
    }

    /// Adds the server's address to the problem.
    pub(super) fn at(self, server: &dyn Display) -> Problem {
        Problem { failure: self.failure.context(format!("server: {server}")), ..self }
    }

    /// The problems of two servers as one.
    pub(super) fn and(self, other: Problem) -> Problem {
        Problem {
            failure: self.failure.context(other.failure.sentence()),
            lasts: self.lasts && other.lasts,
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
                "password missing" => "put the password into the URL, or into PGPASSWORD",
                "server did not use channel binding" => {
                    "use TLS and a SCRAM password, or take channel_binding=require out of the URL"
                }
                _ => {
                    "check that the URL points to a PostgreSQL server with the tables of `qwer-q \
                     outbox sql`"
                }
            };
            return Problem::lasting(
                Failure::failed(format!("cannot use the database: {cause}")).next_step(step),
            );
        };
        match cause.get_ref().and_then(|inner| inner.downcast_ref::<CertificateRefused>()) {
            Some(refused) => Problem::lasting(Failure::failed(format!("{} {}", refused.subject, refused.reason)).next_step(
                "add sslrootcert=FILE with the CA certificate to the URL, and use a host that the \
                 certificate names",
            )),
            None => Problem::unreachable(cause),
        }
    }
}

/// The server has answered with an error.
fn refused(refusal: &DbError) -> Problem {
    let failure = Failure::failed(format!("the database returned an error: {}", refusal.message()));
    let code = refusal.code();
    // PgBouncer has one code for all that it refuses.
    let pooler_says =
        |words: &str| *code == SqlState::PROTOCOL_VIOLATION && refusal.message().contains(words);
    let step = if code.code().starts_with("28")
        || pooler_says("authentication failed")
        || pooler_says("SSL required")
    {
        "check the user, the password and the sslmode of the URL, and the server's pg_hba.conf"
    } else if *code == SqlState::INVALID_CATALOG_NAME || pooler_says("no such database") {
        "check the name of the database in the URL"
    } else if pooler_says("unsupported startup parameter") {
        "take `options` out of the URL; --schema names the schema"
    } else if *code == SqlState::INSUFFICIENT_PRIVILEGE {
        "connect as the owner of the tables, or grant the user this privilege"
    } else if code.code().starts_with("42") || *code == SqlState::INVALID_SCHEMA_NAME {
        CREATE_TABLES
    } else if *code == SqlState::READ_ONLY_SQL_TRANSACTION {
        return Problem::passing(failure.next_step(NAME_PRIMARY));
    } else {
        return Problem::passing(failure.next_step("if this persists, check the PostgreSQL log"));
    };
    Problem::lasting(failure.next_step(step))
}
