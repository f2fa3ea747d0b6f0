//! The output of `qwer-q outbox` before it connects to a database. The tests with a database are in
//! `outbox/`.

use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout};
use crate::support::relay::outbox_command;

const PASSWORD: &str = "hunter2";

#[test]
fn sql_prints_the_tables_without_a_database() {
    let output = outbox_command("", &["sql"]).finish();
    assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(0), qwerq_outbox::TABLES));
}

#[test]
fn no_help_and_no_error_shows_the_password() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let url = format!("postgres://shop:{PASSWORD}@/shop?host={}", folder.path().display());
    let wrong_port = format!("postgres://shop:{PASSWORD}/shop");
    let word = format!("password={PASSWORD}");
    for (args, exit, part) in [
        (&["relay", "--help"][..], 0, "QWERQ_DATABASE_URL"),
        (&["status"], 3, "cannot reach the database"),
        (&["status", &url], 2, "unexpected argument"),
        (&["retry", &url], 2, "not a valid queue name"),
        (&["retry", "--database-url", "user=shop", &word], 2, "not a valid queue name"),
        (&["relay", "--broker", &url], 2, "--broker"),
        (&["relay", "--database-url", &wrong_port], 2, "percent-encode"),
        (&["relay", "--database-url", "user=shop", &word], 2, "unexpected argument"),
        (&["relay", "--lease", "0"], 2, "use 1s to 1m"),
        (&["status", "--database-url", ""], 2, "DATABASE_URL"),
    ] {
        let output = outbox_command(&url, args).env_remove("DATABASE_URL").finish();
        let said = stdout(&output) + &stderr(&output);
        assert!(
            output.status.code() == Some(exit) && said.contains(part) && !said.contains(PASSWORD),
            "{args:?}: {said}"
        );
    }
}
