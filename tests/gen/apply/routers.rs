//! Job routers in `apply`, `export`, `gen` and the queue commands.

use serde_json::{Value, json};

use super::{all_outputs, apply, exits_with, export_and_compare, queue};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, words};
use crate::support::http::ask;
use crate::support::project::{NOBODY, Project};

const MESSAGES: &str = "syntax = 'proto3';
package photos.v1;
message Photo { string id = 1; }
message Thumbnail { string url = 1; }
";

const SERVICE: &str = "syntax = 'proto3';
package photos.v1;
import 'google/protobuf/empty.proto';
import 'messages.proto';
service Photos {
  rpc Resize(Photo) returns (Thumbnail);
  rpc Erase(Photo) returns (google.protobuf.Empty);
  rpc Sweep(google.protobuf.Empty) returns (google.protobuf.Empty);
}
";

const ROUTER: &str = "[[queue]]\njobs = 'photos.v1.Photos'\n";

const SHARED: &str = "max_deliveries = 10
keep_finished = '1d'
group = [{ name = 'workers', rate = '100/s', max_in_flight = 8 }]
";

const OVERRIDE: &str = "[[queue]]
name = 'photos.erase'
max_deliveries = 5
group = [{ name = 'workers', max_in_flight = 2 }, { name = 'audit' }]
schedule = [{ name = 'yearly', every = '365d', body = { id = 'old' } }]
";

fn photos(config: &str) -> Project {
    let project = Project::new(config);
    project.write("messages.proto", MESSAGES);
    project.write("photos.proto", SERVICE);
    project
}

fn applied(config: &str) -> (Broker, Project) {
    let broker = Broker::start(&[]);
    let project = photos(config);
    apply(&broker, &project, &[]);
    (broker, project)
}

fn info(broker: &Broker, name: &str) -> Value {
    json_lines(broker, &["queue", "info", name, "--json"]).remove(0)
}

/// Returns the job types that the broker lists for `photos`.
fn jobs(broker: &Broker) -> String {
    let info = info(broker, "photos");
    let jobs = info["jobs"].as_array().expect("a list").iter();
    let names: Vec<_> = jobs.map(|job| job["name"].as_str().expect("a name")).collect();
    names.join(" ").replace("photos.", "")
}

fn locked_jobs(project: &Project) -> Vec<String> {
    let lock = project.read("qwerq.lock");
    lock.lines().filter(|line| line.starts_with("# job ")).map(str::to_owned).collect()
}

#[test]
fn overrides_apply_key_by_key_in_either_order_and_survive_an_export() {
    let (broker, _) = applied(&[ROUTER, SHARED, OVERRIDE].concat());
    exits_with(
        0,
        &broker,
        &photos(&[OVERRIDE, ROUTER, SHARED].concat()),
        &words("apply --dry-run --prune"),
    );
    for (job, deliveries, result) in
        [("photos.resize", 10, json!("photos.v1.Thumbnail")), ("photos.erase", 5, Value::Null)]
    {
        let info = info(&broker, job);
        assert_eq!(info["options"]["max_deliveries"], deliveries);
        assert_eq!(info["options"]["keep_finished_ms"], 86_400_000);
        assert_eq!(info["contract"]["result_type"], result);
    }

    let (exported, _) = export_and_compare(&broker);
    contains_all(
        &exported.read("qwerq.toml"),
        &[
            "[[queue]]\njobs = \"photos.v1.Photos\"\nmax_deliveries = 10\n",
            "name = \"workers\"\nmax_in_flight = 8\nrate = \"100/s\"\n",
            "name = \"photos.erase\"\nmax_deliveries = 5\n\n",
            "name = \"workers\"\nmax_in_flight = 2\n",
        ],
    );

    let part = Project::empty();
    contains_all(
        &exits_with(0, &broker, &part, &words("export -q photos.erase")),
        &["separate queues"],
    );
    // Without an owner of its own, it would be the router's file after most rpcs were removed.
    part.write("qwerq.toml", &format!("owner = 'eraser'\n{}", part.read("qwerq.toml")));
    apply(&broker, &part, &[]);
    assert_eq!(jobs(&broker), "erase resize sweep");
}

