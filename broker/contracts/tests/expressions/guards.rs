//! Warnings about filters that read a map key or a list index without a guard.

use super::{ORDER, evaluate};

fn warnings(expression: &str) -> Vec<String> {
    ORDER
        .filter(expression)
        .unwrap_or_else(|error| panic!("{expression}: {error}"))
        .warnings()
        .to_vec()
}

#[test]
fn unguarded_read_warns_with_the_guarded_form() {
    for (expression, guarded) in [
        ("counters['views'] == 3", r#""views" in counters && counters["views"] == 3"#),
        (
            "total_cents == 0 && counters.views != 3",
            r#""views" in counters && counters.views != 3"#,
        ),
        ("!(counters.views > 3)", r#""views" in counters && !(counters.views > 3)"#),
        (
            "!('clicks' in counters) && counters.views > 3",
            r#""views" in counters && counters.views > 3"#,
        ),
        (
            "'views' in counters || counters.views > 3",
            r#""views" in counters && counters.views > 3"#,
        ),
        ("counters[note + 'x'] > 0", r#"note + "x" in counters && counters[note + "x"] > 0"#),
        ("has(extra.inner.ok)", r#""inner" in extra && has(extra.inner.ok)"#),
        ("lines[0].sku == 'a'", r#"size(lines) > 0 && lines[0].sku == "a""#),
        ("size(sizes) >= 0 && sizes[1] == 2", "size(sizes) > 1 && sizes[1] == 2"),
        ("sizes[size(sizes) - 1] == 2", "size(sizes) > 0 && sizes[size(sizes) - 1] == 2"),
        ("sizes[total_cents] == 2", "size(sizes) > total_cents && sizes[total_cents] == 2"),
        ("['a'].exists(k, counters[k] > 0)", "k in counters && counters[k] > 0"),
    ] {
        let found = warnings(expression);
        assert!(
            matches!(&found[..], [one] if one.ends_with(&format!("write `{guarded}`"))),
            "{expression}: {found:?}"
        );
        assert!(evaluate(expression, &[]).is_err(), "{expression}");
    }
    assert_eq!(warnings("counters.a > 0 || counters['a'] < 0 || counters.b > 0").len(), 2);
    assert_eq!(warnings("size(sizes) > 0 && sizes[1] == 2").len(), 1);
}

#[test]
fn a_guarded_read_has_no_warning() {
    for expression in [
        "customer.country == 'DE'",
        "'views' in counters && counters['views'] == 3",
        "counters.views == 3 && 'views' in counters",
        "has(counters.views) && (total_cents > 0 || counters['views'] == 3)",
        "!('views' in counters) || counters.views == 3",
        "('views' in counters) == false || counters.views == 3",
        "('views' in counters ? counters.views : 0) == 3",
        "has(extra.inner) && has(extra.inner.ok) && extra.inner.ok",
        "counters.exists(k, counters[k] > 0)",
        "counters.filter(k, k != 'a').all(k, counters[k] > 0)",
        "['a'].filter(k, k in counters).all(k, counters[k] > 0)",
        "size(lines) > 0 && lines[0].sku == 'a'",
        "has(lines) && lines[0].sku == 'a'",
        "sizes != [] && sizes[size(sizes) - 1] == 2",
        "sizes.size() == 2 && sizes[1] == 2",
        "2 > size(sizes) || sizes[1] == 2",
        "total_cents < size(sizes) && sizes[total_cents] == 2",
        "note.split('-')[0] == 'a'",
    ] {
        assert_eq!(warnings(expression), [""; 0], "{expression}");
        assert!(evaluate(expression, &[]).is_ok(), "{expression}");
    }
}
