//! Sends one change through `apply`, a command, REST or the Rust client.

use std::collections::BTreeSet;

use qwerq::{Client, QueueOptions, Reconnect};
use qwerq_proto::wire;
use serde_json::{Value, json};

use super::model::{Definition, Part};
use crate::apply::command;
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{stderr, stdout};
use crate::support::http::ask;
use crate::support::project::Project;
use crate::support::regions::registration;

#[derive(Debug, Clone, Copy)]
pub(super) enum Route {
    Apply,
    Command,
    Rest,
    Client,
}

pub(super) const ROUTES: [Route; 4] = [Route::Apply, Route::Command, Route::Rest, Route::Client];

/// The rules that have refused a change, if any.
pub(super) type Verdict = Result<(), BTreeSet<String>>;

/// A change of `part` that results in `new`. `apply` also changes the other parts that differ.
pub(super) struct Request<'a> {
    pub(super) part: Part,
    pub(super) new: &'a Definition,
    pub(super) accepts_harm: bool,
}

impl Route {
    pub(super) fn send(self, broker: &Broker, request: &Request) -> Verdict {
        match self {
            Route::Apply => by_apply(broker, request),
            Route::Command => by_command(broker, request),
            Route::Rest => by_rest(broker, request),
            Route::Client => {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
                runtime.expect("a runtime").block_on(by_client(broker, request))
            }
        }
    }
}

fn project(definition: &Definition) -> Project {
    let project = Project::new(&definition.config());
    project.write("order.proto", &definition.proto());
    project
}

/// Returns the rules that a text names in brackets.
fn rules_in(text: &str) -> BTreeSet<String> {
    let named = text.split('[').skip(1).filter_map(|rest| Some(rest.split_once(']')?.0));
    named.map(str::to_owned).collect()
}

fn by_apply(broker: &Broker, request: &Request) -> Verdict {
    let mut args = vec!["apply", "--json"];
    if request.accepts_harm {
        args.extend(["--force", "q"]);
    }
    let output = command(broker, &project(request.new), &args).finish();
    if output.status.success() {
        return Ok(());
    }
    let mut rules = BTreeSet::new();
    for line in stdout(&output).lines() {
        let line: Value = serde_json::from_str(line).expect("each line is an object");
        let breaks = line["breaks"].as_array().into_iter().flatten();
        rules.extend(breaks.chain([&line]).filter_map(|it| Some(it["rule"].as_str()?.to_owned())));
    }
    Err(rules)
}

fn by_command(broker: &Broker, request: &Request) -> Verdict {
    let (limit, filter) = (request.new.max_messages.to_string(), request.new.filter());
    let (mut args, consent) = match request.part {
        Part::Limit => (vec!["queue", "update", "q", "--max-messages", &limit], "--yes"),
        Part::Filter => (vec!["group", "update", "q", "-g", "g", "--where", &filter], "--yes"),
        Part::Contract => {
            (vec!["schema", "register", "q", "-p", "order.proto", "-m", "Order"], "--force")
        }
    };
    args.extend(request.accepts_harm.then_some(consent));
    let output = command(broker, &project(request.new), &args).finish();
    if output.status.success() { Ok(()) } else { Err(rules_in(&stderr(&output))) }
}

fn by_rest(broker: &Broker, &Request { part, new, accepts_harm }: &Request) -> Verdict {
    let query = format!("?force={accepts_harm}");
    let (method, path, body) = match part {
        Part::Limit => {
            ("PATCH", format!("queues/q{query}"), json!({"max_messages": new.max_messages}))
        }
        Part::Filter => {
            ("PATCH", format!("queues/q/groups/g{query}"), json!({"where": new.filter()}))
        }
        Part::Contract => {
            let body = json!({"files": {"order.proto": new.proto()}, "force": accepts_harm});
            ("POST", "schemas/q".to_owned(), body)
        }
    };
    let url = format!("/api/v1/{path}");
    let headers = [("content-type", "application/json")];
    let answer = ask(broker.http, method, &url, &headers, body.to_string().as_bytes());
    if answer.status < 300 {
        return Ok(());
    }
    Err(rules_in(answer.json()["detail"].as_str().expect("a problem has a text")))
}

async fn by_client(broker: &Broker, &Request { part, new, accepts_harm }: &Request<'_>) -> Verdict {
    let change = async {
        let once = Reconnect { attempts: Some(0), ..Reconnect::default() };
        let client = Client::builder(broker.broker()).reconnect(once).connect().await?;
        let client = if accepts_harm { client.accepting_harm() } else { client };
        match part {
            Part::Limit => {
                let max_messages = Some(new.max_messages as u64);
                let options = QueueOptions { max_messages, ..QueueOptions::default() };
                client.update_queue("q", options).await.map(drop)
            }
            Part::Filter => client.set_group_filter("q", "g", Some(&new.filter())).await.map(drop),
            Part::Contract => {
                let request = wire::SchemaRegister {
                    compatibility_for: "everybody".to_owned(),
                    force: accepts_harm,
                    ..registration("q", &new.proto())
                };
                client.register_contract(&request).await.map(drop)
            }
        }
    };
    change.await.map_err(|error| rules_in(&error.to_string()))
}
