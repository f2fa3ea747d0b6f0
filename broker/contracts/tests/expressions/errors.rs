//! An invalid expression is refused with its location and a suggestion.

use super::ORDER;

/// The expression, the column, a part of the message, and a part of the suggestion.
pub(super) const MISTAKES: &[(&str, u32, &str, &str)] = &[
    (
        "customer.contry == 'DE'",
        10,
        "shop.v1.Customer has no field `contry`",
        "did you mean `country`?",
    ),
    ("totl_cents > 1", 1, "has no field `totl_cents`", "did you mean `total_cents`?"),
    (
        "totalCents > 1",
        1,
        "has no field `totalCents`",
        "did you mean `total_cents`? An expression uses the names of the .proto",
    ),
    ("Curr == 'EUR'", 1, "has no field `Curr`", "`currency`"),
    ("country == 'DE'", 1, "has no field `country`", "`customer.country`"),
    ("customer.xyz == 1", 10, "has no field `xyz`", "its fields are country, id, tags"),
    ("customer.country == DE", 21, "has no field `DE`", "write `\"DE\"`"),
    ("note == curency", 9, "has no field `curency`", "`currency`"),
    ("customer.country = 'DE'", 18, "no operator `=`", "write `==`"),
    ("gift & gift", 6, "no operator `&`", "write `&&`"),
    ("gift AND gift", 6, "found `AND`", "write `&&`"),
    ("not gift", 5, "found `gift`", "write `!`"),
    ("total_cents <> 1", 13, "no operator `<>`", "`!=`"),
    ("status in (1, 2)", 13, "found `,`", "brackets"),
    ("gift == True", 9, "no variable `True`", "`true`"),
    ("note == “a”", 9, "typographic", "\""),
    ("note == 'a", 9, "no closing quote", "close it"),
    ("note.matches('\\d')", 15, "escape", "r\"...\""),
    (
        "total_cents > '100'",
        15,
        "`total_cents` has the type int, and cannot be compared with string",
        "write `100` without quotes",
    ),
    ("note == 7", 9, "has the type string", "write `\"7\"`"),
    ("signature == 'a'", 14, "has the type bytes", "b\"a\""),
    ("customer == null", 13, "cannot be compared with null", "!has(customer)"),
    ("status == 'OPEN'", 11, "has no value `OPEN`", "STATUS_OPEN"),
    ("status == 'paid'", 11, "has no value `paid`", "PAID"),
    ("status in [Status.LOST]", 19, "has no value `LOST`", "its values are"),
    ("created_at > '2026-01-01'", 14, "not a timestamp", "2026-01-31T12:00:00Z"),
    ("created_at > 17", 14, "has the type timestamp", "timestamp("),
    ("created_at.seconds > 17", 12, "has no field `seconds`", "timestamp("),
    ("ttl > duration('1d')", 16, "not a duration", "1h30m"),
    ("ttl > 5m", 7, "not a valid 64-bit number", "duration(\"5m\")"),
    ("created_at < now()", 14, "no function `now`", "without parentheses"),
    ("created_at.getHours('Mars') == 1", 21, "time zone", "Europe/Berlin"),
    ("lines.sku == 'a'", 7, "has no field `sku`", "lines.exists(x, x.sku"),
    ("lines.length > 1", 7, "has no field `length`", "lines.size()"),
    ("customer.tags.contains('a')", 15, "no function `list(string).contains(string)`", "in list"),
    ("'a' in note", 5, "needs a list or a map", "contains"),
    ("note.startswith('a')", 6, "no function `startswith`", "startsWith"),
    (
        "total_cents.startsWith('a')",
        13,
        "no function `int.startsWith(string)`",
        "`string.startsWith(string)`",
    ),
    ("price * total_cents > 1", 7, "cannot be applied to double and int", "double("),
    ("total_cents", 1, "must be true or false", "total_cents != 0"),
    ("gift && customer", 9, "expected true or false", "has(customer)"),
    ("note.matches('(')", 14, "unclosed group", ""),
    ("'é' == 'é' &&", 14, "found the end", ""),
    ("", 1, "found the end", ""),
];

#[test]
fn invalid_expression_reports_its_column_and_a_suggestion() {
    let mut wrong = Vec::new();
    for &(expression, column, message, suggestion) in MISTAKES {
        let error = ORDER.filter(expression).expect_err(expression);
        let suggests = error.suggestion.as_deref().unwrap_or_default().contains(suggestion);
        if (error.line, error.column) != (1, column)
            || !error.message.contains(message)
            || !suggests
        {
            wrong.push(format!("{expression}: {error}"));
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let error = ORDER.filter("gift &&\n  nots == ''").unwrap_err();
    assert_eq!(
        error.to_string(),
        "shop.v1.Order has no field `nots` (line 2, column 3); did you mean `note`?"
    );
}

#[test]
fn errors_are_short_and_have_no_control_characters() {
    for expression in [
        "status == '\\x1b[2J\\n\\u202e'".to_owned(),
        "`\x1b[2J`".to_owned(),
        "\x1b".to_owned(),
        "a".repeat(4_000),
    ] {
        let text = ORDER.filter(&expression).unwrap_err().to_string();
        assert!(
            text.len() < 1_000 && !text.contains(|c: char| c.is_control() || c == '\u{202e}'),
            "{text:?}"
        );
    }
}
