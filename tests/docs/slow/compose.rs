//! Loads the compose files with Docker Compose's own library (`tests/docs/compose`). Everything
//! that they refer to must exist, and match the image, the binary and the monitoring configuration.
//! No container is started.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::go;
use crate::support::http::ask;
use crate::support::postgres::Postgres;
use crate::support::relay::Relay;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn text(file: &str) -> String {
    fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// Loads the files as one project. Without Go, reports a skip and returns `None`.
fn project(files: &[&str]) -> Option<Value> {
    project_with(files, &[])
}

/// Like [`project`], with these variables in Compose's environment.
fn project_with(files: &[&str], variables: &[(&str, &str)]) -> Option<Value> {
    if go::is_missing() {
        return None;
    }
    let files = files.iter().map(|file| root().join(file));
    let mut command = Command::new("go");
    command
        .args(["run", "."])
        .args(files)
        .current_dir(root().join("tests/docs/compose"))
        .env_remove("QWERQ_AUTH_TOKEN")
        .env_remove("PROMETHEUS_QWERQ_TOKEN")
        .envs(variables.iter().copied());
    let read = command.output().expect("it is installed");
    assert!(read.status.success(), "{}", String::from_utf8_lossy(&read.stderr));
    Some(serde_json::from_slice(&read.stdout).expect("it prints JSON"))
}

/// Returns the arguments of an instruction in the Dockerfile's last stage.
fn image(instruction: &str) -> Vec<String> {
    let dockerfile = text("Dockerfile");
    let (_, last_stage) =
        dockerfile.split_once("FROM scratch").expect("the image is made from nothing");
    let lines =
        last_stage.lines().filter_map(|line| line.strip_prefix(instruction)?.strip_prefix(' '));
    lines.flat_map(str::split_whitespace).map(str::to_owned).collect()
}

fn values<'a>(service: &'a Value, list: &str, key: &str) -> Vec<&'a str> {
    service[list].as_array().into_iter().flatten().filter_map(|entry| entry[key].as_str()).collect()
}

#[test]
fn the_compose_file_matches_the_images_ports_volume_and_name() {
    let Some(project) = project(&["compose.yaml"]) else { return };
    let service = &project["services"]["qwer-q"];
    let exposed = image("EXPOSE");
    let ports = service["ports"].as_array().expect("it publishes ports");
    for port in ports {
        assert!(
            exposed.contains(&port["target"].to_string()),
            "the image does not listen on {port}"
        );
        assert_eq!(
            port["published"].as_str(),
            Some(port["target"].to_string().as_str()),
            "clients look for the usual ports"
        );
    }

    assert_eq!(ports.len(), 2);
    assert_eq!(service["build"]["args"]["PROFILE"], "dist");
    assert_eq!(values(service, "volumes", "target"), image("VOLUME"));
    assert!(
        root().join(service["build"]["dockerfile"].as_str().expect("it can be built")).is_file()
    );

    // Pages run the image by the name that it is built under.
    let name = service["image"].as_str().expect("it has an image");
    for page in ["README.md", "docs/getting-started/quickstart.md", "docs/operations/operating.md"]
    {
        let text = text(page).replace("\\\n", " ");
        let runs: Vec<&str> = text.lines().filter(|line| line.contains("docker run ")).collect();
        assert!(!runs.is_empty(), "{page} runs the image");
        let name = match text.split_once("docker build ") {
            Some((_, rest)) => rest.split_whitespace().skip_while(|word| *word != "-t").nth(1),
            None => Some(name),
        };
        let name = name.expect("the build has a tag");
        for run in runs {
            assert!(
                run.trim_end_matches('\'').split(' ').any(|word| word == name),
                "{page} runs another image than {name}: {run}"
            );
        }
    }

    for variable in service["environment"].as_object().expect("it has variables").keys() {
        assert!(help().contains(&format!("[env: {variable}]")), "`serve` knows no {variable}");
    }
}

