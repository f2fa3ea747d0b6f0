//! `[[infer]]` writes the services and routers of Rust traits, and leaves other contracts alone.

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, words};
use crate::support::patience::until;
use crate::support::project::{NOBODY, Project};

const PROTO: &str = "proto/app.proto";
const INFER: &str = "from = 'proto'\n[[infer]]\nrust = 'src'\nout = 'proto/app.proto'\n";
const MESSAGES: &str = "#[qwerq::message] struct FindTeam { token: String }
    #[qwerq::message] struct Team { id: i32 }\n";
const FIND: &str = "/// Finds a team.
    async fn find_team(&self, request: FindTeam) -> Result<Team, CallError>;\n";
const SUSPEND: &str = "async fn suspend(&self, team: Team, _: CallInfo) -> anyhow::Result<()>;\n";

const HANDWRITTEN: &str = "syntax = 'proto3';\npackage app.v1;\n\
    message FindTeam {\n  string token = 1;\n}\nmessage Team {\n  int32 id = 1;\n}\n\
    service Teams {\n  rpc FindTeam(app.v1.FindTeam) returns (Team);\n  \
    rpc Audit(Team) returns (Team);\n}\n";
const TABLE: &str = "[[queue]]\nservice = 'app.v1.Teams'\n";

fn write_trait(project: &Project, attribute: &str, methods: &[&str]) {
    let source = format!("{MESSAGES}#[qwerq::{attribute}]\ntrait Teams {{ {} }}", methods.concat());
    project.write("src/lib.rs", &source);
}

fn with_trait(attribute: &str, methods: &[&str]) -> Project {
    let project = Project::new(INFER);
    write_trait(&project, attribute, methods);
    project
}

/// Applies the project to a new broker, and returns the list of its contracts.
fn contracts(project: &Project) -> String {
    let broker = Broker::start(&[]);
    project.run_in("", 0, &words(&format!("apply --broker {}", broker.broker())));
    run_ok(&broker, &["contract", "list"])
}

#[test]
fn a_service_follows_its_trait() {
    let project = with_trait("service(\"teams\")", &[FIND]);
    contains_all(&project.ok(NOBODY, &[]), &["+ service Teams", "+ queues teams.*"]);
    contains_all(&project.read(PROTO), &["// Finds a team.\n  rpc FindTeam("]);
    project.ok(NOBODY, &["--check"]);

    write_trait(&project, "service(\"teams\")", &[FIND, SUSPEND]);
    contains_all(&project.exits_with(1, NOBODY, &["--check"]), &["+ rpc Teams.Suspend"]);
    project.ok(NOBODY, &[]);
    contains_all(&contracts(&project), &["teams.find_team", "teams.suspend", "Empty"]);

    write_trait(&project, "service(\"teams\")", &[&SUSPEND.replace("<()>", "<Team>")]);
    contains_all(&project.ok(NOBODY, &[]), &["- rpc Teams.FindTeam", "~ rpc Teams.Suspend"]);
    let listed = contracts(&project);
    assert!(!listed.contains("find_team") && !listed.contains("Empty"), "{listed}");
    project.ok(NOBODY, &["--check"]);
}

#[test]
fn a_router_follows_its_trait() {
    let pause = SUSPEND.replace("suspend", "pause_job");
    let project =
        with_trait("jobs(\"team.work\")", &[SUSPEND, &SUSPEND.replace("suspend", "step_2")]);
    project.ok(NOBODY, &[]);
    contains_all(
        &project.read("qwerq.toml"),
        &["jobs = \"app.v1.TeamWork\"\nname = \"team.work\""],
    );
    contains_all(&contracts(&project), &["team.work.suspend", "team.work.step_2"]);

    project.edit(PROTO, "rpc Suspend", "rpc Pause");
    write_trait(&project, "jobs(\"team.work\")", &[&pause]);
    project.ok(NOBODY, &[]);
    let listed = contracts(&project);
    assert!(listed.contains("team.work.pause ") && !listed.contains("step_2"), "{listed}");
}

#[test]
fn dev_adds_a_method_on_save_but_removes_none() {
    let project = with_trait("service(\"teams\")", &[FIND]);
    let broker = Broker::dev(project.folder.path(), &[]);
    write_trait(&project, "service(\"teams\")", &[FIND, SUSPEND]);
    until("the method has a contract", || {
        run_ok(&broker, &["contract", "list"]).contains("teams.suspend")
    });

    write_trait(&project, "service(\"teams\")", &[SUSPEND]);
    until("dev refuses", || project.read("dev.log").contains("no longer has Teams.FindTeam"));
    contains_all(&project.read(PROTO), &["rpc FindTeam"]);
}

#[test]
fn a_service_avoids_the_names_of_messages_and_shares_its_prefix_with_events() {
    let project = with_trait("service(\"team\")", &[FIND]);
    project.ok(NOBODY, &[]);
    let event = "#[qwerq::queue(\"team.created\")] struct Created { id: i32 }";
    project.write("src/events.rs", event);
    project.ok(NOBODY, &[]);

    contains_all(&project.read(PROTO), &["service TeamService {"]);
    contains_all(&contracts(&project), &["team.find_team", "team.created"]);
}

