//! Logs in to one server with or without TLS, as `sslmode` allows and in the order of libpq.
//!
//! With `prefer` and `allow`, a certificate that libpq can verify but rustls cannot is accepted
//! unverified, because the only alternative is plain text. Each such step produces a warning.

use qwerq_tls::{Identity, Trust};
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, Connection, Error};

use super::problem::{io_cause, refused_certificate};
use super::tls::{Encrypted, Encryption, Mode, system_trust, unusable};
use super::url::{Server, Settings};
use super::{Problem, Socket, passfile};

/// A connection on which the user is logged in.
pub(super) struct Session {
    pub(super) client: Client,
    pub(super) connection: Connection<Box<dyn Socket>, Encrypted>,
    pub(super) encryption: Encryption,
    /// Why the connection is less secure than `sslmode` prefers.
    pub(super) warnings: Vec<String>,
}

/// The result of an attempt that has reached the server.
type Attempt = Result<Session, Error>;

/// Logs in. It reads the password and certificate files each time, so renewed ones take effect.
pub(super) async fn log_in(settings: &Settings, server: &Server) -> Result<Session, Problem> {
    let mut login = Login::new(settings, server);
    match login.run().await {
        Ok(session) => Ok(session),
        Err(problem) => Err(problem.with_context(login.context)),
    }
}

/// The state that the attempts of one login share.
struct Login<'a> {
    settings: &'a Settings,
    server: &'a Server,
    mode: Mode,
    config: Config,
    trust: Option<Trust>,
    identity: Option<Identity>,
    /// Why the server's certificate is not verified, although there is a CA file.
    unverified: Option<String>,
    /// The settings that were skipped or dropped, which may explain a failure.
    context: Vec<String>,
}

impl<'a> Login<'a> {
    fn new(settings: &'a Settings, server: &'a Server) -> Login<'a> {
        let mut config = settings.config.clone();
        if let Some(path) = &settings.passfile
            && let Some(password) = passfile::password(path, server, &config)
        {
            config.password(password);
        }

