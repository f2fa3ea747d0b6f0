//! An output imports another output's types only if they are those of its own contracts.

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};
use crate::support::project::Project;

const EMAIL: &str = "message Email { string from = 1; Address to = 2; }";
const ADDRESS: &str = "message Address { string name = 1; string host = 2; }";

/// Lines with which the output `src/b` imports jobs.proto from `src/a`, if the build is set up so.
const IMPORTS: [(&str, &str); 9] = [
    ("go", "files = { 'jobs.proto' = 'example.com/shop/src/a/jobs/v1;jobsv1' }"),
    ("go", "files = { '*' = 'example.com/shop/src/a/jobs/v1' }"),
    ("python", "files = { 'jobs.proto' = 'a' }"),
    ("python", "files = { 'jobs.proto' = 'acme.types' }"),
    ("rust", "files = { 'jobs.proto' = 'crate::a' }"),
    ("rust", "files = { 'jobs.proto' = '::acme_types' }"),
    ("rust", "extern_path = { '.jobs.v1' = 'crate::a::jobs::v1' }"),
    ("typescript", "files = { 'jobs.proto' = './src/a' }"),
    ("typescript", "files = { 'jobs.proto' = '@acme/types' }"),
];

/// Each queue has its own jobs.proto, which is a variation of that of `receipts`.
fn broker() -> Broker {
    let broker = Broker::start(&[]);
    let owner = Project::empty();
    let path = owner.path("jobs.proto");
    let path = path.to_str().expect("a path in UTF-8");
    for (queue, package, email, address) in [
        ("receipts", "jobs.v1", EMAIL, ADDRESS),
        ("same", "jobs.v1", EMAIL, ADDRESS),
        ("older", "jobs.v1", "message Email { string from = 1; }", ""),
        ("newer", "jobs.v1", EMAIL, &ADDRESS.replace('}', "bool is_local = 3; }")),
        ("swapped", "jobs.v1", "message Email { Address to = 1; string from = 2; }", ADDRESS),
        ("nested", "jobs.v1", EMAIL, "message Address { string host = 1; string name = 2; }"),
        ("unrelated", "alerts.v1", EMAIL, ADDRESS),
    ] {
        owner.write(
            "jobs.proto",
            &format!("syntax = 'proto3'; package {package}; {email} {address}"),
        );
        let message = format!("{package}.Email");
        run_ok(&broker, &["contract", "register", "-q", queue, "-p", path, "-m", &message]);
    }
    broker
}

/// A project with one output for `receipts`, and one for `queue` that has the further `line`.
fn project(lang: &str, queue: &str, line: &str) -> Project {
    let output = |out, queue| {
        format!("[[output]]\nlang = '{lang}'\nout = 'src/{out}'\nqueues = ['{queue}']\n")
    };
    let project =
        Project::new(&format!("{}{}{line}\n", output("a", "receipts"), output("b", queue)));
    project.write("go.mod", "module example.com/shop\n");
    project
}

#[test]
fn an_import_is_advised_only_from_the_output_whose_types_cover_the_other() {
    let broker = broker();
    let advice = |queue| project("go", queue, "").exits_with(0, &broker.broker(), &[]);
    for queue in ["same", "older"] {
        contains_all(&advice(queue), &["have src/b import what src/a has"]);
    }
    contains_all(&advice("newer"), &["have src/a import what src/b has"]);

    for (queue, remedy) in
        [("swapped", "`package`"), ("nested", "`package`"), ("unrelated", "one [[output]]")]
    {
        let printed = advice(queue);
        contains_all(&printed, &["panics when it starts", remedy]);
        assert!(!printed.contains("files ="), "{printed}");
    }
}

#[test]
fn an_import_of_conflicting_types_is_refused_in_every_language() {
    let broker = broker();
    for (lang, line) in IMPORTS {
        for (queue, cause) in [("swapped", "jobs.v1.Email"), ("nested", "jobs.v1.Address")] {
            let project = project(lang, queue, line);
            let printed = project.exits_with(1, &broker.broker(), &[]);
            contains_all(&printed, &["error: src/b", "jobs.proto from src/a", cause]);
            assert!(!project.path("src").exists(), "{lang}: nothing is written");
        }
    }

    let (lang, line) = IMPORTS[0];
    let printed = project(lang, "unrelated", line).exits_with(1, &broker.broker(), &[]);
    contains_all(&printed, &["it has no alerts.v1."]);
}

#[test]
fn an_import_of_compatible_types_passes_with_a_warning_only_if_they_lack_a_field() {
    let broker = broker();
    for (lang, line) in IMPORTS {
        for queue in ["same", "older"] {
            project(lang, queue, line).ok(&broker.broker(), &[]);
        }
        let printed = project(lang, "newer", line).exits_with(0, &broker.broker(), &[]);
        contains_all(&printed, &["warning: src/b", "jobs.v1.Address lacks a member"]);
    }
}

#[test]
fn only_the_imported_types_must_agree() {
    let broker = broker();
    let line = "extern_path = { '.jobs.v1.Address' = 'crate::a::jobs::v1::Address' }";
    project("rust", "swapped", line).ok(&broker.broker(), &[]);
    project("rust", "nested", line).exits_with(1, &broker.broker(), &[]);

    let line = "files = { 'jobs.proto' = './elsewhere' }";
    let project = project("typescript", "swapped", line);
    project.write("elsewhere/jobs_pb.ts", "");
    project.ok(&broker.broker(), &[]);
}

#[test]
fn an_output_is_not_compared_if_the_import_names_another_or_it_generates_no_such_type() {
    let broker = broker();
    for (lang, named, elsewhere) in [("python", "a", "acme"), ("rust", "crate::a", "::acme")] {
        let third = format!("[[output]]\nlang = '{lang}'\nout = 'src/c'\nqueues = ['swapped']");
        let files = |location: &str| format!("files = {{ 'jobs.proto' = '{location}' }}");
        project(lang, "same", &format!("{}\n{third}", files(named))).ok(&broker.broker(), &[]);

        let ambiguous = project(lang, "same", &format!("{}\n{third}", files(elsewhere)));
        let printed = ambiguous.exits_with(1, &broker.broker(), &[]);
        contains_all(&printed, &["src/b may import jobs.proto from src/c"]);

        let own = format!("queues = ['receipts']\n{}", files(elsewhere));
        let both = format!("[[output]]\nlang = '{lang}'\nout = 'src/a'\n{own}\n{third}\n");
        Project::new(&(both + &files(&format!("{elsewhere}2")))).ok(&broker.broker(), &[]);
    }
}

#[test]
fn each_type_is_compared_with_the_output_of_its_longest_extern_path() {
    let broker = broker();
    let generate = |code, paths: &str| {
        let third = "[[output]]\nlang = 'rust'\nout = 'src/c'\nqueues = ['swapped']";
        let line =
            format!("extern_path = {{ '.jobs.v1' = 'crate::a::jobs::v1', {paths} }}\n{third}");
        project("rust", "same", &line).exits_with(code, &broker.broker(), &[]);
    };
    generate(1, "'.jobs.v1.Email' = 'crate::c::jobs::v1::Email'");
    generate(1, "'.jobs.v1.Email' = '::acme::Email'");
    generate(0, "'.jobs.v1.Address' = 'crate::c::jobs::v1::Address'");
}

#[test]
fn one_output_for_conflicting_types_advises_another_package() {
    let broker = broker();
    for lang in ["go", "proto", "python", "rust", "typescript"] {
        let project = project(lang, "receipts', 'swapped", "");
        contains_all(&project.exits_with(1, &broker.broker(), &[]), &["another `package`"]);
    }
}