#[test]
fn a_callers_trait_with_fewer_methods_removes_nothing() {
    let project = with_trait("service(\"teams\")", &[FIND, SUSPEND]);
    let caller =
        format!("use super::*; use qwerq::service; #[service(\"teams\")] trait A {{ {FIND} }}");
    project.write("src/caller.rs", &caller);
    project.ok(NOBODY, &[]);
    assert_eq!(project.read(PROTO).matches("  rpc ").count(), 2);
}

#[test]
fn a_handwritten_service_in_the_inferred_file_only_gains_rpcs() {
    let project = with_trait("service(\"teams\")", &[FIND]);
    project.write("qwerq.toml", &format!("{INFER}{TABLE}"));
    project.write(PROTO, HANDWRITTEN);
    project.ok(NOBODY, &[]);
    assert_eq!(project.read(PROTO), HANDWRITTEN);

    write_trait(&project, "service(\"teams\")", &[SUSPEND]);
    project.ok(NOBODY, &[]);
    contains_all(&contracts(&project), &["teams.find_team", "teams.audit", "teams.suspend"]);
}

#[test]
fn a_service_in_another_file_is_left_alone_and_a_missing_rpc_is_reported() {
    let project = with_trait("service(\"teams\")", &[FIND]);
    project.write("proto/teams.proto", HANDWRITTEN);
    project.write("src/event.rs", "#[qwerq::queue(\"events\")] struct Event { id: i32 }");
    contains_all(&project.exits_with(0, NOBODY, &[]), &["service = \"app.v1.Teams\""]);

    project.write("qwerq.toml", &(project.read("qwerq.toml") + TABLE));
    project.ok(NOBODY, &[]);
    let before = project.files();

    write_trait(&project, "service(\"teams\")", &[FIND, SUSPEND]);
    contains_all(&project.exits_with(0, NOBODY, &[]), &["Teams::suspend", "teams.proto"]);
    write_trait(&project, "service(\"teams\")", &[FIND]);
    assert_eq!(project.files(), before);
    assert!(!project.read(PROTO).contains("service"));
}

#[test]
fn a_queue_with_a_reply_keeps_its_table() {
    let project = with_trait("service(\"teams\")", &[FIND]);
    let queue = "#[qwerq::queue(\"teams.find_team\", reply = Team)] struct FindTeam";
    project.edit("src/lib.rs", "#[qwerq::message] struct FindTeam", queue);
    project.ok(NOBODY, &[]);
    assert!(!(project.read(PROTO) + &project.read("qwerq.toml")).contains("service"));

    project.edit("src/lib.rs", FIND, &format!("{FIND}{SUSPEND}"));
    project.ok(NOBODY, &[]);
    contains_all(&contracts(&project), &["teams.find_team", "teams.suspend"]);
    project.ok(NOBODY, &["--check"]);
}

#[test]
fn another_projects_service_is_downloaded() {
    let owner = with_trait("service(\"teams\")", &[FIND]);
    owner.ok(NOBODY, &[]);
    let broker = Broker::start(&["--apply", &owner.path("qwerq.toml").display().to_string()]);

    let output = "[[output]]\nlang = 'rust'\nout = 'queues'\nqueues = ['teams.*']\n";
    for declaration in ["[[queue]]\nname = 'teams.find_team'\n", output] {
        let caller = Project::new(&format!("{}{declaration}", INFER.replace("app.", "caller.")));
        let source = format!(
            "#[qwerq::queue(\"events\")] struct Event {{ id: i32 }}
             #[qwerq::service(\"teams\")] trait Teams {{ {FIND} }}"
        );
        caller.write("src/lib.rs", &source);
        caller.ok(&broker.broker(), &[]);
        assert!(!caller.read("proto/caller.proto").contains("service"));
        contains_all(&caller.read("qwerq.lock"), &["teams.find_team"]);
    }
}

#[test]
fn a_method_that_cannot_be_an_rpc_is_named() {
    for (method, cause) in [
        (FIND.replace(": FindTeam", ": String"), "`String` is not a message"),
        (FIND.replace("<Team", "<Vec<Team>"), "`Vec` is not a message"),
        (FIND.replace("find_team", "findTeam"), "snake case"),
    ] {
        let project = with_trait("service(\"teams\")", &[&method]);
        contains_all(&project.exits_with(1, NOBODY, &[]), &["`Teams::find", cause]);
    }

    let project = with_trait("service(\"teams\")", &[FIND]);
    project.write("src/hidden.rs", "m! { #[qwerq::jobs(\"mail\")] trait Mail {} }");
    contains_all(&project.exits_with(0, NOBODY, &[]), &["skipped the trait `Mail`"]);
}
