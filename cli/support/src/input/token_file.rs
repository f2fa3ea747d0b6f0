//! Reads the admin token from a file. Messages never quote the token.
//!
//! `serve` reads the file that its settings name. Other commands fall back to the file in
//! `QWERQ_AUTH_TOKEN_FILE`, so that they work in the container of a broker with a Docker secret.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::OnceLock;

use qwerq_proto::MAX_FRAME_BYTES_BEFORE_HELLO;
use qwerq_proto::secret::Secret;

use super::text;
use crate::failure::Failure;
use crate::output::secrets;

/// The variable that names the token file.
const VARIABLE: &str = "QWERQ_AUTH_TOKEN_FILE";

/// Maximum size of the token file. The limit also stops an endless read from a device such as
/// /dev/urandom.
const FILE_BYTES_MAX: usize = 64 << 10;

/// The token must fit into HELLO beside the client's name.
pub const PRESENTED_BYTES_MAX: usize = MAX_FRAME_BYTES_BEFORE_HELLO as usize - 256;

/// The result of reading the file in [`VARIABLE`]. It is unset unless a command has fallen back to
/// that file.
static FALLBACK: OnceLock<Result<Secret, String>> = OnceLock::new();

/// Parses a token. An empty one is refused, because it would only appear to protect the broker.
pub fn parse(text: &str) -> Result<Secret, String> {
    let token = text::token(text);
    if token.trim().is_empty() { Err("the token is empty".to_owned()) } else { Ok(token.into()) }
}

/// Reads the token from a file.
pub fn read(path: &Path) -> Result<Secret, Failure> {
    let shown = path.display();
    let mut bytes = Vec::new();
    let read = File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    read.map_err(|error| match qwerq_tls::is_file_name(path) {
        true => Failure::usage(format!("cannot read the token file {shown}: {error}")),
        false => Failure::usage(format!("cannot read the token file: {error}")).next_step(
            "--auth-token-file expects the name of a file; the token itself belongs in \
             QWERQ_AUTH_TOKEN",
        ),
    })?;
    let token = match bytes.len() > FILE_BYTES_MAX {
        true => Err("it is longer than 64 KiB".to_owned()),
        false => text::all(&bytes[..], usize::MAX)
            .map_err(|_| "it is not text in UTF-8, or in UTF-16 with a byte order mark".to_owned())
            .and_then(|text| parse(&text)),
    };
    token.map_err(|why| {
        Failure::usage(format!("token file {shown}: {why}"))
            .next_step("make one with `head -c 32 /dev/urandom | base64 > FILE`")
    })
}

/// Returns the `given` token, or else the one in the file that `QWERQ_AUTH_TOKEN_FILE` names. An
/// empty token counts as none, because Compose passes an unset variable that way.
///
/// An unusable file is no error here, since the broker may need no token. If it does, the error
/// includes a hint that names the variable.
pub fn given_or_fallback(given: Option<&Secret>) -> Option<Secret> {
    let given = given.map_or("", |token| text::token(token.expose()));
    if !given.is_empty() {
        return Some(given.into());
    }

    let path = std::env::var_os(VARIABLE).filter(|path| !path.is_empty())?;
    FALLBACK.get_or_init(|| read_fallback(Path::new(&path))).clone().ok()
}

fn read_fallback(path: &Path) -> Result<Secret, String> {
    // Reading a pipe could block, or consume the command's own input.
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(format!("the token file {} is not a regular file", path.display()));
    }

    let token = read(path).map_err(|failure| failure.cause().to_owned())?;
    if token.expose().len() > PRESENTED_BYTES_MAX {
        return Err(format!("the token in {} is too long to be sent", path.display()));
    }
    secrets::remember(&token);
    Ok(token)
}

/// Explains the part of `QWERQ_AUTH_TOKEN_FILE` in a refused login, if the command has tried that
/// file.
pub(crate) fn fallback_hint() -> Option<String> {
    Some(match FALLBACK.get()? {
        Ok(_) => format!("the token is from the file in {VARIABLE}"),
        Err(cause) => format!("{VARIABLE} is set, but unusable: {cause}"),
    })
}
