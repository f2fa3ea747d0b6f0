//! The sources from which libpq completes a URL: a service file, `PG*` variables, and files in the
//! home directory, in this order.

use std::fs;
use std::path::{Path, PathBuf};

use super::url::Parameters;

/// Returns the value of an environment variable, unless it is unset or empty.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The libpq environment variables that supply parameters missing from the URL.
pub(super) const VARIABLES: [(&str, &str); 19] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("dbname", "PGDATABASE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslsni", "PGSSLSNI"),
    ("gssencmode", "PGGSSENCMODE"),
    ("channel_binding", "PGCHANNELBINDING"),
];

/// The variables that change how libpq connects, but have no effect here.
const UNSUPPORTED: [&str; 13] = [
    "PGGSSDELEGATION",
    "PGGSSLIB",
    "PGKRBSRVNAME",
    "PGLOADBALANCEHOSTS",
    "PGMAXPROTOCOLVERSION",
    "PGMINPROTOCOLVERSION",
    "PGREQUIREAUTH",
    "PGREQUIREPEER",
    "PGSSLCERTMODE",
    "PGSSLCRL",
    "PGSSLCRLDIR",
    "PGSSLMAXPROTOCOLVERSION",
    "PGSSLMINPROTOCOLVERSION",
];

/// Adds the parameters that the URL leaves out, from its service and from the variables.
pub(super) fn complete(given: &mut Parameters, variable: Variables<'_>) -> Result<(), String> {
    if let Some(name) = given.remove("service").or_else(|| variable("PGSERVICE")) {
        let service = find_service(&name, variable).ok_or(
            "is used with a service that is not in ~/.pg_service.conf, PGSERVICEFILE or \
             PGSYSCONFDIR",
        )?;
        for (name, value) in service {
            given.entry(name).or_insert(value);
        }
    }
    for (name, source) in VARIABLES {
        if let Some(value) = variable(source) {
            given.entry(name.to_owned()).or_insert(value);
        }
    }
    Ok(())
}

/// Returns the path of a file in the home directory, if the file exists.
pub(super) fn home_file(name: &str, variable: Variables<'_>) -> Option<PathBuf> {
    Some(Path::new(&variable("HOME")?).join(name)).filter(|path| path.exists())
}

/// Returns the variables and files that libpq would honor, but that are not supported.
pub(super) fn unsupported(variable: Variables<'_>) -> Vec<String> {
    let variables = UNSUPPORTED.into_iter().filter(|name| variable(name).is_some());
    let revocations = home_file(".postgresql/root.crl", variable);
    variables.map(str::to_owned).chain(revocations.map(|path| path.display().to_string())).collect()
}

/// Reads the section `[name]` of the user's service file, or else of the system's.
fn find_service(name: &str, variable: Variables<'_>) -> Option<Parameters> {
    let own = variable("PGSERVICEFILE").map(PathBuf::from);
    let own = own.or_else(|| home_file(".pg_service.conf", variable));
    let system = variable("PGSYSCONFDIR").map(|folder| Path::new(&folder).join("pg_service.conf"));
    let heading = format!("[{name}]");

    own.into_iter().chain(system).find_map(|path| {
        let text = fs::read_to_string(path).ok()?;
        let mut lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
        lines.find(|line| *line == heading)?;
        let section = lines.take_while(|line| !line.starts_with('['));

        // As in libpq, the first value of a repeated key wins.
        let mut service = Parameters::new();
        for (name, value) in section.filter_map(|line| line.split_once('=')) {
            service.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
        Some(service)
    })
}