#[test]
fn a_renamed_rpc_keeps_its_jobs_and_a_rollback_restores_it() {
    let (broker, project) = applied(&[ROUTER, OVERRIDE].concat());
    run_ok(&broker, &words("publish photos.erase {}"));
    run_ok(&broker, &words("publish photos.erase {} --delay 1h"));
    project.edit("photos.proto", "Erase", "Destroy");
    let plan = exits_with(1, &broker, &project, &words("apply --dry-run"));
    contains_all(&plan, &["1 waiting, 1 delayed in photos.erase", "schedule: yearly"]);
    contains_all(&plan, &["`photos.erase` matches no rpc", "1 more job type of photos"]);
    assert_eq!(jobs(&broker), "erase resize sweep");

    project.write("qwerq.toml", ROUTER);
    contains_all(&apply(&broker, &project, &["--force", "photos.erase"]), &["- schedule yearly"]);
    contains_all(&apply(&broker, &project, &["--json"]), &["\"waiting\":2"]);
    assert_eq!(jobs(&broker), "destroy resize sweep");
    let (exported, _) = export_and_compare(&broker);
    contains_all(&exported.read("proto/photos.proto"), &["Destroy"]);

    project.write("photos.proto", SERVICE);
    let output = apply(&broker, &project, &[]);
    assert!(!output.contains("warning"), "{output}");
    assert_eq!(jobs(&broker), "erase resize sweep");
    assert_eq!(info(&broker, "photos")["depth"], 2);
}

#[test]
fn a_renamed_service_keeps_its_queues_if_it_keeps_the_prefix() {
    let (broker, project) = applied(ROUTER);
    run_ok(&broker, &words("publish photos.erase {}"));
    project.edit("photos.proto", "Photos", "Pictures");
    project.edit("photos.proto", "rpc Sweep", "//");
    project.edit("qwerq.toml", "Photos", "Pictures");
    contains_all(
        &exits_with(1, &broker, &project, &words("apply --dry-run")),
        &["break: photos.erase: ", "1 waiting in photos.erase"],
    );

    project.edit("qwerq.toml", "jobs", "name = 'photos'\njobs");
    apply(&broker, &project, &[]);
    assert_eq!(jobs(&broker), "erase resize sweep");
    apply(&broker, &project, &["--force", "photos.sweep"]);
    assert_eq!(jobs(&broker), "erase resize");
    export_and_compare(&broker);
}

#[test]
fn other_repositories_and_outdated_start_files_remove_no_job_type() {
    let outdated = photos(ROUTER);
    outdated.edit("photos.proto", "rpc Sweep", "//");
    let file = outdated.path("qwerq.toml");
    let mut broker = Broker::start(&["--apply", file.to_str().expect("UTF-8")]);
    assert_eq!(jobs(&broker), "erase resize");

    apply(&broker, &photos(ROUTER), &[]);
    broker.kill();
    broker.restart();
    assert_eq!(jobs(&broker), "erase resize sweep");
    let exported = Project::empty();
    exits_with(0, &broker, &exported, &["export"]);
    assert_eq!(exported.read("proto/photos.proto"), SERVICE);

    let other = Project::new("[[queue]]\njobs = 'Photos'\n[[queue]]\nname = 'photos.erase'\n");
    other.write(
        "a.proto",
        "syntax = 'proto3'; message A {} service Photos { rpc Tag(A) returns \
        (A); }",
    );
    apply(&broker, &other, &["--prune"]);
    assert_eq!(jobs(&broker), "erase resize sweep tag");
}

#[test]
fn switching_between_jobs_and_calls_must_be_forced() {
    let (broker, project) = applied(ROUTER);
    let force = words("--force photos.erase --force photos.resize --force photos.sweep");
    project.edit("qwerq.toml", "jobs", "service");
    contains_all(
        &exits_with(1, &broker, &project, &["apply"]),
        &["`photos.erase` would become a call"],
    );
    apply(&broker, &project, &force);
    contains_all(&fails(&broker, 1, &words("queue info photos --router")), &["no router"]);

    project.write("qwerq.toml", ROUTER);
    contains_all(&exits_with(1, &broker, &project, &["apply"]), &["reply-type-removed"]);
    apply(&broker, &project, &force);
    assert_eq!(jobs(&broker), "erase resize sweep");
}

