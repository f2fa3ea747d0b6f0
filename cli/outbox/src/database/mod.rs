//! A connection to PostgreSQL. Every statement has a time limit and commits by itself, and none
//! leaves anything in the session, so that PgBouncer may hand each one to another server
//! connection.
//!
//! `url.rs` reads the address, which `environment.rs` and `passfile.rs` complete as libpq does.
//! `target.rs` selects a host, and `tls.rs` encrypts. `tables.rs` finds the tables and checks
//! privileges, `shape.rs` checks their columns, and `problem.rs` formats errors.

mod environment;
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
use tokio::net::{TcpStream, UnixStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row, SimpleQueryMessage, SimpleQueryRow};

pub(crate) use problem::Problem;
pub(crate) use tables::{Needs, Table, Tables, quote_identifier};
use tls::{Encryption, Mode};
use url::Server;
pub(crate) use url::Settings;

/// How long the server may take to hear that a statement is cancelled.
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

/// A socket of TCP or of Unix.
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
                let connected = timeout(
                    settings.connect_timeout,
                    Database::connect(settings, server, statement_timeout),
                )
                .await;
                let mut database =
                    connected.map_err(|_| Problem::silent(settings.connect_timeout))??;
                target.check(&database).await?;
                if settings.schema.is_none() && !settings.search_path.is_empty() {
                    database.tables = tables::find(&database, &settings.search_path).await?;
                }
                tables::check(&database, needs).await?;
                Ok::<Database, Problem>(database)
            };
            match opened.await {
                Ok(database) => return Ok(database),
                Err(problem) => problems.push(problem.at(server)),
            }
        }
        Err(problems.into_iter().reduce(Problem::and).expect("a URL has a server"))
    }

    /// Tries with and without TLS, as far as `sslmode` allows it and in the order of libpq.
    async fn connect(
        settings: &Settings,
        server: &Server,
        statement_timeout: Duration,
    ) -> Result<Database, Problem> {
        let mode = if server.is_socket() { Mode::Disable } else { settings.tls.mode };
        let (first, second) = match mode {
            Mode::Disable => (SslMode::Disable, None),
            Mode::Allow => (SslMode::Disable, Some(SslMode::Require)),
            Mode::Prefer => (SslMode::Prefer, Some(SslMode::Disable)),
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => (SslMode::Require, None),
        };
        let encryption = Encryption::new(&settings.tls, mode, server)?;
        let mut config = settings.config.clone();
        if let Some(path) = &settings.passfile
            && let Some(password) = passfile::password(path, server, &config)
        {
            config.password(password);
        }
        let mut connected =
            config.ssl_mode(first).connect_raw(server.dial().await?, encryption.clone()).await;
        let other_way_may_do = |error: &tokio_postgres::Error| {
            error.code().is_none_or(|code| {
                [SqlState::INVALID_AUTHORIZATION_SPECIFICATION, SqlState::PROTOCOL_VIOLATION]
                    .contains(code)
            })
        };
        if let Some(second) = second.filter(|_| connected.as_ref().is_err_and(other_way_may_do)) {
            let again =
                config.ssl_mode(second).connect_raw(server.dial().await?, encryption.clone()).await;
            if !again.as_ref().is_err_and(other_way_may_do) {
                connected = again;
            }
        }
        let (client, connection) = connected?;
        // When it fails, the statements fail too.
        let task = tokio::spawn(async move { drop(connection.await) });
        let tables = Tables::of(settings.schema.as_deref());
        Ok(Database { client, task, server: server.clone(), encryption, statement_timeout, tables })
    }

    /// The host and the port.
    pub(crate) fn address(&self) -> String {
        self.server.to_string()
    }

    /// Runs a statement, and returns its rows.
    pub(crate) async fn query(
        &self,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Problem> {
        self.in_time(self.client.query_typed(statement, parameters)).await
    }

    /// Runs a statement, and returns how many rows it has changed.
    pub(crate) async fn execute(
        &self,
        statement: &str,
        parameters: &Parameters<'_>,
    ) -> Result<u64, Problem> {
        self.in_time(self.client.execute_typed(statement, parameters)).await
    }

    /// Runs several statements in one round trip and one transaction, and returns their first row.
    pub(crate) async fn first_row_of(
        &self,
        statements: &str,
    ) -> Result<Option<SimpleQueryRow>, Problem> {
        let messages = self.in_time(self.client.simple_query(statements)).await?;
        Ok(messages.into_iter().find_map(|message| {
            if let SimpleQueryMessage::Row(row) = message { Some(row) } else { None }
        }))
    }

    async fn in_time<T>(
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
            // The server answers this once the statement has ended. PgBouncer forgets the request
            // if its client leaves earlier.
            self.client.check_connection().await.ok()
        };
        // A server that is gone cancels nothing.
        let _ = timeout(CANCEL_TIMEOUT, cancel).await;
        Err(Problem::silent(self.statement_timeout))
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // The task would wait for ever on a silent socket.
        self.task.abort();
    }
}

impl Server {
    async fn dial(&self) -> Result<Box<dyn Socket>, Problem> {
        if self.is_socket() {
            let socket = UnixStream::connect(format!("{}/.s.PGSQL.{}", self.host, self.port)).await;
            return Ok(Box::new(socket.map_err(|error| Problem::unreachable(&error))?));
        }
        let socket = TcpStream::connect((self.address.as_deref().unwrap_or(&self.host), self.port))
            .await
            .map_err(|error| Problem::unreachable(&error))?;
        socket.set_nodelay(true).map_err(|error| Problem::unreachable(&error))?;
        Ok(Box::new(socket))
    }
}
