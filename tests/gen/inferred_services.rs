//! `[[infer]]` writes the services and routers of Rust traits, and leaves other contracts alone.

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, words};
use crate::support::patience::until;
use crate::support::project::{NOBODY, Project};

const PROTO: &str = "proto/app.proto";
const INFER: &str =
    "from = 'proto'\n[[infer]]\nrust = 'src'\nout = 'proto/app.proto'\npackage = 'app.v1'\n";
const MESSAGES: &str = "#[qwerq::message] struct FindTeam { token: String }
    #[qwerq::message] struct Team { id: i32 }\n";
const EVENT: &str = "#[qwerq::queue(\"events\")] struct Event { id: i32 }";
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
    project.write("src/event.rs", EVENT);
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

#[test]
fn a_job_that_gains_the_suffix_job_is_renamed() {
    let project = with_trait("jobs(\"teams\")", &[SUSPEND]);
    project.ok(NOBODY, &[]);
    write_trait(&project, "jobs(\"teams\")", &[&SUSPEND.replace("suspend", "suspend_job")]);
    contains_all(&project.ok(NOBODY, &[]), &["+ rpc Teams.SuspendJob", "- rpc Teams.Suspend"]);
}

#[test]
fn a_crate_with_its_own_lock_keeps_its_service() {
    let project = Project::new(&INFER.replace("'src'", "['src', 'shared/src']"));
    project.write("src/lib.rs", EVENT);
    let shared = format!("{MESSAGES}#[qwerq::service(\"teams\")] trait Teams {{ {FIND} }}");
    project.write("shared/src/lib.rs", &shared);
    project.write("shared/qwerq.toml", INFER);
    project.run_in("shared", 0, &["gen"]);

    project.ok(NOBODY, &[]);
    contains_all(&project.read("shared/qwerq.lock"), &["teams.find_team"]);
    assert!(!project.read("qwerq.lock").contains("teams.find_team"));
}

#[test]
fn a_method_of_another_service_with_the_same_prefix_is_not_added() {
    let project = with_trait("service(\"teams\")", &[FIND, SUSPEND]);
    let table = "[[queue]]\nservice = 'app.v1.Admin'\nname = 'teams'\n";
    project.write("qwerq.toml", &format!("{INFER}{TABLE}{table}"));
    let proto = format!("{HANDWRITTEN}service Admin {{ rpc Suspend(Team) returns (Team); }}\n");
    project.write(PROTO, &proto);
    project.ok(NOBODY, &[]);
    assert_eq!(project.read(PROTO), proto);
}

#[test]
fn a_method_of_another_project_is_not_added_to_a_service_with_its_prefix() {
    let project = with_trait("service(\"teams\")", &[FIND, SUSPEND]);
    project.write("qwerq.toml", &format!("{INFER}{TABLE}[[queue]]\nname = 'teams.suspend'\n"));
    project.write(PROTO, HANDWRITTEN);
    project.run_in("", 0, &words("contract infer --rust src --out proto/app.proto"));
    assert_eq!(project.read(PROTO), HANDWRITTEN);
}

#[test]
fn a_service_and_a_router_with_one_prefix_stay_apart() {
    let project = with_trait("service(\"teams\")", &[FIND]);
    let jobs = format!("use super::*; #[qwerq::jobs(\"teams\")] trait Work {{ {SUSPEND} }}");
    project.write("src/work.rs", &jobs);
    project.ok(NOBODY, &[]);
    contains_all(&project.read("qwerq.toml"), &["service = ", "jobs = "]);
    assert!(!project.exits_with(0, NOBODY, &[]).contains("warning"));
    project.ok(NOBODY, &["--check"]);
}

#[test]
fn a_callers_subset_neither_hides_a_new_service_nor_defines_one() {
    let project = with_trait("service(\"teams\")", &[FIND]);
    let caller = format!(
        "use super::FindTeam; #[qwerq::message(\"app.v1.Team\", subset)] struct Team {{}}
         #[qwerq::service(\"teams\")] trait Caller {{ {FIND} }}"
    );
    project.write("src/caller.rs", &caller);
    project.ok(NOBODY, &[]);
    contains_all(&project.read("qwerq.lock"), &["teams.find_team"]);

    project.edit("src/caller.rs", "\"teams\"", "\"other\"");
    contains_all(&project.exits_with(0, NOBODY, &[]), &["skipped the trait `Caller`", "subset"]);
}

#[test]
fn a_job_that_is_already_a_queue_is_reported() {
    let project = with_trait("jobs(\"teams\")", &[SUSPEND]);
    project.edit("src/lib.rs", "message] struct Team", "queue(\"teams.suspend\")] struct Team");
    contains_all(&project.exits_with(0, NOBODY, &[]), &["skipped the job `Teams::suspend`"]);
}

#[test]
fn a_printed_draft_omits_a_service_with_unknown_types() {
    let project = with_trait("service(\"teams\")", &[&FIND.replace(": Find", ": pb::Find")]);
    let printed = project.run_in("", 0, &words("contract infer --rust src"));
    assert!(printed.contains("message Team") && !printed.contains("service Teams"), "{printed}");
}

#[test]
fn a_private_trait_does_not_hide_a_type_of_the_same_name() {
    let project = Project::new(INFER);
    let source = "mod ids { trait Team {} } use ids::*; use teams::*;
        #[qwerq::queue(\"events\")] struct Event { team: Team }";
    project.write("src/lib.rs", source);
    project.write("src/teams.rs", MESSAGES);
    project.ok(NOBODY, &[]);
    contains_all(&project.read(PROTO), &["Team team = 1;"]);
}
