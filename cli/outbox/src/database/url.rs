//! Parses a database connection string: a URL of libpq, Prisma, SQLAlchemy, JDBC or node-postgres,
//! or libpq's `key=value` pairs.
//!
//! The driver's own parser refuses `sslmode=verify-full` and every parameter of another tool. No
//! error here quotes a value: with a misplaced character, any part may be a piece of the password.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use percent_encoding::percent_decode_str;
use qwerq_tls::Identity;
use tokio_postgres::Config;
use tokio_postgres::config::ChannelBinding;

use super::environment::{self, VARIABLES, Variables, home_file};
use super::target::Target;
use super::tls::{IdentityFiles, Mode, TlsSettings};

/// Prefixes of parameters that are ignored without a warning, because they tune another tool's pool
/// or driver, or request the default behaviour.
const IGNORED_PREFIXES: [&str; 13] = [
    "client_encoding",
    "connection_limit",
    "default_query_exec_mode",
    "keepalives",
    "max_",
    "pgbouncer",
    "pool",
    "prepare",
    "socket_timeout",
    "sslcompression",
    "statement_cache",
    "supa",
    "uselibpqcompat",
];

/// Where Debian and Red Hat put the server's socket.
pub(super) const SOCKET_FOLDER: &str = "/var/run/postgresql";

/// Parameter values by lower-case name.
pub(super) type Parameters = BTreeMap<String, String>;

/// The parsed connection settings.
pub(crate) struct Settings {
    /// The servers to try, in order. Never empty.
    pub(super) servers: Vec<Server>,
    /// The user, the password and the database.
    pub(super) config: Config,
    pub(super) tls: TlsSettings,
    pub(super) schema: Option<String>,
    /// The schemas to search if `schema` is not set. If empty, the session's search path applies.
    pub(super) search_path: Vec<String>,
    /// The password file, if no password was given.
    pub(super) passfile: Option<PathBuf>,
    pub(super) targets: &'static [Target],
    pub(super) connect_timeout: Duration,
    /// The names of unknown parameters.
    pub(super) ignored: Vec<String>,
}

/// A host and port, or the directory of a Unix socket.
#[derive(Debug, Clone)]
pub(super) struct Server {
    pub(super) host: String,
    /// The `hostaddr` to dial. `host` still applies to the certificate and the password file.
    pub(super) address: Option<String>,
    pub(super) port: u16,
}

