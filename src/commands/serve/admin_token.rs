//! Warns about likely mistakes in the admin token. Messages never quote the token.
//!
//! `sources.rs` decides which source takes precedence.

use qwerq_proto::secret::Secret;

use crate::input::token_file::PRESENTED_BYTES_MAX;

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
