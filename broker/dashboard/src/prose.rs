//! Renders text written by the broker, showing names in backticks as code.
//!
//! Do not use it for client-supplied text, such as a handler's error. Pages show that text
//! verbatim.

use askama::filters::{Html, Safe, escape};

/// Escapes `text`, and turns each pair of backticks into a `<code>` element. `assets/page.js` does
/// the same.
pub(super) fn of(text: impl AsRef<str>) -> Safe<String> {
    Safe(html(text.as_ref()))
}

/// Renders a dead letter's error. If the message was rejected or ran out of attempts, the error
/// comes from a handler and is shown verbatim.
pub(super) fn of_error(reason: impl AsRef<str>, error: impl AsRef<str>) -> Safe<String> {
    if matches!(reason.as_ref(), "rejected" | "max-deliveries") {
        Safe(escaped(error.as_ref()))
    } else {
        of(error)
    }
}

fn html(mut rest: &str) -> String {
    let mut html = String::new();
    while let Some((before, (name, after))) =
        rest.split_once('`').and_then(|(before, rest)| Some((before, rest.split_once('`')?)))
    {
        html.push_str(&format!("{}<code>{}</code>", escaped(before), escaped(name)));
        rest = after;
    }
    html + &escaped(rest)
}

fn escaped(text: &str) -> String {
    let Ok(escaped) = escape(text, Html);
    escaped.0.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_code_and_markup_stays_text() {
        assert_eq!(
            of("key `<b>` of `q` has a ` in it").0,
            "key <code>&#60;b&#62;</code> of <code>q</code> has a ` in it"
        );
        assert_eq!(of_error("rejected", "`<`").0, "`&#60;`");
    }
}
