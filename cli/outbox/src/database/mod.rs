//! A connection to PostgreSQL. Every statement has a time limit and commits by itself, and none
//! leaves anything in the session, so that PgBouncer may hand each one to another server
//! connection.
//!
//! `url.rs` reads the address, which `environment.rs` and `passfile.rs` complete as libpq does.
//! `target.rs` selects a host, `dial.rs` reaches its addresses, `login.rs` applies `sslmode`, and
//! `tls.rs` encrypts. `tables.rs` finds the tables and checks privileges, `shape.rs` checks their
//! columns, and `problem.rs` formats errors.

mod dial;
mod environment;
mod login;
mod passfile;
mod problem;
pub(crate) mod shape;
mod tables;
mod target;
mod tls;
mod url;

use std::time::Duration;

use clap::Args;
use qwerq_cli_support::failure::Failure;
use qwerq_cli_support::output;
use qwerq_proto::secret::Secret;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row, SimpleQueryMessage, SimpleQueryRow};

use login::Session;
pub(crate) use problem::Problem;
pub(crate) use tables::{Needs, Table, Tables, quote_identifier};
use target::Target;
use tls::Encryption;
use url::Server;
pub(crate) use url::Settings;

/// How long to wait for the server to process a cancel request.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// The parameters of a statement, with their types.
pub(crate) type Parameters<'a> = [(&'a (dyn ToSql + Sync), Type)];

/// Flags for connecting to the database.
#[derive(Debug, Args)]
#[command(next_help_heading = "Database")]
pub(crate) struct DatabaseArgs {
    /// URL of the database, such as postgres://USER:PASSWORD@HOST/NAME?sslmode=verify-full
    /// [default: the variable DATABASE_URL]
    #[arg(long, value_name = "URL", env = "QWERQ_DATABASE_URL", hide_env_values = true)]
    database_url: Option<Secret>,
    /// Schema of the tables [default: the URL's `schema`, or the user's search path]
    #[arg(long, value_name = "NAME", env = "QWERQ_DATABASE_SCHEMA", hide_env_values = true)]
    schema: Option<String>,
}

impl DatabaseArgs {
    /// Parses the URL, and warns about parameters that have no effect.
    pub(crate) fn settings(&self) -> Result<Settings, Failure> {
        let variable = |name: &str| match name {
            "HOME" => std::env::home_dir().map(|home| home.display().to_string()),
            _ => std::env::var(name).ok().filter(|value| !value.is_empty()),
        };
        let given = self
            .database_url
            .as_ref()
            .map(|url| url.expose().to_owned())
            .filter(|url| !url.is_empty());
        let Some(url) = given.or_else(|| variable("DATABASE_URL")) else {
            return Err(Failure::usage("no database was specified")
                .next_step("give --database-url, or set QWERQ_DATABASE_URL or DATABASE_URL"));
        };

        let mut settings = Settings::parse(&url, &variable).map_err(|why| {
            let form = "percent-encode the special characters of its password; `qwer-q outbox \
                relay --help` shows a URL";
            Failure::usage(format!("the database URL {why}")).next_step(form)
        })?;
        settings.schema = self.schema.clone().filter(|schema| !schema.is_empty());
        for name in &settings.ignored {
            output::note(format!(
                "warning: the parameter `{name}` of the database's URL has no effect"
            ));
        }

        for name in environment::unsupported(&variable) {
            output::note(format!("warning: {name} is not supported, and has no effect"));
        }
        if let Some(path) = settings.passfile.as_deref().filter(|path| passfile::is_exposed(path)) {
            output::note(format!(
                "warning: the password file {} is ignored, because other users have access to it; \
                 run `chmod 600` on it",
                path.display()
            ));
        }
        Ok(settings)
    }
}

/// A TCP or Unix socket.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

/// A connection. It closes when it is dropped.
pub(crate) struct Database {
    client: Client,
    /// Reads and writes the socket.
    task: JoinHandle<()>,
    server: Server,
    encryption: Encryption,
    statement_timeout: Duration,
    pub(crate) tables: Tables,
    /// Why the connection is less secure than `sslmode` prefers. The caller must report them.
    pub(crate) warnings: Vec<String>,
}

impl Database {
    /// Connects to the first server of the URL on which the user has the privileges in `needs`.
    pub(crate) async fn open(
        settings: &Settings,
        needs: Needs,
        statement_timeout: Duration,
    ) -> Result<Database, Problem> {
        let mut problems = Vec::new();
        let attempts = settings
            .targets
            .iter()
            .flat_map(|target| settings.servers.iter().map(move |server| (target, server)));
        for (target, server) in attempts {
            let opened = async {
                let limit = settings.connect_timeout;
                let resolved = timeout(limit, server.resolve()).await;
                let addresses = resolved.map_err(|_| Problem::timed_out(limit))??;

                let mut database =
                    Database::connect(settings, addresses, statement_timeout).await?;
                match database.prepare(settings, *target, needs).await {
                    Ok(()) => Ok(database),
                    Err(problem) => Err(problem.with_context(database.warnings.clone())),
                }
            };
            match opened.await {
                Ok(database) => return Ok(database),
                Err(problem) => problems.push(problem.at(server)),
            }
        }
        Err(problems.into_iter().reduce(Problem::and).expect("a URL has a server"))
    }

