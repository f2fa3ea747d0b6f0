//! Formats an error with its sources.

/// The texts of an error and of its causes, `outer: inner`. Many errors end with their cause's text
/// already.
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let said = error.to_string();
        let is_said =
            text.strip_suffix(&said).is_some_and(|before| !before.ends_with(char::is_alphanumeric));
        if !is_said {
            text = format!("{text}: {said}");
        }
        cause = error.source();
    }
    text
}