impl Server {
    pub(super) fn is_socket(&self) -> bool {
        self.address.is_none() && self.host.starts_with('/')
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Server { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl Settings {
    /// Parses a connection string. An error completes a sentence that starts with "the database
    /// URL".
    pub(super) fn parse(text: &str, variable: Variables<'_>) -> Result<Settings, String> {
        let text = text.trim_start_matches('\u{feff}').trim();
        // `docker run --env-file` keeps the quotes of a value.
        let text = ['"', '\'']
            .into_iter()
            .find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote))
            .unwrap_or(text);
        let mut given = match text.split_once("://").filter(|(scheme, _)| !scheme.contains('=')) {
            Some((scheme, rest)) => parse_url(scheme, rest)?,
            None => parse_pairs(text).ok_or("is neither a URL nor a list of key=value")?,
        };
        given.retain(|_, value| !value.is_empty());
        if given.iter().any(|(name, value)| {
            name != "password" && value.to_ascii_lowercase().contains("password=")
        }) {
            return Err("has its password inside another part".to_owned());
        }

        if given.iter().any(|(name, value)| {
            name != "password" && value.to_ascii_lowercase().contains("sslmode=")
        }) {
            return Err("has its sslmode inside another part; only the first parameter follows a \
                ?, and the others an &"
                .to_owned());
        }

        // libpq still accepts this legacy way to require TLS, as a parameter and as a variable.
        let older = |value: Option<String>| {
            value.filter(|value| value != "0" && value != "false").map(|_| "require".to_owned())
        };
        let required = older(given.remove("requiressl"));
        if let Some(ssl) = given.remove("ssl").or(required) {
            given.entry("sslmode".to_owned()).or_insert(ssl);
        }

        environment::complete(&mut given, variable)?;
        if let Some(mode) = older(variable("PGREQUIRESSL")) {
            given.entry("sslmode".to_owned()).or_insert(mode);
        }
        if given.remove("gssencmode").is_some_and(|mode| mode == "require") {
            return Err("is used with gssencmode=require, which is not supported; use \
                sslmode=verify-full instead"
                .to_owned());
        }

        let servers = servers(&mut given)?;
        let config = config(&mut given)?;
        let binds_channel = config.get_channel_binding() == ChannelBinding::Require;
        let tls = tls(&mut given, binds_channel, variable)?;
        let paths = ["schema", "currentschema", "search_path"].map(|name| given.remove(name));
        let search_path = paths
            .iter()
            .flatten()
            .take(1)
            .flat_map(|path| path.split(','))
            .map(|name| name.trim().trim_matches('"').to_owned())
            .collect();
        let passfile = given
            .remove("passfile")
            .map(PathBuf::from)
            .or_else(|| home_file(".pgpass", variable))
            .filter(|_| config.get_password().is_none());
        let targets =
            Target::parse(given.remove("target_session_attrs").as_deref().unwrap_or("any"))?;

        // Only the defaults of these are supported, but other values add no protection.
        let not_default =
            [("sslnegotiation", "postgres"), ("sslsni", "1")].map(|(name, default)| {
                given.remove(name).filter(|value| value != default).map(|_| name.to_owned())
            });
        let seconds =
            given.remove("connect_timeout").map(|seconds| seconds.parse::<u16>()).transpose();
        let seconds = seconds
            .map_err(|_| "has a connect_timeout that is not a number of seconds")?
            .filter(|seconds| *seconds > 0);
        let ignored: Vec<String> = given
            .into_keys()
            .filter(|name| !IGNORED_PREFIXES.iter().any(|harmless| name.starts_with(harmless)))
            .collect();

        // Ignoring one of these could give less protection than the user asked for.
        if let Some(name) = ignored.iter().find(|name| {
            name.starts_with("ssl") || name.starts_with("tls") || *name == "require_auth"
        }) {
            return Err(format!(
                "has the parameter `{name}`; only sslmode, sslrootcert, sslcert and sslkey are \
                 supported"
            ));
        }

        Ok(Settings {
            servers,
            config,
            tls,
            schema: None,
            search_path,
            passfile,
            targets,
            connect_timeout: Duration::from_secs(seconds.unwrap_or(10).into()),
            ignored: ignored.into_iter().chain(not_default.into_iter().flatten()).collect(),
        })
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.'))
}

fn parse_url(scheme: &str, rest: &str) -> Result<Parameters, String> {
    let scheme = scheme.to_ascii_lowercase();
    let product = scheme.trim_start_matches("jdbc:").split('+').next().unwrap_or_default();
    if !["postgres", "postgresql", "postgis", "pgsql"].contains(&product) {
        return Err("does not begin with postgres://".to_owned());
    }

    // A password may contain an unencoded `?`, `@` or `/`.
    let begins_query =
        |at: &usize| rest[at + 1..].split_once('=').is_some_and(|(name, _)| is_name(name));
    let (address, query) = rest
        .match_indices('?')
        .map(|(at, _)| at)
        .find(begins_query)
        .map_or((rest, ""), |at| (&rest[..at], &rest[at + 1..]));
    let (login, address) = address.rsplit_once('@').unwrap_or(("", address));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (hosts, name) = address.trim_end_matches('?').split_once('/').unwrap_or((address, ""));
    let (hosts, ports): (Vec<&str>, Vec<&str>) = hosts.split(',').map(host_and_port).unzip();
    let hosts = hosts.join(",");
    let ports = ports.join(",");
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let parts = [
        ("user", user),
        ("password", password),
        ("dbname", name),
        ("host", hosts.as_str()),
        ("port", ports.as_str()),
    ];
    let mut given: Parameters =
        parts.into_iter().map(|(name, value)| (name.to_owned(), decoded(value))).collect();

    // SQLAlchemy names its driver in the scheme. Both it and JDBC form-encode the query.
    let is_form = scheme.contains(['+', ':']);
    let mut query_hosts = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair
            .split_once('=')
            .filter(|(name, _)| is_name(name))
            .ok_or("has a parameter that is not NAME=VALUE")?;
        // In other parameters an `@` may end a password, whose pieces would then be printed as a
        // host and a parameter name.
        let is_free_text =
            ["application_name", "options", "host", "sslrootcert", "sslcert", "sslkey"]
                .contains(&name);
        let may_have_at =
            ["user", "password"].contains(&name) || (is_free_text && !login.is_empty());
        if value.contains('@') && !may_have_at {
            return Err("has an @ in a parameter".to_owned());
        }

        let name = name.to_ascii_lowercase();
        let plus_is_space = match name.as_str() {
            // `-c+` is never valid for libpq, so it indicates form encoding despite a plain scheme.
            "options" => is_form || value.contains("-c+") || value.contains("+-"),
            "application_name" | "currentschema" | "search_path" => is_form,
            _ => false,
        };
        let value = if plus_is_space { decoded(&value.replace('+', " ")) } else { decoded(value) };
        if name == "host" {
            query_hosts.push(value.clone());
        }
        given.insert(name, value);
    }
    add_query_hosts(&mut given, &query_hosts, is_form);
    Ok(given)
}

/// Applies SQLAlchemy's form for several hosts, `?host=a:5432&host=b:5433`.
fn add_query_hosts(given: &mut Parameters, addresses: &[String], is_form: bool) {
    let (hosts, ports): (Vec<&str>, Vec<&str>) = addresses
        .iter()
        .map(|address| match host_and_port(address) {
            (host, port) if port.parse::<u16>().is_ok() => (host, port),
            // The colons of an IPv6 address or a socket folder do not begin a port.
            _ => (address.as_str(), ""),
        })
        .unzip();
    let has_ports = ports.iter().any(|port| !port.is_empty());
    if has_ports {
        given.insert("port".to_owned(), ports.join(","));
    }

    // For libpq, the last value of a repeated parameter wins.
    if has_ports || (is_form && hosts.len() > 1) {
        given.insert("host".to_owned(), hosts.join(","));
    }
}

fn host_and_port(address: &str) -> (&str, &str) {
    match address.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, port)) => (host, port.trim_start_matches(':')),
        None => address.split_once(':').unwrap_or((address, "")),
    }
}