/// Returns the help of `serve` as one line.
fn help() -> String {
    let help = Command::new(binary()).args(["serve", "--help"]).finish().stdout;
    String::from_utf8(help).expect("help is text").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn the_nodes_of_the_cluster_find_each_other() {
    let Some(project) = project(&["compose.cluster.yaml"]) else { return };
    let services = project["services"].as_object().expect("services");
    let nodes: Vec<_> = services.iter().filter(|(name, _)| name.starts_with("node")).collect();
    assert_eq!(nodes.len(), 3);
    let exposed = image("EXPOSE");
    let mut tags = BTreeSet::new();
    for (name, service) in services {
        assert!(service["build"].is_object(), "{name} cannot start alone in a fresh clone");
        let tag = service["image"].as_str().unwrap_or(name.as_str());
        assert!(tags.insert(tag), "two services build {tag}, which fails in parallel");
    }

    let mut published = BTreeSet::new();
    for (name, node) in &nodes {
        let environment = node["environment"].as_object().expect("it has variables");
        let value = |variable: &str| environment.get(variable).and_then(Value::as_str);
        assert_eq!(value("QWERQ_CLUSTER_NODE_ID"), name.strip_prefix("node"));
        assert_eq!(value("QWERQ_CLUSTER_ADVERTISE"), Some(name.as_str()));
        assert_eq!(values(node, "volumes", "target"), image("VOLUME"));
        for variable in environment.keys() {
            assert!(help().contains(&format!("[env: {variable}]")), "`serve` knows no {variable}");
        }

        for port in node["ports"].as_array().expect("it publishes ports") {
            assert!(
                exposed.contains(&port["target"].to_string()),
                "the image does not listen on {port}"
            );
            assert!(port["host_ip"].is_null(), "other machines cannot reach {port}");
            assert!(published.insert(port["published"].to_string()), "two nodes publish {port}");
        }
    }

    // One node bootstraps the cluster and lists the others.
    let beginners = nodes
        .iter()
        .filter(|(_, node)| node["environment"].get("QWERQ_CLUSTER_BOOTSTRAP").is_some());
    let [(_, beginner)] = beginners.collect::<Vec<_>>()[..] else {
        panic!("one node begins the cluster")
    };

    let peers =
        beginner["environment"]["QWERQ_CLUSTER_PEERS"].as_str().expect("it names the others");
    assert_eq!(peers, "2=node2:9878,3=node3:9878");
    assert!(exposed.contains(&"9878".to_owned()));
    let brokers =
        services["client"]["environment"]["QWERQ_BROKER"].as_str().expect("the client knows them");
    assert_eq!(brokers, "node1:9876,node2:9876,node3:9876");
}

#[test]
fn other_services_reach_rest_by_the_service_s_name_and_wait_until_the_broker_is_ready() {
    let Some(project) = project(&["compose.yaml"]) else { return };
    let services = &project["services"];
    let broker = &services["qwer-q"];
    let cli = &services["cli"];
    assert_eq!(cli["depends_on"]["qwer-q"]["condition"], "service_healthy");
    assert_eq!(cli["environment"]["QWERQ_BROKER"], "qwer-q:9876");
    assert_eq!(
        cli["environment"]["QWERQ_HEALTH_ADDRESS"], "qwer-q:9877",
        "the image's variables would name this container"
    );

    let check: Vec<&str> = broker["healthcheck"]["test"]
        .as_array()
        .expect("a command")
        .iter()
        .filter_map(Value::as_str)
        .collect();
    let environment = broker["environment"].as_object().expect("it has variables");
    let variables: Vec<(&str, &str)> = environment
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str().expect("text")))
        .collect();
    let running = Broker::start_with(&[], &variables);

    // Run the health check as a container engine would, including the image's variables.
    let port = running.http.port().to_string();
    let [kind, _, command] = check[..] else { panic!("{check:?}") };
    let mut health = Command::new(binary());
    health
        .arg(command)
        .envs(variables)
        .env("QWERQ_BIND", "0.0.0.0")
        .env("QWERQ_METRICS_PORT", port)
        .env_remove("QWERQ_BROKER");
    assert_eq!((kind, health.finish().status.code()), ("CMD", Some(0)));
    for (host, status) in [("qwer-q:9877", 200), ("elsewhere.example:9877", 403)] {
        assert_eq!(
            ask(running.http, "GET", "/api/v1/queues", &[("Host", host)], b"").status,
            status,
            "{host}"
        );
    }
}

