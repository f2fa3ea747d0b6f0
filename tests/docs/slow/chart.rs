//! The Helm chart: helm renders it, the Kubernetes API types decode it (`tests/docs/kubernetes`),
//! and [`Pods`] runs the result.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::SystemTime;

use serde_json::{Value, json};

use crate::pods::{Pods, expand, list, object, selects, text};
use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout};
use crate::support::examples::{copy_sources, folder};
use crate::support::page::Page;
use crate::support::patience::until;
use crate::support::postgres::Postgres;
use crate::support::relay::Relay;
use crate::support::report;

/// A copy of the chart, and the tools.
struct Chart {
    helm: PathBuf,
    decoder: PathBuf,
    folder: tempfile::TempDir,
}

impl Chart {
    fn new() -> Option<Chart> {
        let helm = report::installed(report::in_target("helm/bin/helm"))?;
        let decoder = report::installed(report::in_target("kubernetes/decode"))?;
        let chart =
            Chart { helm, decoder, folder: tempfile::tempdir().expect("a temporary directory") };
        copy_sources(&folder("deploy/helm"), &chart.folder.path().join("chart"));
        Some(chart)
    }

    fn edit(&self, file: &str, from: &str, to: &str) {
        let path = self.folder.path().join("chart").join(file);
        let text = fs::read_to_string(&path).expect("it was copied");
        assert!(text.contains(from), "{file} has no {from}");
        fs::write(path, text.replace(from, to)).expect("the copy is ours");
    }

    /// Runs helm. Neither `lint` nor `template` contacts a cluster.
    fn helm(&self, arguments: &[&str], values: &Value) -> Output {
        fs::write(self.folder.path().join("values.json"), values.to_string())
            .expect("the folder is ours");
        let mut helm = Command::new(&self.helm);
        helm.args(arguments)
            .args(["chart", "--namespace", "shop", "--values", "values.json"])
            .env("KUBECONFIG", "/dev/null");
        helm.current_dir(self.folder.path()).finish()
    }

    fn decode(&self, manifests: &str) -> Result<Vec<Value>, String> {
        let file = self.folder.path().join("manifests.yaml");
        fs::write(&file, manifests).expect("the folder is ours");
        let decoded = Command::new(&self.decoder).arg(file).finish();
        serde_json::from_slice(&decoded.stdout).map_err(|_| stderr(&decoded))
    }

    #[track_caller]
    fn render(&self, release: &str, values: &Value) -> Vec<Value> {
        self.decode(&succeeded(&self.helm(&["template", release], values)))
            .expect("Kubernetes knows each field")
    }

    #[track_caller]
    fn refusal(&self, release: &str, values: &Value) -> String {
        let refused = self.helm(&["template", release], values);
        assert!(!refused.status.success(), "{release} with {values} is accepted");
        stderr(&refused)
    }

    /// The pods of a release, with the secrets of docs/operations/kubernetes.md.
    fn install(&self, release: &str, values: &Value) -> Option<Pods> {
        let pods = Pods::new(self.render(release, values))?;
        // `--from-file` keeps the trailing newline.
        pods.write(&format!("secrets/{release}-token/token"), b"the-token-of-the-admin\n");
        let service = format!("{release}.shop.svc.cluster.local");
        let hosts = format!("{service},*.{release}-nodes.shop.svc.cluster.local");
        succeeded(
            &Command::new(binary())
                .args(["cert", "--host", &hosts, "--out"])
                .arg(pods.path("certs"))
                .finish(),
        );
        for (key, file) in [
            ("tls.crt", format!("{service}.pem")),
            ("tls.key", format!("{service}.key")),
            ("ca.crt", "ca.pem".to_owned()),
        ] {
            pods.write(
                &format!("secrets/mq-tls/{key}"),
                &fs::read(pods.path("certs").join(file)).expect("it was written"),
            );
        }
        Some(pods)
    }
}

