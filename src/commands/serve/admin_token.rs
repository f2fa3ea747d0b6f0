//! Reads the admin token from a file or variable, and warns about likely mistakes. Messages never
//! quote the token.
//!
//! `sources.rs` decides which source takes precedence.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use qwerq_proto::MAX_FRAME_BYTES_BEFORE_HELLO;
use qwerq_proto::secret::Secret;

use crate::failure::Failure;
use crate::input::text;

/// Maximum size of the token file. The limit also stops an endless read from a device such as
/// /dev/urandom.
const FILE_BYTES_MAX: usize = 64 << 10;

/// The token must fit into HELLO beside the client's name.
const PRESENTED_BYTES_MAX: usize = MAX_FRAME_BYTES_BEFORE_HELLO as usize - 256;

/// Parses a token. An empty one is refused, because it would only appear to protect the broker.
pub(super) fn parse(text: &str) -> Result<Secret, String> {
    let token = text::token(text);
    if token.trim().is_empty() { Err("the token is empty".to_owned()) } else { Ok(token.into()) }
}

/// Reads the token from a file.
pub(super) fn read(path: &Path) -> Result<Secret, Failure> {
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
            .map_err(|_| "it is not text".to_owned())
            .and_then(|text| parse(&text)),
    };
    token.map_err(|why| {
        Failure::usage(format!("token file {shown}: {why}"))
            .next_step("make one with `head -c 32 /dev/urandom | base64 > FILE`")
    })
}

/// Returns a warning if clients are likely to be refused with this token. The token is not
/// corrected, because running clients send it as it is.
pub(super) fn warning(token: &Secret) -> Option<&'static str> {
    let token = token.expose();
    let is_quoted = ['"', '\'']
        .into_iter()
        .any(|quote| token.trim().starts_with(quote) && token.trim().ends_with(quote));
    Some(if token.len() > PRESENTED_BYTES_MAX {
        "the token is too long for clients to send it; use one of less than 3,000 characters"
    } else if token.contains(['\r', '\n']) {
        "the token has several lines, and all are part of it; over HTTP, send them joined into \
         one line"
    } else if is_quoted {
        "the token has quotes around it, and they are treated as part of it; remove them unless \
         clients send them too"
    } else if token.starts_with("QWERQ_AUTH_TOKEN=")
        || token.starts_with("export ")
        || token.starts_with("Bearer ")
    {
        "the token begins with the name of a variable or with `Bearer`, which is treated as part \
         of it; remove the prefix"
    } else if token.trim().contains(|c: char| c.is_control() || !c.is_ascii()) {
        "the token has characters that are not printable ASCII, which some clients cannot send; \
         make one with `head -c 32 /dev/urandom | base64`"
    } else {
        return None;
    })
}
