//! The permission `check`: it is enough for the commands of a pull request, and reads no message.

use std::process::Output;

use serde_json::json;

use crate::monitor_permission::{MARK, answers, mark, scene};
use crate::rights::{ADMIN, request, start, token};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout, words};

const CONFIG: &str = r#"
[[queue]]
name = "orders"
message = "shop.Order"
compatibility = "wire"

[[queue.schedule]]
name = "nightly"
cron = "@yearly"
body = '{"id": "PRIVATE"}'
headers = { tenant = "PRIVATE" }

[[output]]
lang = "python"
out = "queues"
"#;

struct Project {
    broker: Broker,
    folder: tempfile::TempDir,
}

impl Project {
    /// Applies a contract with these fields, and publishes one message.
    fn new(fields: &str) -> Project {
        let project = Project { broker: start(), folder: tempfile::tempdir().expect("a folder") };
        std::fs::create_dir(project.folder.path().join("proto")).expect("it is writable");
        std::fs::write(project.folder.path().join("qwerq.toml"), CONFIG).expect("it is writable");
        project.declare(fields);
        project.passes(ADMIN, "apply");
        let message = json!({"body": {"id": MARK, "amount": "7", "pin": "1234"}});
        request(&project.broker, ADMIN, "POST", "/api/v1/queues/orders/messages", &message).ok();
        project
    }

    fn declare(&self, fields: &str) {
        let text =
            format!("syntax = 'proto3'; package shop; message Order {{ string id = 1; {fields} }}");
        std::fs::write(self.folder.path().join("proto/shop.proto"), text).expect("it is writable");
    }

    fn run(&self, secret: &str, line: &str) -> Output {
        let mut command = self.broker.command(&words(line));
        command.current_dir(&self.folder).env("QWERQ_AUTH_TOKEN", secret).finish()
    }

    #[track_caller]
    fn passes(&self, secret: &str, line: &str) {
        let output = self.run(secret, line);
        assert!(output.status.success(), "{line}: {output:?}");
    }

    /// Returns all output of a failed `apply --check`.
    #[track_caller]
    fn check_fails(&self, secret: &str) -> String {
        let output = self.run(secret, "apply --check");
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        stdout(&output) + &stderr(&output)
    }
}

#[test]
fn a_checking_token_sees_no_payload_header_key_or_error_anywhere() {
    let broker = scene();
    let ci = token(&broker, "ci", &[("check", "*")]);
    for (request, answer) in answers(&broker, &ci) {
        // The file declares filters and labels, so a check compares them.
        let answer = answer.replace(&mark("filter"), "").replace(&mark("label"), "");
        assert!(!answer.contains(MARK), "{request}: {answer}");
    }
}

#[test]
fn a_checking_token_is_enough_for_a_pull_request() {
    let project = Project::new("int64 amount = 2; int64 pin = 3;");
    let ci = token(&project.broker, "ci", &[("check", "*")]);
    for line in ["gen", "gen verify", "apply --check"] {
        project.passes(&ci, line);
    }
    project.declare("int64 amount = 2; int64 pin = 3; string note = 4;");
    project.passes(&ci, "apply --check");
    let audit = stdout(&project.run(ADMIN, "audit"));
    assert!(!audit.contains("forbidden"), "{audit}");

    project.declare("string amount = 2; int64 pin = 3;");
    contains_all(&project.check_fails(&ci), &["amount"]);
}

#[test]
fn a_verdict_that_needs_unreadable_values_fails_and_says_so() {
    let masked = "[debug_redact = true]";
    let project = Project::new(&format!("int64 amount = 2; int64 pin = 3 {masked};"));
    let [ci, viewer, manager] =
        ["check", "look", "manage"].map(|it| token(&project.broker, it, &[(it, "*")]));

    project.declare(&format!("int32 amount = 2; int64 pin = 3 {masked};"));
    contains_all(&project.check_fails(&ci), &["cannot be checked", "`look`"]);
    project.passes(&viewer, "apply --check");

    project.declare(&format!("int64 amount = 2; int32 pin = 3 {masked};"));
    contains_all(&project.check_fails(&viewer), &["cannot be checked", "is masked"]);
    project.passes(&manager, "apply --check");
}
