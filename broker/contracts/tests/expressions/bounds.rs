//! No expression or payload can exceed the step budget or overflow the stack.

use qwerq_contracts::{EXPRESSION_BYTES_MAX, EvaluationError};

use super::{ORDER, SAMPLE, delimited, evaluate, order};

fn refusal(expression: &str) -> String {
    ORDER.filter(expression).expect_err("it is too large").message
}

#[test]
fn length_and_depth_are_limited() {
    let longest = format!("{:EXPRESSION_BYTES_MAX$}", vec!["gift"; 500].join(" || "));
    assert_eq!(evaluate(&longest, &[]), Ok(false));
    assert!(refusal(&format!("{longest} ")).contains("the limit is 4096"));
    assert!(refusal(&"a".repeat(8 << 20)).contains("the limit is 4096"));
    for (before, middle, after) in [
        ("(", "gift", ")"),
        ("!", "gift", ""),
        ("dyn(", "gift", ")"),
        ("gift ? gift : ", "gift", ""),
        ("", "gift", " == gift"),
        ("[1].all(x, ", "gift", ")"),
        ("gift in [", "gift", "]"),
    ] {
        let nested =
            |depth: usize| format!("{}{middle}{}", before.repeat(depth), after.repeat(depth));
        let deepest =
            (1..).take_while(|depth| ORDER.filter(&nested(*depth)).is_ok()).last().unwrap();
        assert!((24..50).contains(&deepest), "{before} {deepest}");
        assert!(evaluate(&nested(deepest), &[]).is_ok());
        assert!(refusal(&nested(250)).contains("more than 50 levels"));
    }

    assert!(
        refusal(&format!("[1]{} == []", ".map(x, [[[[x]]]])".repeat(30)))
            .contains("more than 50 levels")
    );
}

#[test]
fn a_pattern_is_limited_in_size_and_in_the_work_to_compile_it() {
    assert!(refusal("note.matches('(a{1000}){1000}')").contains("more than 10000 states"));
    assert!(
        refusal("note.matches('((((){1000}){1000}){1000}){4000000000}a{4000000000}')")
            .contains("the pattern is not valid")
    );
    assert!(
        refusal(&format!("note.matches(r'(?i){}')", r"[\x00-\x{10ffff}]".repeat(100)))
            .contains("too many steps")
    );
    assert!(
        refusal(&format!("note.matches('{}')", "(".repeat(2_000) + &")".repeat(2_000)))
            .contains("the pattern is not valid")
    );
}

#[test]
fn superlinear_expressions_run_out_of_steps() {
    let list = "[0, 1, 2, 3, 4, 5, 6, 7, 8, 9]";
    let long_note = delimited(20, "é".repeat(1_000).as_bytes());
    for (expression, payload) in [
        (format!("{}true{}", format!("{list}.all(x, ").repeat(20), ")".repeat(20)), &*SAMPLE),
        (format!("[card]{}.size() > 0", ".map(s, s + s + s + s)".repeat(30)), &*SAMPLE),
        (format!("[sizes]{}.size() > 0", ".map(l, l + l + l + l)".repeat(30)), &*SAMPLE),
        (format!("[1]{}.exists(l, l != l) || true", ".map(l, [l, l, l, l])".repeat(30)), &*SAMPLE),
        (format!("'%s'.format([1]{}) == ''", ".map(l, [l, l, l, l])".repeat(30)), &*SAMPLE),
        ("note.replace('', note).replace('', note) == ''".to_owned(), &long_note),
        ("note.split('').join(note) == ''".to_owned(), &long_note),
        ("note.matches('(é?){1000}x')".to_owned(), &long_note),
        ("note.split('').exists(c, note.contains(c + 'x'))".to_owned(), &long_note),
        ("note.split('').all(c, c.matches(note))".to_owned(), &long_note),
    ] {
        let mut steps = 0;
        let verdict = ORDER.filter(&expression).unwrap().matches_counting(payload, 0, &mut steps);
        assert_eq!(verdict, Err(EvaluationError::TooManySteps), "{expression}");
        assert_eq!(steps, 20_000 + 100 * payload.len() as u64);
    }
}

#[test]
fn a_filter_takes_a_million_steps_at_most_however_large_the_payload_is() {
    let payload = [
        delimited(20, &vec![b'a'; 7 << 20]),
        delimited(14, &[2; 10_000]),
        order(r#"{"totalCents": "5"}"#),
    ]
    .concat();
    assert_eq!(
        evaluate("total_cents == 5 && note.startsWith('aa') && 1 in sizes", &payload),
        Ok(true)
    );

    let mut steps = 0;
    let verdict = ORDER
        .filter("sizes.all(a, sizes.all(b, a == b))")
        .unwrap()
        .matches_counting(&payload, 0, &mut steps);
    assert_eq!((verdict, steps), (Err(EvaluationError::TooManySteps), 1_000_000));
}

#[test]
fn loop_invariant_fields_are_read_once() {
    let line = order(r#"{"lines": [{"sku": "a", "currency": "EUR"}]}"#);
    let payload = [line.repeat(10_000), order(r#"{"Curr": "EUR"}"#)].concat();
    assert_eq!(
        evaluate(
            "lines.all(l, l.currency == currency && lines.size() > 1 && !has(customer.id))",
            &payload
        ),
        Ok(true)
    );
}

#[test]
fn too_deeply_nested_payload_is_an_error() {
    // A Struct with a list in a list, and so on; and an order with the parent of its parent.
    let value = (0..2_000).fold(Vec::new(), |value, _| delimited(6, &delimited(1, &value)));
    let extra = delimited(9, &delimited(1, &[delimited(1, b"k"), delimited(2, &value)].concat()));
    let parents = (0..2_000).fold(Vec::new(), |parent, _| delimited(18, &parent));
    for (expression, payload) in [("has(extra.k)", extra), ("parent == parent", parents)] {
        assert!(
            matches!(evaluate(expression, &payload), Err(EvaluationError::Failed(why)) if why.contains("100 levels")),
            "{expression}"
        );
    }
}