/// Parses libpq's pairs, such as `host=db password='it\'s'`.
fn parse_pairs(mut rest: &str) -> Option<Parameters> {
    let mut given = Parameters::new();
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=').filter(|(name, _)| is_name(name.trim_end()))?;
        let after = after.trim_start();
        let is_quoted = after.starts_with('\'');
        let mut characters = after[usize::from(is_quoted)..].chars();
        let mut value = String::new();
        loop {
            match characters.next() {
                Some('\\') => value.push(characters.next()?),
                Some('\'') if is_quoted => break,
                Some(character) if is_quoted || !character.is_whitespace() => value.push(character),
                None if is_quoted => return None,
                _ => break,
            }
        }
        given.insert(name.trim_end().to_ascii_lowercase(), value);
        rest = characters.as_str().trim_start();
    }
    let mut known = VARIABLES.iter().map(|(name, _)| *name).chain(["service"]);
    known.any(|name| given.contains_key(name)).then_some(given)
}

fn servers(given: &mut Parameters) -> Result<Vec<Server>, String> {
    let local = if Path::new(SOCKET_FOLDER).is_dir() { SOCKET_FOLDER } else { "localhost" };
    let addresses = given.remove("hostaddr").unwrap_or_default();
    let hosts = given.remove("host").unwrap_or_else(|| addresses.clone());
    if !addresses.is_empty() && addresses.split(',').count() != hosts.split(',').count() {
        return Err("needs one hostaddr for each host".to_owned());
    }

    let ports = given.remove("port").unwrap_or_default();
    let ports: Vec<&str> = ports.split(',').collect();
    let server = |(at, host): (usize, &str)| -> Result<Server, String> {
        let address = addresses.split(',').nth(at).filter(|address| !address.is_empty());
        let host = if host.is_empty() { address.unwrap_or(local) } else { host };
        let port = ports.get(at).unwrap_or(&ports[0]);
        let port = if port.is_empty() {
            5432
        } else {
            port.parse().map_err(|_| "has a port that is not a number up to 65535")?
        };
        if !host.starts_with('/') && !is_name(&host.replace([':', '%'], "")) {
            return Err("has a host that is neither a name nor an address".to_owned());
        }
        Ok(Server { host: host.to_owned(), address: address.map(str::to_owned), port })
    };
    hosts.split(',').enumerate().map(server).collect()
}

fn config(given: &mut Parameters) -> Result<Config, String> {
    let mut config = Config::new();
    if let Some(user) = given.remove("user") {
        config.user(user);
    }
    if let Some(password) = given.remove("password") {
        config.password(password);
    }

    if let Some(name) = given.remove("dbname") {
        config.dbname(name);
    }
    if let Some(options) = given.remove("options") {
        config.options(options);
    }

    config.application_name(
        given.remove("application_name").unwrap_or_else(|| "qwer-q outbox".to_owned()),
    );
    config.channel_binding(match given.remove("channel_binding").as_deref() {
        Some("disable") => ChannelBinding::Disable,
        Some("prefer") | None => ChannelBinding::Prefer,
        Some("require") => ChannelBinding::Require,
        Some(_) => {
            return Err("has a channel_binding other than disable, prefer and require".to_owned());
        }
    });
    Ok(config)
}

