//! The results of operators, functions and macros.

use qwerq_contracts::EvaluationError;

use super::{ORDER, SAMPLE, all_hold, evaluate};

pub(super) const FIELDS: &str = r#"
    customer.country == "DE" && total_cents > 10000
    this.customer.id == 7 && customer.id == 7u && customer.id > 6.5 && -1 < customer.id
    status == "PAID" && status == Status.PAID && shop.v1.Status.PAID == status && status == PAID && status == 2
    status in ["STATUS_OPEN", "PAID"] && status != STATUS_OPEN && "PAID" == status && status > Status.STATUS_OPEN
    weight == 0.1 && weight <= 0.1 && weight in [0.1] && price * 2 == 19 && lines[0].quantity + 1 == 3
    has(customer) && has(gift) && !gift && !has(coupon) && coupon == null && !has(note) && has(sizes) && !has(parent.parent)
    parent.parent.customer.country == "" && has(card) && !has(payer) && `in` == "box" && getField(this, "in") == "box"
    lines.size() == 2 && size(lines) == 2 && lines[1].sku == "b-2" && lines[0] != lines[1] && lines[0] == lines[0]
    lines.all(l, l.currency == currency) && lines.exists(l, l.quantity > 4) && lines.exists_one(l, l.sku.startsWith("a"))
    lines.map(l, l.sku) == ["a-1", "b-2"] && lines.map(l, l.quantity > 2, l.sku) == ["b-2"] && sizes.filter(s, s > 0) == [2, 300]
    lines.all(a, lines.filter(b, b.sku == a.sku).size() == 1) && lines.map(l, l.sku).unique() && !lines.map(l, l.currency).unique()
    counters["views"] == 3 && counters.views == 3 && "clicks" in counters && !has(counters.other) && counters.all(k, counters[k] < 4)
    counters == {"views": 3, "clicks": 0} && -1 in sizes && "größer" in customer.tags && signature == b"\x00\377"
    created_at > "2025-12-31T00:00:00Z" && now - created_at < duration("30m") && created_at + ttl < now && ttl == "1m30s"
    extra.depth == 2 && extra.names[1] == null && extra.inner.ok && has(extra.inner) && !has(extra.other) && type(extra.depth) == double
    dyn(customer).country == "DE" && type(customer) == shop.v1.Customer && type(now) == google.protobuf.Timestamp
"#;