#[test]
fn another_repository_generates_the_same_router_with_a_publishers_token() {
    let broker = Broker::protected(&[]);
    let owner = photos(&(all_outputs() + ROUTER));
    apply(&broker, &owner, &[]);
    exits_with(0, &broker, &owner, &["gen"]);
    let token = run_ok(&broker, &words("token create web --publish photos.*"));
    let user = Project::new(&all_outputs());
    exits_with(0, &broker, &user, &["gen", "--auth-token", token.trim()]);
    assert_eq!(locked_jobs(&user).len(), 3);
    // Only code that was generated from a broker has version numbers.
    let unnumbered = user.read("rust/clients.rs").replace("VERSION: u32 = 1;", "VERSION: u32 = 0;");
    assert_eq!(unnumbered, owner.read("rust/clients.rs"));
    user.ok(NOBODY, &["--check"]);

    owner.edit("photos.proto", "Erase", "Pause");
    contains_all(&exits_with(0, &broker, &owner, &["gen"]), &["emitted as `pause_job`"]);
    apply(&broker, &owner, &[]);
    contains_all(
        &exits_with(5, &broker, &user, &words("gen verify")),
        &["router lacks this job type"],
    );
    exits_with(0, &broker, &user, &["gen"]);
    assert_eq!(locked_jobs(&user), locked_jobs(&owner));

    let output = "[[output]]\nlang = 'rust'\nout = 'q'\nqueues = ['own', 'photos.*']\n";
    let mixed = Project::new(&(queue("own", "Own") + output));
    mixed.write("own.proto", "syntax = 'proto3'; message Own {}");
    exits_with(0, &broker, &mixed, &["gen"]);
    let dev = Broker::dev(mixed.folder.path(), &[]);
    assert_eq!(locked_jobs(&mixed), locked_jobs(&owner));
    assert_eq!(jobs(&dev), "pause resize sweep");
}

#[test]
fn commands_pause_resume_and_count_a_whole_router() {
    let dead_letters = "dead_letter_queue = 'photos.failed'\n[[queue]]\nname = 'photos.failed'\n";
    let (broker, _) = applied(&[ROUTER, SHARED, dead_letters].concat());
    for queue in ["photos.resize", "photos.erase", "photos.failed"] {
        run_ok(&broker, &["publish", queue, "{}"]);
    }

    contains_all(&run_ok(&broker, &words("queue pause photos")), &["router photos", "3 job types"]);
    let router = info(&broker, "photos");
    assert_eq!(json!([router["paused"], router["depth"], router["dead"]]), json!([true, 2, 1]));
    contains_all(&run_ok(&broker, &words("group pause photos -g workers")), &["3 job types"]);
    contains_all(&fails(&broker, 1, &words("group pause photos -g nobody")), &["photos.sweep"]);

    assert!(broker.run(&words("queue create photos")).status.success());
    for command in ["pause", "info", "resume"] {
        let output = broker.run(&["queue", command, "photos"]);
        assert!(output.status.success(), "{output:?}");
        contains_all(&stderr(&output), &["both a queue and a job router", "--router"]);
    }

    contains_all(&run_ok(&broker, &words("queue info photos --router")), &["3 of 3 job types"]);
    run_ok(&broker, &words("queue resume photos --router"));
    assert!(!run_ok(&broker, &words("queue info photos --router")).contains("PAUSED"));
}

#[test]
fn a_router_in_place_of_a_queue_is_refused_with_its_job_queues() {
    let broker = Broker::protected(&[]);
    apply(&broker, &photos(ROUTER), &[]);
    let token = run_ok(&broker, &words("token create web --publish *"));
    let as_publisher = format!("publish photos hello --auth-token {}", token.trim());
    for command in [as_publisher.as_str(), "publish photos --hex 00", "dlq purge photos -y"] {
        let error = fails(&broker, 1, &words(command));
        contains_all(&error, &["is a job router", "photos.erase, photos.resize, photos.sweep"]);
        assert!(!error.contains("queue create"), "{error}");
    }

    contains_all(&stderr(&broker.run(&words("publish photo hello"))), &["Did you mean photos?"]);
    for command in [
        "consume photos --wait 1ms --ack",
        "schedule create daily -q photos --every 1d --body x",
        "queue create photos",
    ] {
        let output = broker.run(&words(command));
        assert!(output.status.success(), "{output:?}");
        contains_all(&stderr(&output), &["warning: `photos` is a job router", "photos.erase"]);
        run_ok(&broker, &words(&as_publisher));
        run_ok(&broker, &words("queue delete photos --yes"));
    }
}