        Login {
            settings,
            server,
            mode: if server.is_socket() { Mode::Disable } else { settings.tls.mode },
            config,
            trust: None,
            identity: None,
            unverified: None,
            context: Vec::new(),
        }
    }

    async fn run(&mut self) -> Result<Session, Problem> {
        if self.mode != Mode::Disable {
            self.read_identity()?;
            self.read_trust()?;
        }

        let attempt = match self.mode {
            Mode::Disable => self.attempt(SslMode::Disable).await?,
            Mode::Allow => self.plain_text_first().await?,
            Mode::Prefer => self.tls_first().await?,
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => {
                self.attempt_tls(SslMode::Require).await?
            }
        };
        Ok(attempt?)
    }

    fn read_identity(&mut self) -> Result<(), Problem> {
        let Some(files) = &self.settings.tls.identity else { return Ok(()) };
        match Identity::read(&files.certificate, &files.key) {
            Ok(identity) => self.identity = Some(identity),
            Err(error) if files.is_default => {
                self.context.push(format!("no client certificate was presented: {error}"));
            }
            Err(error) => return Err(unusable(error)),
        }
        Ok(())
    }

    fn read_trust(&mut self) -> Result<(), Problem> {
        let file = self.settings.tls.authorities.as_deref().filter(|_| self.mode != Mode::Require);
        match file.map(Trust::file) {
            Some(Ok(trust)) => self.trust = Some(trust),
            Some(Err(error)) if self.mode < Mode::Require => {
                self.unverified = Some(error.to_string());
            }
            Some(Err(error)) => return Err(unusable(error)),
            None if self.mode > Mode::Require => self.trust = Some(system_trust()?),
            None => {}
        }
        Ok(())
    }

    /// Implements `sslmode=allow`.
    async fn plain_text_first(&mut self) -> Result<Attempt, Problem> {
        let plain = self.attempt(SslMode::Disable).await?;
        if !plain.as_ref().is_err_and(may_depend_on_tls) {
            return Ok(plain);
        }

        let encrypted = self.attempt_tls(SslMode::Require).await?;
        Ok(if encrypted.as_ref().is_err_and(may_depend_on_tls) { plain } else { encrypted })
    }

    /// Tries TLS first and falls back to plain text with a warning, for `sslmode=prefer`.
    async fn tls_first(&mut self) -> Result<Attempt, Problem> {
        let error = match self.attempt_tls(SslMode::Prefer).await? {
            Ok(mut session) if !session.encryption.has_started() => {
                session.warnings.push(self.plain_text_warning("the server does not offer TLS"));
                return Ok(Ok(session));
            }
            Err(error) if may_depend_on_tls(&error) => error,
            other => return Ok(other),
        };

        let warning = self.plain_text_warning(&reason(&error));
        match self.attempt(SslMode::Disable).await? {
            Ok(session) => Ok(Ok(Session { warnings: vec![warning], ..session })),
            Err(second) if may_depend_on_tls(&second) => Ok(Err(error)),
            Err(second) => {
                self.context.push(warning);
                Ok(Err(second))
            }
        }
    }

    /// Tries TLS, and tries again without a verification or a client certificate that is optional
    /// and has made the handshake fail.
    async fn attempt_tls(&mut self, ssl_mode: SslMode) -> Result<Attempt, Problem> {
        loop {
            let error = match self.attempt(ssl_mode).await? {
                Ok(session) => return Ok(Ok(session)),
                Err(error) => error,
            };
            if !self.drop_optional_setting(&error) {
                return Ok(Err(error));
            }
        }
    }

    /// Drops the optional setting that may have caused `error`. Returns `false` if there is none.
    fn drop_optional_setting(&mut self, error: &Error) -> bool {
        if let Some(refused) = refused_certificate(error) {
            let is_optional = self.mode < Mode::Require && refused.is_unsupported;
            if !is_optional || self.trust.take().is_none() {
                return false;
            }
            self.unverified = Some(refused.to_string());
            return true;
        }

        // A server that does not trust a client certificate sends an alert or closes the socket.
        let default_files = self.settings.tls.identity.as_ref().filter(|files| files.is_default);
        let Some((files, cause)) = default_files.zip(io_cause(error)) else { return false };
        if self.identity.take().is_none() {
            return false;
        }

        self.context.push(format!(
            "the attempt with the client certificate {} failed: {cause}",
            files.certificate.display()
        ));
        true
    }

    async fn attempt(&mut self, ssl_mode: SslMode) -> Result<Attempt, Problem> {
        let tls = &self.settings.tls;
        let encryption =
            Encryption::new(tls, self.server, self.trust.as_ref(), self.identity.as_ref())?;
        let socket = self.server.dial().await?;
        let connected =
            self.config.ssl_mode(ssl_mode).connect_raw(socket, encryption.clone()).await;

        let unverified = self.unverified.iter().filter(|_| encryption.has_started());
        let warnings = unverified.map(|why| {
            format!(
                "the connection to the database at {} is encrypted, but its certificate could not \
                 be verified: {why}",
                self.server
            )
        });
        let warnings = warnings.collect();
        Ok(connected.map(|(client, connection)| Session {
            client,
            connection,
            encryption,
            warnings,
        }))
    }

    fn plain_text_warning(&self, reason: &str) -> String {
        format!(
            "the connection to the database at {} fell back to plain text: {reason}; set \
             sslmode=require to forbid this, or sslmode=disable to accept it",
            self.server
        )
    }
}

/// Whether an attempt may succeed if it is repeated with TLS switched on or off.
fn may_depend_on_tls(error: &Error) -> bool {
    error.code().is_none_or(|code| {
        [SqlState::INVALID_AUTHORIZATION_SPECIFICATION, SqlState::PROTOCOL_VIOLATION].contains(code)
    })
}

/// Describes why an attempt with TLS has failed.
fn reason(error: &Error) -> String {
    if let Some(refused) = refused_certificate(error) {
        return format!("{} {}", refused.subject, refused.reason);
    }
    match (error.as_db_error(), io_cause(error)) {
        (Some(refusal), _) => refusal.message().to_owned(),
        (None, Some(cause)) => cause.to_string(),
        (None, None) => error.to_string(),
    }
}