#[track_caller]
fn succeeded(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    stdout(output)
}

fn everything() -> Value {
    json!({ "replicas": 3, "tlsSecret": "mq-tls", "backup": { "claim": "backups", "keep": 2 } })
}

#[track_caller]
fn until_ready(pods: &Pods) {
    until("all pods are ready", || {
        pods.ordinals().into_iter().all(|ordinal| pods.passes(ordinal, "readinessProbe"))
    });
}

fn start_all(pods: &mut Pods) {
    for ordinal in pods.ordinals() {
        pods.start(ordinal);
    }
    until_ready(pods);
}

/// Waits until three nodes vote, and returns the name of their cluster.
#[track_caller]
fn cluster(pods: &Pods) -> String {
    let mut status = Value::Null;
    until("three nodes vote", || {
        status = serde_json::from_slice(&pods.exec(&["cluster", "status", "--json"]).stdout)
            .unwrap_or_default();
        list(&status["members"])
            .filter(|member| member["voter"] == true && member["lag"] == 0)
            .count()
            == 3
    });
    text(&status["cluster_id"]).to_owned()
}

#[track_caller]
fn publish(pods: &Pods) {
    succeeded(&pods.exec(&["publish", "-q", "orders", "--body", "paid"]));
}

#[track_caller]
fn messages(pods: &Pods) -> usize {
    succeeded(&pods.exec(&["peek", "-q", "orders"])).lines().count()
}

fn files(folder: &Path) -> Vec<String> {
    let mut names: Vec<_> = fs::read_dir(folder)
        .expect("it exists")
        .flatten()
        .map(|file| file.file_name().display().to_string())
        .collect();
    names.sort();
    names
}

#[test]
fn helm_accepts_the_chart_and_kubernetes_knows_each_field() {
    let Some(chart) = Chart::new() else { return };
    let placed = json!({
        "replicas": 3, "separateMachines": false, "storage": { "className": "fast" }, "imagePullSecrets": [{ "name": "pull" }],
        "nodeSelector": { "disk": "ssd" }, "tolerations": [{ "operator": "Exists" }], "podAnnotations": { "scrape": "true" },
    });
    for (values, objects) in [(json!({}), 3), (everything(), 5), (placed, 4)] {
        succeeded(&chart.helm(&["lint", "--strict"], &values));
        let rendered = chart.render("mq", &values);
        assert_eq!(rendered.len(), objects, "{values}");
        let image =
            &object(&rendered, "StatefulSet")["spec"]["template"]["spec"]["containers"][0]["image"];
        assert!(
            text(image).ends_with(concat!(":", env!("CARGO_PKG_VERSION"))),
            "Chart.yaml has another version than Cargo.toml"
        );
    }

    for wrong in ["clusterIp: None", "clusterIP: 1", "clusterIP: None, clusterIP: None"] {
        assert!(
            chart
                .decode(&format!("{{ apiVersion: v1, kind: Service, spec: {{ {wrong} }} }}"))
                .is_err(),
            "{wrong}"
        );
    }
}

#[test]
fn a_pod_can_load_a_piped_dump() {
    let Some(chart) = Chart::new() else { return };
    let Some(mut pods) = chart.install("mq", &json!({})) else { return };
    start_all(&mut pods);
    publish(&pods);

    let dump = succeeded(&pods.exec(&["queue", "dump", "orders"]));
    succeeded(&pods.exec_with_stdin(&["queue", "load", "copy"], &dump));
    contains_all(&succeeded(&pods.exec(&["peek", "copy"])), &["paid"]);
}