#[test]
fn a_rest_publish_to_a_router_creates_no_queue() {
    let (broker, _project) = applied(ROUTER);
    let json = [("content-type", "application/json")];
    let publish = |queue: &str| {
        let path = format!("/api/v1/queues/{queue}/messages");
        ask(broker.http, "POST", &path, &json, br#"{"payload_text": "a"}"#)
    };
    let refusal = publish("photos").problem(404, "queue-not-found").to_string();
    contains_all(&refusal, &["`photos` is a job router"]);
    assert_eq!(publish("photo").status, 200);
}

#[test]
fn mistakes_are_reported_before_a_broker_is_needed() {
    for (more, expected) in [
        ("message = 'photos.v1.Photo'", "`message` cannot be used with `jobs`"),
        ("service = 'photos.v1.Photos'", "`service` cannot be used with `jobs`"),
        ("schedule = [{ name = 'a', every = '1h' }]", "names one job type"),
        (ROUTER, "the router `photos` is declared twice"),
        (&queue("photos.erase", "photos.v1.Photo"), "is also declared at"),
    ] {
        contains_all(&photos(&[ROUTER, more].concat()).run_in(".", 2, &["apply"]), &[expected]);
    }

    let project =
        photos(&(all_outputs() + ROUTER + "[[queue]]\nname = 'photos.erse'\nrate = '1/s'"));
    contains_all(&project.exits_with(0, NOBODY, &[]), &["did you mean `photos.erase`?"]);
    project.edit("photos.proto", "Sweep", "Dlq");
    contains_all(&project.exits_with(1, NOBODY, &[]), &["`photos.dlq` cannot be"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_names_the_consumers_that_cannot_read_a_new_oneof_member() {
    let broker = Broker::start(&[]);
    let project = Project::new(&queue("events", "Event"));
    project.write(
        "event.proto",
        "syntax = 'proto3';
        message Event { repeated Step steps = 1; }
        message Step { oneof kind { string resize = 1; } }",
    );
    apply(&broker, &project, &[]);
    let builder = qwerq::Client::builder(broker.broker()).name("old-worker");
    let client = builder.connect().await.expect("the broker is running");
    let _events = client.consume("events", qwerq::ConsumeOptions::new()).await.expect("a consumer");

    project.edit("event.proto", "resize = 1;", "resize = 1; string erase = 2;");
    contains_all(
        &apply(&broker, &project, &[]),
        &["warning: Step.erase", "`old-worker`", "(connected) cannot read it"],
    );
}

#[test]
fn a_plan_prints_a_change_shared_by_job_types_once() {
    let (broker, project) = applied(&[ROUTER, SHARED].concat());
    for job in ["resize", "erase", "sweep"] {
        run_ok(&broker, &["group", "create", "extra", "-q", &format!("photos.{job}")]);
    }
    project.edit("qwerq.toml", "max_deliveries = 10", "max_deliveries = 11");
    project.edit("messages.proto", "string id = 1;", "string id = 1; string album = 2;");

    let plan = exits_with(4, &broker, &project, &["apply", "--dry-run"]);
    for part in ["max_deliveries = 11", "string album", "group extra"] {
        assert_eq!(plan.matches(part).count(), 1, "{part}: {plan}");
    }
    contains_all(&plan, &["the same for 2 more job types of photos", "of 3 job types of photos"]);
    let json = exits_with(0, &broker, &project, &["apply", "--json"]);
    assert_eq!(json.matches("max_deliveries").count(), 3, "{json}");
}

#[test]
fn a_renamed_job_type_takes_its_schedule_along_with_force() {
    let (broker, project) = applied(&[ROUTER, OVERRIDE].concat());
    project.edit("photos.proto", "Erase", "Remove");
    project.edit("qwerq.toml", "photos.erase", "photos.remove");

    contains_all(&exits_with(1, &broker, &project, &["apply"]), &["yearly of photos.erase"]);
    contains_all(
        &apply(&broker, &project, &["--force", "photos.erase"]),
        &["+ schedule yearly of photos.remove", "- schedule yearly of photos.erase"],
    );
}

#[test]
fn a_plan_omits_the_default_groups_of_job_types() {
    let (broker, project) = applied(ROUTER);
    run_ok(&broker, &words("group create default -q photos.erase"));
    contains_all(&apply(&broker, &project, &[]), &["the broker matches"]);
}

#[test]
fn each_job_type_has_its_own_unique_until() {
    let own = "[[queue]]\nname = 'photos.erase'\nunique_until = 'started'\n";
    let (broker, _project) = applied(&format!("{ROUTER}unique_until = 'finished'\n{own}"));
    let until = |name| info(&broker, name)["options"]["unique_until"].clone();
    assert_eq!(["photos.resize", "photos.erase"].map(until), ["finished", "started"]);
}
