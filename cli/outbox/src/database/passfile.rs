//! libpq's password file, `~/.pgpass`, with lines of `host:port:database:user:password`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use tokio_postgres::Config;

use super::url::{SOCKET_FOLDER, Server};

/// Returns whether the file's group or others have access to it. libpq ignores such a file.
pub(super) fn is_exposed(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|file| file.permissions().mode() & 0o077 != 0)
}

/// Looks up the password for a server. Each connection reads the file, so passwords can rotate.
pub(super) fn password(path: &Path, server: &Server, config: &Config) -> Option<String> {
    if !path.is_file() || is_exposed(path) {
        return None;
    }
    let user = config.get_user().map(str::to_owned).or_else(|| whoami::username().ok())?;
    let host = if server.host == SOCKET_FOLDER { "localhost" } else { &server.host };
    let port = server.port.to_string();
    let wanted = [host, &port, config.get_dbname().unwrap_or(&user), &user];

    let text = fs::read(path).ok()?;
    String::from_utf8_lossy(&text).lines().find_map(|line| password_in(line, wanted))
}

/// Returns the password of a line whose first four fields match.
fn password_in(mut line: &str, wanted: [&str; 4]) -> Option<String> {
    for value in wanted {
        let (field, rest) = split_field(line);
        if field != value && !line.starts_with("*:") {
            return None;
        }
        line = rest?;
    }
    Some(split_field(line).0)
}

/// Returns the first field without its escapes, and the text after its colon.
fn split_field(line: &str) -> (String, Option<&str>) {
    let mut field = String::new();
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            ':' => return (field, Some(characters.as_str())),
            '\\' => field.push(characters.next().unwrap_or('\\')),
            other => field.push(other),
        }
    }
    (field, None)
}