#[test]
fn the_relay_moves_rows_to_the_broker_of_its_release() {
    let (Some(chart), Some(postgres)) = (Chart::new(), Postgres::start()) else { return };
    let relay = json!({
        "databaseSecret": "shop", "databaseTlsSecret": "mq-tls",
        "args": ["--bind=127.0.0.1", "--metrics-port=0"],
    });
    let values = json!({ "tlsSecret": "mq-tls", "relay": relay });
    succeeded(&chart.helm(&["lint", "--strict"], &values));
    let Some(mut pods) = chart.install("mq", &values) else { return };
    let template = &object(&pods.objects, "Deployment")["spec"]["template"];
    assert!(!selects(&object(&pods.objects, "Service")["spec"]["selector"], template));

    pods.write("secrets/shop/url", postgres.url().as_bytes());
    start_all(&mut pods);
    postgres.sql("insert into qwerq_outbox (queue, payload) values ('orders', 'paid')");
    let relay = Relay::start_via(&mut pods.relay());
    relay.until("the row has left", || postgres.count("qwerq_outbox") == 0);
    assert_eq!((messages(&pods), relay.get("/readyz").0), (1, 200));
}

#[test]
fn three_pods_form_a_cluster_that_survives_a_rolling_update_and_a_lost_volume() {
    let Some(mut pods) = Chart::new().and_then(|chart| chart.install("mq", &everything())) else {
        return;
    };
    assert_eq!(object(&pods.objects, "StatefulSet")["spec"]["podManagementPolicy"], "Parallel");
    // The other pods are not in DNS yet. This pod must wait for them and still pass its liveness
    // probe.
    pods.start(3);
    until("the pod lives", || pods.passes(3, "livenessProbe"));
    assert!(!pods.passes(3, "readinessProbe"));

    pods.start(2);
    pods.start(1);
    until_ready(&pods);
    let name = cluster(&pods);
    publish(&pods);
    let local: Value =
        serde_json::from_slice(&pods.exec(&["cluster", "status", "--local", "--json"]).stdout)
            .expect("JSON");
    assert_eq!(local["node_id"], 1, "a command in a pod asks the pod's own node");

    for ordinal in [3, 2, 1] {
        pods.delete(ordinal);
        pods.start(ordinal);
        until_ready(&pods);
    }

    pods.delete(1);
    fs::remove_dir_all(pods.path("claims/data-mq-1")).expect("the pod had a volume");
    pods.start(1);
    until_ready(&pods);
    assert_eq!((cluster(&pods), messages(&pods)), (name.clone(), 1));

    // All pods get new addresses at once.
    for ordinal in pods.ordinals() {
        pods.delete(ordinal);
    }
    start_all(&mut pods);
    assert_eq!((cluster(&pods), messages(&pods)), (name, 1));
}

#[test]
fn one_broker_becomes_a_cluster_with_its_messages() {
    let Some(chart) = Chart::new() else { return };
    // For this release name, Kubernetes would inject variables such as QWERQ_PORT unless service
    // links are off.
    let Some(mut pods) =
        chart.install("qwerq", &json!({ "settings": { "max_messages": 10_000_000 } }))
    else {
        return;
    };

    assert_eq!(
        object(&pods.objects, "StatefulSet")["spec"]["template"]["spec"]["enableServiceLinks"],
        false
    );
    start_all(&mut pods);
    publish(&pods);
    contains_all(&succeeded(&pods.exec(&["queue", "info", "orders", "--json"])), &["10000000"]);

    pods.objects = chart.render("qwerq", &json!({ "replicas": 3 }));
    pods.start(2);
    pods.start(3);
    until("the new pods live", || {
        pods.passes(2, "livenessProbe") && pods.passes(3, "livenessProbe")
    });
    assert!(
        !pods.passes(2, "readinessProbe") && !pods.passes(3, "readinessProbe"),
        "they have begun without the data"
    );

    pods.delete(1);
    pods.start(1);
    until_ready(&pods);
    cluster(&pods);
    assert_eq!(messages(&pods), 1);
}