fn tls(
    given: &mut Parameters,
    binds_channel: bool,
    variable: Variables<'_>,
) -> Result<TlsSettings, String> {
    let asked = given.remove("sslmode");
    let mut mode = match asked.as_deref() {
        Some("disable" | "false" | "0") => Mode::Disable,
        Some("allow") => Mode::Allow,
        Some("prefer") | None => Mode::Prefer,
        Some("require" | "no-verify") => Mode::Require,
        Some("verify-ca") => Mode::VerifyCa,
        Some("verify-full" | "true" | "1") => Mode::VerifyFull,
        Some(_) => return Err(
            "has an sslmode other than disable, allow, prefer, require, verify-ca and verify-full"
                .to_owned(),
        ),
    };
    let (authorities, identity) = tls_files(given, variable)?;
    let accepts_invalid = given.remove("sslaccept").map(|value| value == "accept_invalid_certs");
    let is_system = authorities.as_deref() == Some(Path::new("system"));
    if mode != Mode::Disable && (accepts_invalid == Some(false) || is_system) {
        mode = Mode::VerifyFull;
    }

    // As in libpq, a CA file verifies the server in every mode. Other drivers can opt out.
    let opts_out = asked.as_deref() == Some("no-verify") || accepts_invalid == Some(true);
    let authorities = match authorities {
        Some(file) if mode < Mode::Require && (opts_out || !file.exists()) => None,
        None if !opts_out => home_file(".postgresql/root.crt", variable),
        named => named,
    };
    if asked.as_deref() == Some("require") && authorities.is_some() {
        mode = mode.max(Mode::VerifyCa);
    }

    if mode == Mode::VerifyCa && authorities.is_none() {
        return Err("has sslmode=verify-ca, which needs sslrootcert=FILE".to_owned());
    }
    Ok(TlsSettings {
        mode,
        authorities: authorities.filter(|_| !is_system),
        identity,
        binds_channel,
    })
}

