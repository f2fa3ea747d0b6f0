//! Patterns have the syntax and the meaning of RE2.

use super::{ORDER, delimited, evaluate};

#[test]
fn patterns_match_as_in_re2() {
    for (pattern, matching, others) in [
        ("b", &["abc", "éb"][..], &["", "é"][..]),
        ("", &["", "é"], &[]),
        ("^$", &[""], &["\n"]),
        ("^a*$", &["", "aa"], &["aab", "a\n"]),
        ("(?m)^b$", &["a\nb\nc"], &["ab"]),
        (r"^\d{2,3}$", &["12", "123"], &["1", "1234", "١٢"]),
        (r"^\w+\s\S$", &["a_1 é"], &["é a", "a\u{a0}a", "a\x0ba"]),
        (r"\bab\b", &["x ab", "éabé"], &["xab"]),
        (r"^[\w-.]+$", &["a-b.c"], &["a,b"]),
        (r"^[^\W\d]$", &["a"], &["1", "é"]),
        (r"^[]a[&&~~-]+$", &["]a[&~-"], &["b"]),
        (r"^[+--]$", &[","], &["."]),
        (r"^[[:alpha:][:digit:]]+$", &["a1"], &["é"]),
        (r"^\pL{1,200}$", &["größer"], &["a1"]),
        (r"^\p{Greek}\p{^Greek}\x{e9}\101$", &["αaéA"], &["ααéA"]),
        (r"^\Qa.b\E+$", &["a.bb"], &["axb"]),
        (r"^{a}x{,2}\<$", &["{a}x{,2}<"], &["{a}x<"]),
        ("(?i)^é[a-cä][а-я][a-zö]$", &["ÉÄЖÖ"], &["ebжa"]),
        ("^(?:a|bc|)(?P<n>d.)?$", &["", "bc", "adé"], &["ad\n", "b"]),
        ("^(a*)*(|b)+$", &["aab"], &["ba"]),
        ("a[ab]{20}$", &["baaaaaaaaaabbbbbbbbbbb"], &["abbbbbbbbbbbbbbbbbbbbb"]),
    ] {
        // The second form is compiled for each message, and so uses the NFA instead of a DFA.
        for expression in
            [format!("note.matches(r'{pattern}')"), format!("note.matches(card + r'{pattern}')")]
        {
            for (texts, expected) in [(matching, true), (others, false)] {
                for text in texts {
                    let payload =
                        [delimited(20, text.as_bytes()), delimited(12, &[0; 3_000])].concat();
                    assert_eq!(
                        evaluate(&expression, &payload),
                        Ok(expected),
                        "{expression} on {text:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn patterns_that_are_invalid_in_re2_are_refused() {
    for pattern in
        ["(", "[a", "a{2,1}", "*", r"(a)\1", "(?=a)", "(?x)a", r"\p{Nothing}", "\\", "[z-a]"]
    {
        let error = ORDER.filter(&format!("note.matches(r'{pattern}')")).expect_err(pattern);
        assert!(error.message.starts_with("the pattern is not valid: "), "{error}");
    }
}