#[test]
fn the_auth_token_is_empty_by_default() {
    let Some(project) = project(&["compose.yaml"]) else { return };
    assert_eq!(project["services"]["qwer-q"]["environment"]["QWERQ_AUTH_TOKEN"], "");
}

#[test]
fn every_service_of_the_cluster_gets_the_token() {
    let token = [("QWERQ_AUTH_TOKEN", "the-secret")];
    let Some(project) = project_with(&["compose.cluster.yaml"], &token) else { return };
    for (name, service) in project["services"].as_object().expect("services") {
        assert_eq!(service["environment"]["QWERQ_AUTH_TOKEN"], "the-secret", "{name}");
    }
}

/// Runs the service's entrypoint without Prometheus, and returns the token file that it writes.
fn token_of_prometheus(service: &Value) -> String {
    const TOKEN_FILE: &str = "/etc/prometheus/qwerq-token";
    assert!(text("docs/monitoring/prometheus.yml").contains(&format!("_file: {TOKEN_FILE}\n")));

    let script = service["entrypoint"][2].as_str().expect("it has a script");
    let script = script.replace(TOKEN_FILE, "token").replace("/bin/prometheus", "true");
    let folder = tempfile::tempdir().expect("a folder");
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(script).current_dir(folder.path());
    for (name, value) in service["environment"].as_object().expect("it has variables") {
        shell.env(name, value.as_str().expect("text"));
    }

    assert!(shell.finish().status.success());
    fs::read_to_string(folder.path().join("token")).expect("the script writes it")
}

#[test]
fn prometheus_can_scrape_with_and_without_a_token() {
    for token in ["", "the-admin-token-of-this-test"] {
        let variables = [("QWERQ_AUTH_TOKEN", token)];
        let files = ["compose.yaml", "compose.monitoring.yaml"];
        let Some(project) = project_with(&files, &variables) else { return };
        assert!(project["configs"].is_null(), "inline configs need Compose 2.23.1");
        let credentials = token_of_prometheus(&project["services"]["prometheus"]);

        let broker = Broker::start_with(&["--allowed-hosts", "qwer-q"], &variables);
        let authorization = format!("Bearer {credentials}");
        let headers = [("Host", "qwer-q:9877"), ("Authorization", authorization.as_str())];
        assert_eq!(ask(broker.http, "GET", "/metrics", &headers, b"").status, 200, "{token:?}");
    }
}