#[test]
fn the_backup_job_keeps_the_newest_backups_and_the_documented_restore_works() {
    let Some(chart) = Chart::new() else { return };
    let Some(mut pods) = chart.install("mq", &everything()) else { return };
    start_all(&mut pods);
    cluster(&pods);
    let job = object(&pods.objects, "CronJob")["spec"]["jobTemplate"].clone();
    let backups = pods.path("claims/backups");
    for name in
        ["mq-backup-29000000", "mq-backup-by-hand", "mq-backup-29001440", "mq-backup-29002880"]
    {
        publish(&pods);
        succeeded(&pods.run_job(&job, name));
    }
    let kept = ["mq-backup-29001440.qwerq", "mq-backup-29002880.qwerq", "mq-backup-by-hand.qwerq"];
    assert_eq!(files(&backups), kept);

    // A failing job deletes no backup, and no file that another job is writing. It does delete the
    // partial file of a killed job.
    let left = ".qwerq-backup-left.part";
    let written = ".qwerq-backup-written.part";
    fs::File::create(backups.join(left))
        .and_then(|file| file.set_modified(SystemTime::UNIX_EPOCH))
        .expect("the folder is ours");
    fs::write(backups.join(written), "").expect("the folder is ours");
    pods.write("secrets/mq-token/token", b"another-token");
    assert!(!pods.run_job(&job, "mq-backup-29004320").status.success());
    assert_eq!(files(&backups), [[written].as_slice(), kept.as_slice()].concat());

    let blocks = Page::read("docs/operations/kubernetes.md").code("yaml");
    let block = blocks
        .iter()
        .find(|block| block.text.contains("kind: Job"))
        .expect("the page restores with a job");
    let restore = chart.decode(&block.text).expect("Kubernetes knows each field");
    let mut restored = chart.install("mq2", &everything()).expect("pods have run");
    fs::create_dir(restored.path("claims")).expect("the folder is ours");
    fs::rename(backups, restored.path("claims/backups")).expect("both are temporary");
    succeeded(&restored.run_job(object(&restore, "Job"), "restore"));
    start_all(&mut restored);
    cluster(&restored);
    assert_eq!(messages(&restored), 4);
}

#[test]
fn services_and_the_disruption_budget_do_not_select_backup_pods() {
    let Some(chart) = Chart::new() else { return };
    let objects = chart.render("mq", &everything());
    let set = &object(&objects, "StatefulSet")["spec"];
    let budget = &object(&objects, "PodDisruptionBudget")["spec"];
    let backup = &object(&objects, "CronJob")["spec"]["jobTemplate"]["spec"]["template"];
    let services = objects
        .iter()
        .filter(|object| object["kind"] == "Service")
        .map(|service| &service["spec"]["selector"]);
    for selector in
        services.chain([&set["selector"]["matchLabels"], &budget["selector"]["matchLabels"]])
    {
        assert!(selects(selector, &set["template"]) && !selects(selector, backup), "{selector}");
    }
    assert_eq!(budget["maxUnavailable"], 1);
}

