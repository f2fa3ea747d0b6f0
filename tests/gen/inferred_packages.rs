//! A new inferred file gets a package that other teams are unlikely to have.

use std::fs;

use crate::support::cli::{contains_all, words};
use crate::support::project::Project;

const JOB: &str = "#[qwerq::queue(\"mails\")]\nstruct Job { to: String }\n";
const CRATE: &str = "[package]\nname = 'mail-sender'\n";
const SCHEMA: &str =
    r#"{"title": "Job", "type": "object", "properties": {"to": {"type": "string"}}}"#;
const FROM_RUST: &str = "--rust src";
const FROM_SCHEMA: &str = "--json-schema job.json";

/// A repository in the folder `2nd Team`, with both kinds of models and these files.
fn project(files: &[(&str, &str)]) -> Project {
    let project = Project::empty();
    let models = [(".git/HEAD", ""), ("src/main.rs", JOB), ("job.json", SCHEMA)];
    for (name, text) in models.iter().chain(files) {
        project.write(&format!("2nd Team/{name}"), text);
    }
    project
}

/// Infers proto/jobs.proto, and returns its text.
fn infer(project: &Project, models: &str) -> String {
    project.run_in(
        "2nd Team",
        0,
        &words(&format!("contract infer {models} --out proto/jobs.proto")),
    );
    project.run_in("2nd Team", 0, &["gen", "--lang", "rust", "--out", "out", "--from", "proto"]);
    project.read("2nd Team/proto/jobs.proto")
}

#[test]
fn a_new_package_is_named_after_the_crate_or_project() {
    let member =
        [("Cargo.toml", "[workspace]"), ("mail/Cargo.toml", CRATE), ("mail/src/lib.rs", JOB)];
    let taken =
        [("Cargo.toml", CRATE), ("proto/own.proto", "syntax = 'proto3'; package mail_sender.v1;")];
    type Files<'a> = &'a [(&'a str, &'a str)];
    let cases: [(Files<'_>, &str, &str); 7] = [
        (&[("Cargo.toml", CRATE)], FROM_RUST, "mail_sender.v1"),
        (&member, "--rust mail/src", "mail_sender.v1"),
        (&taken, FROM_RUST, "mail_sender.jobs.v1"),
        (&[("Cargo.toml", CRATE)], "--rust src --package own.v2", "own.v2"),
        (&[("package.json", r#"{"name": "@acme/web"}"#)], FROM_SCHEMA, "acme_web.v1"),
        (&[("pyproject.toml", "[project]\nname = 'Billing'")], FROM_SCHEMA, "billing.v1"),
        (&[], FROM_SCHEMA, "project_2nd_team.v1"),
    ];
    for (files, models, package) in cases {
        contains_all(&infer(&project(files), models), &[&format!("package {package};")]);
    }
}

#[test]
fn a_file_keeps_its_package_even_if_it_is_rebuilt() {
    let service = "#[qwerq::message]\nstruct Job { to: String }\n#[qwerq::service(\"mails\")]\n\
        trait Mails { async fn send(&self, job: Job) -> Result<Job, CallError>; }\n";
    for source in [JOB, service] {
        let project = project(&[("Cargo.toml", CRATE), ("src/main.rs", source)]);
        let before = infer(&project, "--rust src --package jobs.v1");
        assert_eq!(infer(&project, FROM_RUST), before);

        // Only qwerq.toml is left to name the package.
        fs::remove_file(project.path("2nd Team/proto/jobs.proto")).unwrap();
        assert_eq!(infer(&project, FROM_RUST), before);
    }
}