#[test]
fn the_monitoring_services_refer_to_existing_files_and_ports() {
    let Some(project) = project(&["compose.yaml", "compose.monitoring.yaml"]) else { return };
    let services = project["services"].as_object().expect("services");
    let mut mounted = BTreeSet::new();
    for (name, service) in services {
        for volume in service["volumes"].as_array().into_iter().flatten() {
            let source = volume["source"].as_str().expect("a source");
            let target = volume["target"].as_str().expect("a target");
            mounted.insert(target);
            match volume["type"].as_str() {
                Some("bind") => assert!(
                    Path::new(source).is_file(),
                    "{name} mounts {source}, which is not there"
                ),
                kind => assert!(
                    kind == Some("volume") && project["volumes"].get(source).is_some(),
                    "{name} mounts {source}"
                ),
            }
        }
    }

    let value = |file: &str, key: &str| -> String {
        let text = text(file);
        let found = text.lines().find_map(|line| {
            line.trim().strip_prefix("- ").unwrap_or(line.trim()).strip_prefix(key)
        });
        found
            .unwrap_or_else(|| panic!("{file} has no {key}"))
            .trim()
            .trim_matches(['[', ']', '"'])
            .to_owned()
    };
    let is_a_port_of_a_service = |address: &str| {
        let (host, port) =
            address.trim_start_matches("http://").split_once(':').expect("host and port");
        let port: u64 = port.parse().expect("a number");
        let ports = services.get(host).and_then(|service| service["ports"].as_array());
        ports.is_some_and(|ports| ports.iter().any(|open| open["target"] == port))
    };

    let prometheus = "docs/monitoring/prometheus.yml";
    let broker = value(prometheus, "targets:");
    assert!(is_a_port_of_a_service(&broker), "Prometheus looks for the broker at {broker}");
    assert!(
        text(prometheus).contains("rule_files:\n  - /etc/prometheus/alerts.yml\n")
            && mounted.contains("/etc/prometheus/alerts.yml")
    );

    let source = "docs/monitoring/grafana/datasource.yml";
    assert!(
        is_a_port_of_a_service(&value(source, "url:")),
        "Grafana looks for Prometheus elsewhere"
    );

    let home = services["grafana"]["environment"]["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"]
        .as_str()
        .expect("a home dashboard");
    assert!(mounted.contains(home), "{home} is not mounted");
    let folder = value("docs/monitoring/grafana/dashboards.yml", "path:");
    assert!(home.starts_with(&format!("{folder}/")), "Grafana looks for dashboards in {folder}");
}

#[test]
fn the_relay_of_the_shop_finds_its_tables_and_its_broker_and_passes_the_health_check() {
    let Some(project) = project(&["examples/shop/compose.yaml"]) else { return };
    let services = &project["services"];
    let postgres = &services["postgres"];
    let broker = &services["qwer-q"];
    let relay = &services["relay"];
    let files = [postgres, broker].map(|service| values(service, "volumes", "source")).concat();
    let files: Vec<String> =
        files.iter().filter(|source| source.starts_with('/')).map(|file| text(file)).collect();
    assert!(files.iter().any(|file| file == qwerq_outbox::TABLES));
    assert!(
        values(broker, "volumes", "target")
            .contains(&broker["command"][2].as_str().expect("it applies a file"))
    );
    assert_eq!(
        (&relay["image"], &relay["environment"]["QWERQ_BROKER"]),
        (&broker["image"], &Value::from("qwer-q:9876"))
    );

    for service in [postgres, broker, relay] {
        assert_eq!(service["restart"], "unless-stopped");
    }

    let login = ["POSTGRES_USER", "POSTGRES_PASSWORD", "POSTGRES_USER"]
        .map(|name| postgres["environment"][name].as_str().expect("text"));
    assert_eq!(
        relay["environment"]["QWERQ_DATABASE_URL"],
        format!("postgres://{}:{}@postgres/{}", login[0], login[1], login[2])
    );

    let command = relay["command"].as_array().expect("a command").iter().filter_map(Value::as_str);
    let help =
        String::from_utf8(Command::new(binary()).args(command).arg("--help").finish().stdout)
            .expect("help is text");
    for variable in relay["environment"].as_object().expect("it has variables").keys() {
        assert!(help.contains(&format!("{variable}]")), "the relay knows no {variable}");
    }

    let Some(database) = Postgres::start() else { return };
    let running = Broker::start(&[]);
    let running = Relay::start(&database.url(), &running.broker(), &[]);
    let mut health = Command::new(binary());
    health
        .arg("health")
        .env("QWERQ_BIND", "0.0.0.0")
        .env("QWERQ_METRICS_PORT", running.http.port().to_string());
    running.until("the image's health check passes", || health.finish().status.success());
}
