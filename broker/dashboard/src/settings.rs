//! The broker settings page, which starts with the durability guarantee.

use askama::Template;
use axum::response::Response;
use qwerq_broker::config::{Config, Durability};
use qwerq_broker::front_end::{HEARTBEAT, PUBLISH_WINDOW_BYTES, PUBLISH_WINDOW_REQUESTS};
use qwerq_broker::quantity::{bytes, count};
use qwerq_core::wire_options::options_on_wire;
use qwerq_proto::duration;

use super::frame::{ErrorPage, Frame, Section, page};
use super::option_fields::views;
use super::visit::Visit;

struct GroupView {
    title: &'static str,
    text: String,
    facts: Vec<(String, String)>,
}

#[derive(Template)]
#[template(path = "settings.html")]
struct SettingsPage {
    frame: Frame,
    groups: Vec<GroupView>,
}

/// The effective settings
#[utoipa::path(get, path = "/settings", tag = "dashboard", responses((status = 200, description = "The page", body = String, content_type = "text/html")))]
pub(super) async fn settings(visit: Visit) -> Result<Response, ErrorPage> {
    let config = visit.broker().config();
    let groups = vec![
        durability(config),
        access(config, !visit.state().has_tokens()),
        limits(config),
        defaults(config),
    ];
    Ok(page(&SettingsPage { frame: visit.frame("Settings", Section::Settings), groups }))
}

fn fact(name: &str, value: impl Into<String>) -> (String, String) {
    (name.to_owned(), value.into())
}

fn durability(config: &Config) -> GroupView {
    let (word, text) = match config.durability {
        Durability::Fsync => (
            "fsync",
            "A publish is acknowledged when it is synced to the disk. Neither a kill \
                nor a power loss can lose it."
                .to_owned(),
        ),
        Durability::Interval(every) => (
            "interval",
            format!(
                "A publish is acknowledged when it is written, and synced every {}. A power loss \
                 may lose the messages since the last sync.",
                duration::format(every)
            ),
        ),
        Durability::None => (
            "none",
            "A publish is acknowledged when it is written; the system syncs it. A power loss may \
             lose what was not synced."
                .to_owned(),
        ),
    };
    let wait = if config.batch_interval.is_zero() {
        "off".to_owned()
    } else {
        duration::format(config.batch_interval)
    };
    let facts = vec![
        fact("durability", word),
        fact("batch-interval", wait),
        fact("data-dir", config.data_dir.display().to_string()),
    ];
    GroupView { title: "Durability", text, facts }
}

fn access(config: &Config, is_open: bool) -> GroupView {
    let text = match (is_open, config.bind.is_loopback()) {
        (false, _) => "Every port requires a token.".to_owned(),
        (true, true) => "There is no token; only this machine can reach the broker.".to_owned(),
        (true, false) => "There is no token, and the broker is open to the network: everybody who \
            reaches it can do everything."
            .to_owned(),
    };
    let list =
        |names: &[String]| if names.is_empty() { "none".to_owned() } else { names.join(", ") };
    let facts = vec![
        fact("bind", config.bind.to_string()),
        fact("port", config.port.to_string()),
        fact("metrics-port", config.http_port.to_string()),
        fact("sqs-port", config.sqs_port.map_or_else(|| "off".to_owned(), |port| port.to_string())),
        fact(
            "grpc-port",
            config.grpc_port.map_or_else(|| "off".to_owned(), |port| port.to_string()),
        ),
        fact("auth-token", if config.auth_token.is_some() { "set" } else { "not set" }),
        fact("allowed-hosts", list(&config.allowed_hosts)),
        fact("allowed-origins", list(&config.allowed_origins)),
    ];
    GroupView { title: "Access", text, facts }
}

fn limits(config: &Config) -> GroupView {
    let mut facts = vec![
        fact("unanswered publishes of a connection", count(u64::from(PUBLISH_WINDOW_REQUESTS))),
        fact("size of unanswered publishes", bytes(u64::from(PUBLISH_WINDOW_BYTES))),
        fact("largest frame", bytes(u64::from(qwerq_proto::MAX_FRAME_BYTES))),
        fact("heartbeat", duration::format(HEARTBEAT)),
        fact("http-connections", count(config.http_connections as u64)),
        fact("memory-limit", config.memory_limit.get().map_or_else(|| "none".to_owned(), bytes)),
        fact("memory-budget", bytes(config.memory_budget)),
    ];
    if let Some(cluster) = &config.cluster {
        let timeout = duration::format(cluster.election_timeout.duration());
        facts.push(fact("cluster-election-timeout", timeout));
    }
    GroupView { title: "Limits", text: String::new(), facts }
}

fn defaults(config: &Config) -> GroupView {
    let mut facts = vec![fact("auto-create", config.auto_create.to_string())];
    let options = options_on_wire(&config.queue_defaults, config.schema_mode);
    facts.extend(views(&options).into_iter().map(|option| fact(&option.key, option.value)));
    GroupView {
        title: "New queues",
        text: "The options of queues that do not set them.".to_owned(),
        facts,
    }
}