    /// Like [`Database::open`], for a command that has no log. It prints the warnings to stderr.
    pub(crate) async fn open_for_command(
        args: &DatabaseArgs,
        needs: Needs,
        statement_timeout: Duration,
    ) -> Result<Database, Failure> {
        let database = Database::open(&args.settings()?, needs, statement_timeout).await?;
        for warning in &database.warnings {
            output::note(format!("warning: {warning}"));
        }
        Ok(database)
    }

    /// Tries each address of a host until one logs the user in or refuses for a lasting reason. As
    /// in libpq, `connect_timeout` applies to each address.
    async fn connect(
        settings: &Settings,
        addresses: Vec<Server>,
        statement_timeout: Duration,
    ) -> Result<Database, Problem> {
        let limit = settings.connect_timeout;
        let mut problems = Vec::new();
        for server in addresses {
            let login = timeout(limit, login::log_in(settings, &server)).await;
            match login.unwrap_or_else(|_| Err(Problem::timed_out(limit))) {
                Ok(Session { client, connection, encryption, warnings }) => {
                    // If the connection fails, its statements report the error.
                    let task = tokio::spawn(async move { drop(connection.await) });
                    let tables = Tables::of(settings.schema.as_deref());
                    return Ok(Database {
                        client,
                        task,
                        server,
                        encryption,
                        statement_timeout,
                        tables,
                        warnings,
                    });
                }
                Err(problem) if problem.is_permanent => return Err(problem),
                Err(problem) => problems.push(problem),
            }
        }

        problems.dedup_by(|a, b| a.failure == b.failure);
        let combined = problems.into_iter().reduce(Problem::and);
        Err(combined.unwrap_or_else(|| Problem::unreachable(&"its host name has no address")))
    }

    /// Checks that the server meets `target`, finds the tables, and checks the user's privileges.
    async fn prepare(
        &mut self,
        settings: &Settings,
        target: Target,
        needs: Needs,
    ) -> Result<(), Problem> {
        target.check(self).await?;
        if settings.schema.is_none() && !settings.search_path.is_empty() {
            self.tables = tables::find(self, &settings.search_path).await?;
        }
        tables::check(self, needs).await
    }

    /// Returns the server's host and port.
    pub(crate) fn address(&self) -> String {
        self.server.to_string()
    }

    /// Runs a statement, and returns its rows.
    pub(crate) async fn query(
        &self,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Problem> {
        self.with_timeout(self.client.query_typed(statement, parameters)).await
    }

    /// Runs a statement, and returns how many rows it has changed.
    pub(crate) async fn execute(
        &self,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<u64, Problem> {
        self.with_timeout(self.client.execute_typed(statement, parameters)).await
    }

    /// Runs several statements in one round trip and one transaction, and returns their first row.
    pub(crate) async fn first_row_of(
        &self,
        statements: &str,
    ) -> Result<Option<SimpleQueryRow>, Problem> {
        let messages = self.with_timeout(self.client.simple_query(statements)).await?;
        Ok(messages.into_iter().find_map(|message| {
            if let SimpleQueryMessage::Row(row) = message { Some(row) } else { None }
        }))
    }

    async fn with_timeout<T>(
        &self,
        statement: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, Problem> {
        if let Ok(outcome) = timeout(self.statement_timeout, statement).await {
            return outcome.map_err(Problem::from);
        }
        // A statement that waits for a lock outlives its connection, and each new attempt would
        // leave another one behind.
        let cancel = async {
            let socket = self.server.dial().await.ok()?;
            self.client
                .cancel_token()
                .cancel_query_raw(socket, self.encryption.clone())
                .await
                .ok()?;
            // The server replies once the statement has ended. Wait for that, because PgBouncer
            // drops the cancel request if its client disconnects first.
            self.client.check_connection().await.ok()
        };

        // Ignore errors, because the server may be gone.
        let _ = timeout(CANCEL_TIMEOUT, cancel).await;
        Err(Problem::timed_out(self.statement_timeout))
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // Otherwise the task would wait forever on an unresponsive socket.
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_silent_address_does_not_use_up_the_timeout_of_the_next_one() {
        let mut settings = Settings::parse("postgres://u@db.test/shop", &|_| None).unwrap();
        settings.connect_timeout = Duration::from_millis(20);
        let first = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let second = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = [&first, &second].map(|listener| Server {
            host: "db.test".to_owned(),
            address: Some("127.0.0.1".to_owned()),
            port: listener.local_addr().unwrap().port(),
        });

        let connected = Database::connect(&settings, addresses.into(), Duration::MAX).await;

        let problem = connected.err().expect("neither address answers");
        assert!(problem.failure.sentence().contains("did not respond") && !problem.is_permanent);
        for listener in [first, second] {
            let accepted = timeout(Duration::from_secs(60), listener.accept()).await;
            assert!(accepted.is_ok(), "each address is tried");
        }
    }
}