/// Returns the CA file that the parameters name, and the client's certificate and key.
fn tls_files(
    given: &mut Parameters,
    variable: Variables<'_>,
) -> Result<(Option<PathBuf>, Option<IdentityFiles>), String> {
    let [authorities, certificate, key] =
        ["sslrootcert", "sslcert", "sslkey"].map(|name| given.remove(name).map(PathBuf::from));
    let default_certificate = home_file(".postgresql/postgresql.crt", variable);
    let default_key = home_file(".postgresql/postgresql.key", variable);

    if certificate.is_none() && key.is_none() {
        let files = default_certificate.zip(default_key);
        let identity =
            files.map(|(certificate, key)| IdentityFiles { certificate, key, is_default: true });
        return Ok((authorities, identity));
    }

    // Prisma calls the CA file `sslcert`. A key in the home directory turns it into a client
    // certificate only if the two belong together.
    let default_key = default_key.filter(|key| {
        authorities.is_some()
            || certificate.as_ref().is_none_or(|file| Identity::read(file, key).is_ok())
    });
    match (certificate.or(default_certificate), key.or(default_key)) {
        (Some(certificate), Some(key)) => {
            Ok((authorities, Some(IdentityFiles { certificate, key, is_default: false })))
        }
        (certificate, None) if authorities.is_none() => Ok((certificate, None)),
        _ => Err("needs both sslcert and sslkey for a client certificate".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, String> {
        let settings = Settings::parse(text, &|_| None)?;
        let config = &settings.config;
        let servers = settings.servers.iter().map(Server::to_string).collect::<Vec<_>>().join(",");
        let password = String::from_utf8_lossy(config.get_password().unwrap_or_default());
        let user = config.get_user().unwrap_or_default();
        let name = config.get_dbname().unwrap_or_default();
        let more = settings.search_path.iter().chain(&settings.ignored).cloned();
        let more =
            more.chain(settings.tls.authorities.iter().map(|file| file.display().to_string()));
        Ok(more.fold(
            format!("{user} {password} {servers} {name} {:?}", settings.tls.mode),
            |text, word| format!("{text} {word}"),
        ))
    }

    #[test]
    fn connection_strings_of_common_drivers_are_parsed() {
        for (text, expected) in [
            ("postgres://u:p@db/shop", "u p db:5432 shop Prefer"),
            ("\u{feff} \"postgresql://u:p@db:6432/shop\"\r\n", "u p db:6432 shop Prefer"),
            (
                "postgresql://u:p@db/shop?schema=app&connection_limit=5&pgbouncer=true&pool_timeout=3",
                "u p db:5432 shop Prefer app",
            ),
            (
                "postgresql://u:p@db/shop?sslmode=require&sslcert=ca.pem&sslaccept=strict",
                "u p db:5432 shop VerifyFull ca.pem",
            ),
            (
                "postgresql://u:p@db/shop?sslmode=require&channel_binding=require",
                "u p db:5432 shop Require",
            ),
            (
                "postgres://u:p@db/shop?sslmode=require&sslrootcert=ca.pem",
                "u p db:5432 shop VerifyCa ca.pem",
            ),
            ("postgres://u:p@db/shop?sslrootcert=system", "u p db:5432 shop VerifyFull"),
            ("postgresql+asyncpg://u:p@db/shop?ssl=require", "u p db:5432 shop Require"),
            (
                "jdbc:postgresql://db/shop?user=u@x&password=p@1&ssl=true&currentSchema=a,b",
                "u@x p@1 db:5432 shop VerifyFull a b",
            ),
            (
                "postgres://u@x:p@a/s?s#%41%zz+@db/shop?sslmode=disable&colour=red",
                "u@x p@a/s?s#A%zz+ db:5432 shop Disable colour",
            ),
            (
                "postgres://u:p@[::1]:1,db,10.0.0.1:3/shop",
                "u p [::1]:1,db:5432,10.0.0.1:3 shop Prefer",
            ),
            ("postgres://u:p@/shop?host=/cloudsql/a:b", "u p [/cloudsql/a:b]:5432 shop Prefer"),
            ("postgres://u:p@db/shop?application_name=relay@eu", "u p db:5432 shop Prefer"),
            ("postgres://u:p@%2Ftmp:7/shop", "u p /tmp:7 shop Prefer"),
            (
                "host=a,b port = 7 user=u password='it\\'s ://' dbname=shop sslmode=allow",
                "u it's :// a:7,b:7 shop Allow",
            ),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_wrong_address_is_refused_without_its_password() {
        for (text, part) in [
            ("mysql://u:hunter2@db/shop", "does not begin with"),
            ("prisma+postgres://host/?api_key=hunter2", "does not begin with"),
            ("u:hunter2@db/shop", "neither a URL"),
            ("postgres://u:hunter2/shop", "port"),
            ("postgres://u:1?hunter2=x@db/shop", "an @"),
            ("postgres://u:a@b?hunter2=x@db/shop", "an @"),
            ("postgres://u@db/shop&password=hunter2", "inside another part"),
            ("Host=db;Username=u;Password=hunter2", "inside another part"),
            ("host=db password='hunter2", "neither a URL"),
            ("postgres://u:hunter2@db/shop?sslmode=verify", "other than"),
            ("postgres://u:hunter2@db/shop?sslmod=verify-full", "`sslmod`"),
            ("postgres://u:hunter2@db/shop?sslmode=verify-ca", "needs sslrootcert"),
            ("postgres://u:hunter2@db/shop?sslkey=a.key", "both"),
        ] {
            let why = read(text).unwrap_err();
            assert!(why.contains(part) && !why.contains("hunter2"), "{text}: {why}");
        }
    }

    #[test]
    fn no_way_to_require_encryption_allows_plain_text() {
        for (query, variable, value, expected) in [
            ("requiressl=1", "", "", Some(Mode::Require)),
            ("requiressl=0", "", "", Some(Mode::Prefer)),
            ("requiressl=1", "PGSSLMODE", "prefer", Some(Mode::Require)),
            ("", "PGREQUIRESSL", "1", Some(Mode::Require)),
            ("sslmode=verify-full", "PGREQUIRESSL", "1", Some(Mode::VerifyFull)),
            ("gssencmode=disable", "PGGSSENCMODE", "require", Some(Mode::Prefer)),
            ("gssencmode=require", "", "", None),
            ("", "PGGSSENCMODE", "require", None),
            ("pgbouncer=true?sslmode=verify-full", "", "", None),
        ] {
            let settings = Settings::parse(&format!("postgres://u:p@db/shop?{query}"), &|name| {
                (name == variable).then(|| value.to_owned())
            });
            assert_eq!(
                settings.ok().map(|settings| settings.tls.mode),
                expected,
                "{query} {variable}"
            );
        }
    }

    #[test]
    fn the_variables_of_libpq_fill_in_what_the_url_leaves_out() {
        let variable = |name: &str| match name {
            "PGPASSWORD" | "PGUSER" => Some("other".to_owned()),
            "PGSSLMODE" => Some("verify-full".to_owned()),
            _ => None,
        };
        let Settings { config, tls, .. } =
            Settings::parse("postgres://u@db/shop", &variable).unwrap();
        assert_eq!(
            (config.get_user(), config.get_password(), tls.mode),
            (Some("u"), Some(&b"other"[..]), Mode::VerifyFull)
        );
    }
}