pub(super) const LANGUAGE: &str = r#"
    1 + 2 * 3 - 4 / 2 == 5 && 7 % 4 == 3 && -7 / 2 == -3 && -7 % 2 == -1 && --1 == 1 && 0x1F == 31 && 1e3 == 1000 && .5 == 0.5
    -9223372036854775808 < 0 && 18446744073709551615u > 9223372036854775807 && 9007199254740993 != 9007199254740992.0
    1.0 / 0.0 > 1e308 && (0.0 / 0.0).isNan() && 0.0 / 0.0 != 0.0 / 0.0 && !(0.0 / 0.0 < 1.0) && (-1.0 / 0.0).isInf(-1) && -0.0 == 0.0
    (1 / 0 == 1 || true) && (true || 1 / 0 == 1) && !(1 / 0 == 1 && false) && [0, 1].exists(x, 1 / x == 1) && (true ? 1 : 1 / 0) == 1
    'a' + "b" == '''ab''' && r"\d" == "\\d" && "\u00e9\x41\101" == "éAA" && b"é".size() == 2 && "é".size() == 1 && "a" < "b"
    int("-5") == -5 && int(2.9) == 2 && uint(3) == 3u && double("1.5") == 1.5 && string(1.5) == "1.5" && string(b"a") == "a" && bool("true")
    [1, 2] + [3] == [1, 2, 3] && [1] != [1, 2] && {1: "a"}[1u] == "a" && [1, "a"][1] == "a" && [].size() == 0 && [1, 2,].size() == 2
    "héllo".charAt(1) == "é" && "héllo".indexOf("l") == 2 && "héllo".lastIndexOf("l") == 3 && "héllo".substring(1, 3) == "él"
    "abab".indexOf("a", 1) == 2 && "abab".lastIndexOf("ab", 1) == 0 && "ab".indexOf("x") == -1 && "ab".charAt(2) == ""
    "aÉb".upperAscii() == "AÉB" && "AB".lowerAscii() == "ab" && " a\n".trim() == "a" && "aé".reverse() == "éa"
    "a,b,c".split(",") == ["a", "b", "c"] && "a,b,c".split(",", 2) == ["a", "b,c"] && "abc".split("", 2) == ["a", "bc"]
    "aaa".replace("a", "b", 2) == "bba" && "ab".replace("", "-") == "-a-b-" && ["a", "b"].join("-") == "a-b" && strings.quote("a\n") == '"a\\n"'
    "%s %d %.2f %x %b %o %%".format([[1, "a"], -2, 1.005, b"\x01\xff", 5, 8]) == "[1, a] -2 1.00 01ff 101 10 %"
    "%e %s %s".format([1234.5, {"b": 1, "a": null}, duration("1.5s")]) == "1.234500e+03 {a: null, b: 1} 1.5s"
    "a@b.de".isEmail() && "b.de".isHostname() && "::1".isIp(6) && "10.0.0.0/8".isIpPrefix(4, true) && "[::1]:80".isHostAndPort(true)
    "https://b.de/a?b#c".isUri() && "../a".isUriRef() && !"../a".isUri() && [0.0 / 0.0, 0.0 / 0.0].unique() && ![0.0, -0.0].unique()
    created_at.getFullYear() == 2025 && created_at.getFullYear("Europe/Berlin") == 2026 && created_at.getHours("-02:00") == 21
    created_at.getMonth() == 11 && created_at.getDate() == 31 && created_at.getDayOfMonth() == 30 && created_at.getDayOfWeek() == 3
    created_at.getDayOfYear() == 364 && created_at.getMinutes() == 30 && created_at.getMilliseconds() == 250 && ttl.getMinutes() == 1
    string(created_at) == "2025-12-31T23:30:00.25Z" && int(now) == 1767225600 && timestamp(0) == timestamp("1970-01-01T01:00:00+01:00")
    duration("-1.5h") == -duration("90m") && duration("1ms") == duration("1000us") && string(duration("0")) == "0s"
"#;

#[test]
fn expressions_read_every_kind_of_field() {
    all_hold(FIELDS, &SAMPLE);
}

#[test]
fn operators_and_functions_are_those_of_cel() {
    all_hold(LANGUAGE, &SAMPLE);
    assert_eq!(evaluate("total_cents > 1 // a comment\r\n&& true", &SAMPLE), Ok(true));
}

#[test]
fn undefined_operations_are_evaluation_errors() {
    for expression in [
        "total_cents / 0 == 1",
        "total_cents * 9223372036854775807 > 0",
        "-(-9223372036854775808) > 0",
        "-9223372036854775808 / -1 > 0",
        "customer.id - 8 > 0",
        "18446744073709551615u * 18446744073709551615u > 0u",
        "lines[2].sku == ''",
        "lines[-1].sku == ''",
        "counters.other == 1",
        "coupon.startsWith('a')",
        "extra.depth.startsWith('a')",
        "extra.depth",
        "int(card + 'x') == 1",
        "int(1e19) == 1",
        "string(signature) == ''",
        "card.substring(3, 2) == ''",
        "card.matches(card + '(')",
        "'%d'.format([card]) == ''",
        "created_at + duration('80000000h') > now",
        "{1: 1, 1u: 2}.size() == 2",
    ] {
        assert!(
            matches!(evaluate(expression, &SAMPLE), Err(EvaluationError::Failed(_))),
            "{expression}"
        );
    }
}

#[test]
fn filter_lists_the_fields_that_it_reads() {
    let filter = ORDER
        .filter(
            "customer.country == 'DE' && lines.exists(l, l.sku == note) && \
        has(gift) && counters.views > 1",
        )
        .unwrap();
    assert_eq!(filter.fields(), ["counters", "customer.country", "gift", "lines.sku", "note"]);
    assert!(!filter.uses_now());
    assert!(ORDER.filter("false && created_at < now").unwrap().uses_now());
}
