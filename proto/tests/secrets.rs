//! Redaction of secrets from text.

use qwerq_proto::secret::{Secret, hidden, hidden_in_address};
use qwerq_proto::wire;

#[test]
fn debug_shows_no_token() {
    let hello = wire::Hello {
        client_name: "billing".to_owned(),
        token: "s3cret".to_owned(),
        ..wire::Hello::default()
    };
    let shown = format!("{hello:#?} {:?}", Secret::from("s3cret"));
    assert!(shown.contains("billing") && !shown.contains("s3cret"), "{shown}");
}

#[test]
fn text_that_looks_like_a_secret_is_hidden() {
    let digits = "0a".repeat(24);
    let key = "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg";
    let pem = |body: &str| {
        format!("'-----BEGIN EC PRIVATE KEY-----{body}-----END EC PRIVATE KEY-----' is no file")
    };
    for (text, shown) in [
        (
            format!("`qwerq_my_ci_{digits}`, qwerq_a_{}.", &digits[3..]),
            "`qwerq_my_ci_[hidden]`, qwerq_a_[hidden].".to_owned(),
        ),
        (pem(&format!("\n{key}\nab==")), pem("[hidden]")),
        (pem(&format!("\\n{key}\\nab==\\n")), pem("[hidden]")),
        ("at amqp://me:p@ss/w?rd@host:1 ä".to_owned(), "at amqp://[hidden]@host:1 ä".to_owned()),
        (
            "'http://host/v1/traces?key=s3cret' fails".to_owned(),
            "'http://host/v1/traces?[hidden]' fails".to_owned(),
        ),
    ] {
        assert_eq!(hidden(&text), shown);
    }

    for text in [
        "qwerq_tls_reload_failures_total, qwerq_",
        "it has no private key (-----BEGIN PRIVATE KEY-----)",
        "is it https://example.org/@qwerq/client? Ask me@example.org",
    ] {
        assert_eq!(hidden(text), text);
    }
}

#[test]
fn an_address_keeps_its_host() {
    for (address, shown) in [
        ("host:1", "host:1"),
        ("me:s3://cret@host:1", "[hidden]@host:1"),
        ("qwerqs://s3cret@host?token=s3cret", "qwerqs://[hidden]@host?[hidden]"),
    ] {
        assert_eq!(hidden_in_address(address), shown);
    }
}
