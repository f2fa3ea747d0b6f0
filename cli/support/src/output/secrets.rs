//! Keeps secrets out of errors and the log. Users sometimes pass a secret where a name, a file or
//! an address belongs, and errors quote those.
//!
//! Redacts the tokens passed to this process, and any text that has [the form of a
//! secret](qwerq_proto::secret::hidden). Results on stdout are not redacted.

use std::sync::{LazyLock, PoisonError, RwLock};

use clap::error::{ContextKind, ContextValue};
use qwerq_proto::secret::{self, Secret};

/// The text that precedes a password in a connection string.
const PASSWORD_KEY: &str = "password=";

/// The tokens that this process was given.
static GIVEN: LazyLock<RwLock<Vec<Secret>>> = LazyLock::new(|| {
    // Read before clap, whose errors quote the command line.
    let words: Vec<String> =
        std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let after_flag =
        words.windows(2).filter(|pair| pair[0] == "--auth-token").map(|pair| pair[1].as_str());
    let in_flag = words.iter().filter_map(|word| word.strip_prefix("--auth-token="));
    let variable = std::env::var("QWERQ_AUTH_TOKEN").ok();
    RwLock::new(after_flag.chain(in_flag).chain(variable.as_deref()).map(Secret::from).collect())
});

/// Registers a token to be redacted from errors and logs.
pub fn remember(token: &Secret) {
    GIVEN.write().unwrap_or_else(PoisonError::into_inner).push(token.clone());
}

/// Returns `text` with secrets redacted.
pub fn hidden(text: &str) -> String {
    let given = GIVEN.read().unwrap_or_else(PoisonError::into_inner);
    let text = given.iter().fold(text.to_owned(), |text, token| token.hidden_in(&text));
    secret::hidden(&text).into_owned()
}

/// Returns clap's error message with secrets redacted, or `None` if it contains none.
pub fn hidden_in_usage(error: &clap::Error) -> Option<String> {
    let rendered = error.render().to_string();
    let mut shown = rendered.clone();
    // Redact a PostgreSQL connection string that was unquoted or passed in the wrong position.
    for word in std::env::args_os().map(|word| word.to_string_lossy().into_owned()) {
        if let Some(at) =
            word.to_ascii_lowercase().find(PASSWORD_KEY).filter(|_| !word.contains("://"))
        {
            shown = shown.replace(&word[at..], &format!("{PASSWORD_KEY}{}", secret::HIDDEN));
        }
    }

    for kind in [ContextKind::InvalidValue, ContextKind::InvalidArg, ContextKind::InvalidSubcommand]
    {
        if let Some(ContextValue::String(word)) = error.get(kind) {
            shown = shown.replace(word, &secret::hidden_in_address(word));
        }
    }
    Some(hidden(&shown)).filter(|shown| error.use_stderr() && *shown != rendered)
}
