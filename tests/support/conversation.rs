//! The fixtures of the cross-language conversation test: its files, and a broker with its
//! contracts.

use std::path::PathBuf;

use super::broker::Broker;
use super::cli::run_ok;

/// The languages that take part.
pub const LANGUAGES: [&str; 4] = ["rust", "typescript", "go", "python"];

/// A file of `tests/clients/conversation`.
pub fn data(name: &str) -> PathBuf {
    crate::root().join("tests/clients/conversation").join(name)
}

/// A broker with all contracts.
pub fn broker() -> Broker {
    let broker = Broker::start(&["--grpc-port", "0"]);
    let proto = data("everything.proto");
    let register = |queue: &str, more: &[&str]| {
        let proto = proto.to_str().expect("a path in UTF-8");
        run_ok(
            &broker,
            &[
                &[
                    "schema",
                    "register",
                    "-q",
                    queue,
                    "-p",
                    proto,
                    "-m",
                    "conversation.v1.Everything",
                ],
                more,
            ]
            .concat(),
        );
    };
    for language in LANGUAGES {
        register(&format!("from.{language}"), &[]);
        register(&format!("again.{language}"), &[]);
        register(&format!("ask.{language}"), &["--reply", "conversation.v1.Everything"]);
    }

    register("from.future", &[]);
    // A message is deleted once every group has acknowledged it, so create all groups before the
    // first publish.
    for from in LANGUAGES.into_iter().chain(["future"]) {
        for group in LANGUAGES.into_iter().chain(["test"]) {
            run_ok(&broker, &["group", "create", group, "-q", &format!("from.{from}")]);
        }
    }
    broker
}