#[test]
fn an_upgrade_changes_no_immutable_field() {
    let Some(chart) = Chart::new() else { return };
    let fixed = |values: &Value| {
        let objects = chart.render("mq", values);
        let spec = &object(&objects, "StatefulSet")["spec"];
        ["selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"]
            .map(|field| spec[field].clone())
    };
    let before = fixed(&json!({}));
    chart.edit("Chart.yaml", env!("CARGO_PKG_VERSION"), "99.0.0");
    assert_eq!(fixed(&everything()), before);

    // Without a cluster `lookup` finds nothing, so replace it with a fixed result.
    let lookup = r#"lookup "apps/v1" "StatefulSet" .Release.Namespace $name"#;
    chart.edit("templates/statefulset.yaml", lookup, r#"dict "spec" (dict "replicas" 3)"#);
    contains_all(&chart.refusal("mq", &json!({})), &["set replicas to 3"]);
    chart.render("mq", &everything());
}

#[test]
fn an_upgrade_is_refused_if_its_first_restart_would_lose_the_quorum() {
    for (down, is_refused) in
        [("", false), ("mq-1", true), ("mq-2", true), ("mq-3", false), ("mq-1 mq-2", false)]
    {
        let Some(chart) = Chart::new() else { return };
        let set = r#"lookup "apps/v1" "StatefulSet" .Release.Namespace $name"#;
        chart.edit("templates/statefulset.yaml", set, r#"dict "spec" (dict "replicas" 3)"#);
        let ready = format!(r#"(contains $name "{down}" | ternary "False" "True")"#);
        let pod = format!(
            r#"dict "status" (dict "conditions" (list (dict "type" "Ready" "status" {ready})))"#
        );
        chart.edit(
            "templates/_helpers.tpl",
            r#"lookup "v1" "Pod" $.Release.Namespace $name"#,
            &pod,
        );
        if is_refused {
            contains_all(&chart.refusal("mq", &everything()), &[down, "manualRestarts"]);
        } else {
            chart.render("mq", &everything());
        }
        let manual = chart.render("mq", &json!({ "replicas": 3, "manualRestarts": true }));
        assert_eq!(object(&manual, "StatefulSet")["spec"]["updateStrategy"]["type"], "OnDelete");
    }
}

#[test]
fn the_ports_of_sqs_and_grpc_reach_the_broker_and_the_service() {
    let Some(chart) = Chart::new() else { return };
    let objects = chart.render("mq", &json!({ "sqsPort": 9324, "grpcPort": 9880 }));
    contains_all(
        &object(&objects, "StatefulSet").to_string(),
        &[
            "--sqs-port=9324",
            r#""containerPort":9324"#,
            "--grpc-port=9880",
            r#""containerPort":9880"#,
        ],
    );
    contains_all(&object(&objects, "Service").to_string(), &[r#""port":9324"#]);
    contains_all(&chart.refusal("mq", &json!({ "sqsPort": 9877 })), &["sqsPort"]);
}

#[test]
fn special_characters_in_values_are_preserved_and_invalid_values_are_refused() {
    let Some(chart) = Chart::new() else { return };
    let odd = "a\"b': #c\n$(POD_INDEX)$$";
    let settings =
        json!({ "allowed-hosts": odd, "auto_create": false, "max-bytes": 10_737_418_240_u64 });
    let objects = chart.render(
        "no",
        &json!({ "settings": settings, "tokenSecret": "123", "image": { "tag": "1.10" } }),
    );
    let arguments =
        &object(&objects, "StatefulSet")["spec"]["template"]["spec"]["containers"][0]["args"];
    let variables = BTreeMap::from([("POD_INDEX", "1".to_owned())]);
    let arguments: Vec<String> =
        list(arguments).map(|argument| expand(text(argument), &variables)).collect();
    assert_eq!(
        arguments,
        [
            "serve",
            &format!("--allowed-hosts={odd}"),
            "--auto-create=false",
            "--max-bytes=10737418240"
        ]
    );

    // Kubernetes adds eleven characters to the names of a StatefulSet and a CronJob, and allows 63.
    for object in chart.render(&"a".repeat(45), &everything()) {
        assert!(text(&object["metadata"]["name"]).len() <= 52, "{}", object["metadata"]);
    }
    for name in ["a".repeat(46).as_str(), "1st", "a.b"] {
        contains_all(&chart.refusal(name, &json!({})), &["choose a release name"]);
    }

    for (values, named) in [
        (json!({ "replicas": 2 }), "replicas"),
        (json!({ "replicaCount": 3 }), "replicaCount"),
        (json!({ "image": { "tag": 1.1 } }), "tag"),
        (json!({ "backup": { "keep": 0 } }), "keep"),
        (json!({ "settings": { "data_dir": "/elsewhere" } }), "settings.data_dir"),
        (json!({ "settings": { "auth-token": "in-the-open" } }), "settings.auth-token"),
    ] {
        contains_all(&chart.refusal("mq", &values), &[named]);
    }
}
