//! The keys of qwerq.toml: what is read, what is refused, and the JSON Schema.

use std::{fs, path::Path};

use qwerq_codegen::config::{Config, json_schema};
use qwerq_proto::queue_option::QUEUE_OPTIONS;

fn read(text: &str) -> Result<Config, String> {
    Config::of(Path::new("qwerq.toml"), Ok(text.to_owned()))
        .map(|config| config.expect("it is there"))
        .map_err(|found| found.to_string())
}

#[test]
fn every_option_of_the_table_is_a_key() {
    let flags: Vec<_> = QUEUE_OPTIONS.iter().filter_map(|option| option.flag).collect();
    let keys: String =
        flags.iter().map(|flag| format!("{} = \"of {flag}\"\n", flag.replace('-', "_"))).collect();
    let config = read(&format!("[[queue]]\nname = \"orders\"\n{keys}")).expect("all are known");
    let given = &config.queues()[0].options;
    assert_eq!(given.len(), flags.len());
    assert!(given.iter().all(|(option, value)| value.get_ref().strip_prefix("of ") == option.flag));
}

#[test]
fn queues_without_contracts_leave_the_contracts_to_the_broker() {
    let mails = "[[queue]]\nname = \"mails\"\n[[queue.group]]\nname = \"b\"\n[[queue.group]]\n\
        name = \"a\"\n";
    let config = read(mails).expect("a queue needs no contract");
    assert_eq!((config.from(), config.names_queues()), (None, false));
    assert_eq!(
        config.groups(),
        [("mails".to_owned(), ["a".to_owned(), "b".to_owned()].into())].into()
    );
    assert!(
        read(&format!("{mails}[[queue]]\nname = \"orders\"\nmessage = \"M\"\n"))
            .expect("both kinds")
            .from()
            .is_some()
    );
}

#[test]
fn a_table_becomes_json_without_rounding() {
    let body = "{ n = 18_446_744_073_709_551_615, h = 0x10, f = [+1_0.5, -inf, nan], at = 2026-12-01T03:00:00Z, \"a\\\"\" = { b = true } }";
    let config = read(&format!(
        "[[queue]]\nname = \"q\"\n[[queue.schedule]]\nname = \"s\"\nevery = \"1m\"\nbody = \
         {body}\n"
    ))
    .expect("good");
    assert_eq!(
        config.queues()[0].schedules[0].body.as_ref().expect("it has one").get_ref(),
        r#"{"a\"":{"b":true},"at":"2026-12-01T03:00:00Z","f":[10.5,"-Infinity","NaN"],"h":16,"n":18446744073709551615}"#
    );
}

#[test]
fn mistakes_have_the_place_and_the_advice_of_the_snapshot() {
    let cases = [
        "max_delivery = 3\nMode = \"stream\"\nxyz = 1",
        "max_deliveries = 1.5\ndelay = true",
        "delay = 30s",
        "reply = \"M\"",
        "[[queue]]\nname = \"orders\"",
        "[[queue]]\nname = \"a b\"",
        "[[queue]]\nservice = \"S\"\n[[queue.group]]\nname = \"g\"",
        "[queue.group]\nname = \"g\"",
        "[[group]]\nname = \"g\"",
        "[[queue.groups]]\nname = \"g\"",
        "[[queue.group]]\nnmae = \"g\"",
        "[[queue.group]]\nname = \"g\"\nfilter = \"a\"\nlane_by = \"a\"\ncron = \"a\"",
        "[[queue.group]]\nname = \"g\"\n[[queue.group]]\nname = \"g\"\n[[queue.group]]\nname = 7",
        "[[queue.schedule]]\nname = \"s\"",
        "[[queue.schedule]]\nname = \"s\"\ncron = \"@daily\"\nevery = \"1m\"\nbody = 1\nhex = \
         \"00\"\nheaders = { a = 1 }",
    ];
    let said = cases.map(|rest| {
        format!(
            "{rest}\n{}",
            read(&format!("[[queue]]\nname = \"orders\"\n{rest}\n")).expect_err(rest)
        )
    });
    insta::assert_snapshot!(said.join("\n----\n"));
}

#[test]
fn the_committed_json_schema_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/qwerq.schema.json");
    if std::env::var_os("QWERQ_BLESS").is_some() {
        fs::write(&path, json_schema()).expect("it can be written");
    }
    assert!(
        fs::read_to_string(&path).expect("it is committed") == json_schema(),
        "run `cargo xtask bless`"
    );
}

/// These keys are not made from a table, but the parser lists them in its errors.
#[test]
fn the_json_schema_has_the_keys_of_the_file_and_of_its_tables() {
    let schema: serde_json::Value = serde_json::from_str(&json_schema()).expect("it is JSON");
    for (text, described) in [
        ("x = 1", &schema),
        ("[[output]]\nx = 1", &schema["properties"]["output"]["items"]),
        ("[[infer]]\nx = 1", &schema["properties"]["infer"]["items"]),
    ] {
        let error = read(text).expect_err("x is unknown");
        let mut expected: Vec<_> = error.split('`').skip(3).step_by(2).collect();
        let mut keys: Vec<_> =
            described["properties"].as_object().expect("an object").keys().collect();
        expected.sort_unstable();
        keys.sort_unstable();
        assert_eq!(keys, expected);
    }
}
