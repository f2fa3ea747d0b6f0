//! Field masks: paths in snake_case in the message, in camelCase and joined by commas in JSON.

use super::error::JsonError;
use super::tree::Json;

/// Converts a path to camelCase. It refuses a path that would not round-trip.
pub(super) fn camel_case(path: &str) -> Result<String, JsonError> {
    if path.contains(char::is_uppercase) {
        return Err(refusal(path, "has an upper-case letter, so JSON cannot represent it"));
    }
    if path.contains(',') {
        return Err(refusal(path, "has a comma, so JSON cannot represent it"));
    }

    let mut words = path.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        let Some(initial) = letters.next().filter(|initial| initial.is_lowercase()) else {
            let problem = "has no lower-case letter after a `_`, so JSON cannot represent it";
            return Err(refusal(path, problem));
        };
        camel.extend(initial.to_uppercase().chain(letters));
    }
    Ok(camel)
}

/// Converts a path from camelCase to snake_case. It refuses a path that cannot name a field, such as
/// the second one of `a, b`.
pub(super) fn snake_case(path: &str) -> Result<String, JsonError> {
    if path.contains('_') {
        return Err(refusal(path, "has a `_`; write it in camelCase"));
    }
    // A map key may be quoted with backticks.
    let mut unquoted = path.split('`').step_by(2);
    if path.is_empty() || unquoted.any(|part| part.contains(char::is_whitespace)) {
        return Err(refusal(path, "is empty or has a space; join the paths with single commas"));
    }

    let mut snake = String::with_capacity(path.len());
    let mut copied = 0;
    for (at, capital) in path.match_indices(char::is_uppercase) {
        snake.extend([&path[copied..at], "_", &capital.to_lowercase()]);
        copied = at + capital.len();
    }
    Ok(snake + &path[copied..])
}

fn refusal(path: &str, problem: &str) -> JsonError {
    let shown = Json::String(path.into()).shown();
    JsonError::new(format!("the field mask path {shown} {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_round_trip_or_are_refused() {
        for (snake, camel) in
            [("foo_bar.baz", "fooBar.baz"), ("*", "*"), ("a.`b c`", "a.`b c`"), ("a1_b", "a1B")]
        {
            assert_eq!(camel_case(snake).as_deref(), Ok(camel));
            assert_eq!(snake_case(camel).as_deref(), Ok(snake));
        }
        for path in ["fooBar", "foo_1", "foo__bar", "foo_", "_", "foo_Bar", "a,b"] {
            assert!(camel_case(path).is_err(), "{path}");
        }
        for path in ["foo_bar", "", " b", "a ", "a.\tb", "a\u{a0}"] {
            assert!(snake_case(path).is_err(), "{path}");
        }
    }

    #[test]
    fn letters_outside_ascii_and_leading_capitals_are_converted() {
        for (snake, camel) in [("_a_b", "AB"), ("größe_änderung", "größeÄnderung"), ("a_σ", "aΣ")]
        {
            assert_eq!(camel_case(snake).as_deref(), Ok(camel));
            assert_eq!(snake_case(camel).as_deref(), Ok(snake));
        }
        assert_eq!(camel_case("a_ß").as_deref(), Ok("aSS"));
        assert!(camel_case("Ä").is_err() && camel_case("a_名").is_err());
    }

    #[test]
    fn an_error_quotes_an_escaped_excerpt_of_the_path() {
        assert_eq!(
            snake_case("a_b\n").unwrap_err().message,
            r#"the field mask path "a_b\n" has a `_`; write it in camelCase"#
        );
        assert!(camel_case(&"A".repeat(100_000)).unwrap_err().message.len() < 500);
    }
}
